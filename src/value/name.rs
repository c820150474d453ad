//! The name of a layer, for rejections, metrics and events.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// The name of a layer, usually that of the dependency behind it: `"payments"`.
///
/// It is a metric label, so never take it from requests. If there are many layers of a kind, such
/// as a circuit for each host, give them a [family](Self::in_family).
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(from = "String", into = "String"))]
pub struct Name(Arc<NameData>);

/// The contents of a [`Name`]. They are behind one thin pointer, so that rejections stay small.
#[derive(PartialEq, Eq, Hash, PartialOrd, Ord)]
struct NameData {
    name: Arc<str>,
    family: Option<Arc<str>>,
    timed: bool,
}

impl Name {
    /// Makes all layers of a family share one set of metrics, with `family` as the label `name`.
    /// Their counters and gauges add up. Rejections and events keep the layer's own name, and so
    /// does serde.
    ///
    /// ```
    /// use mainstay::Name;
    /// use mainstay::breaker::{BreakerConfig, BreakerLayer};
    ///
    /// # fn main() -> Result<(), mainstay::ConfigError> {
    /// for host in ["10.0.0.1", "10.0.0.2"] {
    ///     let name = Name::from(host).in_family("shards");
    ///     let circuit = BreakerLayer::new(name, BreakerConfig::default())?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn in_family(self, family: impl Into<Arc<str>>) -> Self {
        Self(Arc::new(NameData {
            timed: self.is_timed(),
            name: self.into(),
            family: Some(family.into()),
        }))
    }

    /// Makes the layers with this name record the duration of their calls, as
    /// `mainstay_call_duration_seconds`.
    ///
    /// On the retry layer and the layers outside it, the duration is the caller's waiting time. On
    /// the layers inside it, the duration is that of one attempt. A timed layer reads the clock
    /// twice more for each call.
    ///
    /// ```
    /// use mainstay::Name;
    /// use mainstay::retry::{RetryConfig, RetryLayer};
    ///
    /// let layer = RetryLayer::new(Name::from("payments").timed(), RetryConfig::default())?;
    /// # Ok::<(), mainstay::ConfigError>(())
    /// ```
    #[must_use]
    pub fn timed(self) -> Self {
        Self(Arc::new(NameData {
            name: Arc::clone(&self.0.name),
            family: self.0.family.clone(),
            timed: true,
        }))
    }

    pub(crate) fn is_timed(&self) -> bool {
        self.0.timed
    }

    /// Returns the value of the metric label `name`: the family, or the name itself. Authors of
    /// stores use it for their own metrics.
    pub fn label(&self) -> Arc<str> {
        Arc::clone(self.0.family.as_ref().unwrap_or(&self.0.name))
    }
}

impl From<Arc<str>> for Name {
    fn from(name: Arc<str>) -> Self {
        Self(Arc::new(NameData {
            name,
            family: None,
            timed: false,
        }))
    }
}

impl From<&str> for Name {
    fn from(name: &str) -> Self {
        Arc::<str>::from(name).into()
    }
}

impl From<String> for Name {
    fn from(name: String) -> Self {
        Arc::<str>::from(name).into()
    }
}

impl From<&String> for Name {
    fn from(name: &String) -> Self {
        name.as_str().into()
    }
}

impl From<Name> for Arc<str> {
    fn from(name: Name) -> Self {
        Self::clone(&name.0.name)
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        (*name).into()
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0.name
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &**self)
    }
}

/// Normalizes a name: lower case, with one `_` between words in place of any other characters.
#[cfg(any(feature = "balance", feature = "stack-file"))]
pub(crate) fn normalize_name(name: &str) -> String {
    let words = name.split(|letter: char| !letter.is_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    words.join("_").to_lowercase()
}
