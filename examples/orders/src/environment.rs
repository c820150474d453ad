//! The environment variables. `README.md` has a table of them.

use std::env::{self, VarError};
use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use tower::BoxError;
use tracing_subscriber::filter::Targets;

use crate::clients::ProviderUrls;

const SETTINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks.toml");

pub(crate) struct Environment {
    pub(crate) database_url: Option<String>,
    pub(crate) providers: Option<ProviderUrls>,
    pub(crate) listen: String,
    pub(crate) listen_private: String,
    pub(crate) settings: PathBuf,
    pub(crate) notice: Duration,
    pub(crate) sales_period: Duration,
    pub(crate) log_levels: Targets,
    pub(crate) exports_traces: bool,
}

impl Environment {
    pub(crate) fn read() -> Result<Self, BoxError> {
        let providers = match (optional("SERVICES_URL")?, optional("PAYMENT_URLS")?) {
            (Some(services), Some(payments)) => Some(ProviderUrls {
                services,
                payments: payments.split(',').map(str::to_owned).collect(),
                are_local: false,
            }),
            (None, None) => None,
            _ => return Err("set both SERVICES_URL and PAYMENT_URLS, or neither".into()),
        };
        Ok(Self {
            database_url: optional("DATABASE_URL")?,
            providers,
            listen: parse("LISTEN", "127.0.0.1:3000")?,
            listen_private: parse("LISTEN_PRIVATE", "127.0.0.1:9000")?,
            settings: parse("SETTINGS", SETTINGS)?,
            notice: Duration::from_millis(parse("NOTICE_MS", "5000")?),
            sales_period: Duration::from_millis(parse("SALES_PERIOD_MS", "60000")?),
            log_levels: parse("RUST_LOG", "info")?,
            exports_traces: optional("OTEL_EXPORTER_OTLP_ENDPOINT")?.is_some(),
        })
    }
}

fn optional(name: &str) -> Result<Option<String>, BoxError> {
    match env::var(name) {
        Ok(value) => Ok(Some(value)),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(format!("{name} is not UTF-8").into()),
    }
}

fn parse<T: FromStr<Err: Display>>(name: &str, default: &str) -> Result<T, BoxError> {
    let value = optional(name)?.unwrap_or_else(|| default.to_owned());
    value.parse().map_err(|error| {
        format!("{name} is {value:?}: {error}; use a value such as {default}").into()
    })
}
