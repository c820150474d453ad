//! Keeps the shop's calls on the test's bank, whatever `http_proxy` is.

/// The variable that replaces the fixed URL of the program's `main`.
pub(super) const BANK_URL: &str = "SHOP_BANK";

pub(super) struct Client(reqwest::Client);

impl Client {
    pub(super) fn new() -> Self {
        Self(reqwest::Client::builder().no_proxy().build().unwrap())
    }

    pub(super) fn post(&self, url: &str) -> reqwest::RequestBuilder {
        self.0
            .post(std::env::var(BANK_URL).as_deref().unwrap_or(url))
    }
}
