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
        self.headers.get_all(field)
    }

    fn set(&mut self, field: Field, value: &[u8]) {
        self.headers.set(field, value);
    }

    fn remove(&mut self, field: Field) {
        Carrier::remove(&mut self.headers, field); // `Vec` has a `remove` of its own
    }
}
