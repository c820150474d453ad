//! The request and the response of the service.

use mainstay::context::{Carrier, Field};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Payment {
    /// The idempotency key. The producer keeps it when it sends the payment again.
    pub(crate) id: String,
    pub(crate) account: String,
    pub(crate) cents: i64,
    /// The headers of the message, which are not a part of its JSON.
    #[serde(skip)]
    pub(crate) headers: Vec<(String, String)>,
}

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Receipt {
    pub(crate) payment: String,
    /// The row in the table `entries`.
    pub(crate) entry: i64,
}

/// Lets the trace layers read and write the headers.
impl Carrier for Payment {
    fn get_all(&self, field: Field) -> impl Iterator<Item = &[u8]> {
        self.headers
            .iter()
            .filter(move |(name, _)| name.eq_ignore_ascii_case(field.name()))
            .map(|(_, value)| value.as_bytes())
    }

    fn set(&mut self, field: Field, value: &[u8]) {
        self.remove(field);
        let value = String::from_utf8_lossy(value).into_owned();
        self.headers.push((field.name().to_owned(), value));
    }

    fn remove(&mut self, field: Field) {
        self.headers
            .retain(|(name, _)| !name.eq_ignore_ascii_case(field.name()));
    }
}
