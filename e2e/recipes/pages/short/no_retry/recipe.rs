use mainstay::http::SafeMethods;
use mainstay::retry::Replay;
use mainstay::stack::{ClientStack, Stack};

/// Use it as `request.header(NO_RETRY, "1").send_with(&stack)`.
const NO_RETRY: &str = "x-no-retry";

/// The default rule, except for a marked request.
#[derive(Clone)]
struct UnlessForbidden(SafeMethods);

impl<B: Clone> Replay<http::Request<B>> for UnlessForbidden {
    fn copy(&self, request: &http::Request<B>) -> Option<http::Request<B>> {
        if request.headers().contains_key(NO_RETRY) {
            return None;
        }
        self.0.copy(request)
    }

    fn is_safe(&self, request: &http::Request<B>) -> bool {
        self.0.is_safe(request)
    }

    /// Forwarded, so that a hedge never sends two copies of a payment at once.
    fn is_safe_in_parallel(&self, request: &http::Request<B>) -> bool {
        self.0.is_safe_in_parallel(request)
    }

    fn is_intact(&self, copy: &http::Request<B>) -> bool {
        self.0.is_intact(copy)
    }
}

fn stack() -> Result<ClientStack, mainstay::ConfigError> {
    let rule = UnlessForbidden(SafeMethods::default());
    let stack = Stack::client("stock").map_retry(|retry| retry.replay(rule)).build()?;
    Ok(stack.into())
}
