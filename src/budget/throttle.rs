//! A budget that allows retries while failures stay below a share of the successes, as in gRPC
//! clients.

use crate::classify::{Failure, Outcome, Pushback};
use crate::error::ConfigError;
use crate::time::Instant;
use crate::value::{IntoRatio, Ratio};

use super::bucket::TokenBucket;
use super::{Budget, Receipt};

/// Allows extra attempts while more than half of its tokens are left. Each transient failure takes
/// a token, whether of a first or of an extra attempt. Each success returns a fraction of a token.
///
/// This is the retry throttling of gRFC A6. With 10 tokens:
///
/// - From a full bucket, the fifth consecutive failure is not retried.
/// - Under lasting failures, retries stop if there is more than one failure for ten successes.
///
/// A failure that is not transient takes no token, unless the service forbade the retry.
#[derive(Debug)]
pub struct ThrottleBudget {
    millionths: TokenBucket,
    config: ThrottleBudgetConfig,
}

/// Settings of a [`ThrottleBudget`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct ThrottleBudgetConfig {
    tokens_max: u32,
    token_ratio: Ratio,
}

impl Default for ThrottleBudgetConfig {
    fn default() -> Self {
        Self {
            tokens_max: 10,
            token_ratio: Ratio::hundredths(10),
        }
    }
}

impl ThrottleBudgetConfig {
    crate::settings::setters! {
        /// The maximum number of tokens, and the number at the start. Default: 10. Range: 1 to
        /// 1000.
        pub const fn tokens_max(tokens_max: u32);

        /// The part of a token that a success returns. Default: 0.1. Range: above zero.
        pub fn token_ratio(token_ratio: impl IntoRatio);
    }

    /// Checks the settings, as [`ThrottleBudget::new`] does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.token_ratio.check("token_ratio")?;
        if !(1..=1000).contains(&self.tokens_max) {
            return Err(ConfigError::new(
                "tokens_max",
                self.tokens_max,
                "1 ..= 1000",
            ));
        }
        if self.token_ratio == Ratio::ZERO {
            return Err(ConfigError::new("token_ratio", 0, "above zero"));
        }
        Ok(())
    }
}

const MILLIONTHS_PER_TOKEN: u64 = 1_000_000;

impl ThrottleBudget {
    /// Creates a full bucket with these settings.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(config: ThrottleBudgetConfig) -> Result<Self, ConfigError> {
        config.validate()?;
        Ok(Self::full(config))
    }

    fn full(config: ThrottleBudgetConfig) -> Self {
        Self {
            millionths: TokenBucket::full(
                MILLIONTHS_PER_TOKEN.saturating_mul(config.tokens_max.into()),
            ),
            config,
        }
    }

    /// Returns the number of whole tokens left.
    pub fn balance(&self) -> u64 {
        self.millionths
            .left()
            .checked_div(MILLIONTHS_PER_TOKEN)
            .unwrap_or(0)
    }

    fn allows_retry(&self) -> bool {
        let most = MILLIONTHS_PER_TOKEN.saturating_mul(self.config.tokens_max.into());
        self.millionths.left().saturating_mul(2) > most
    }
}

impl Default for ThrottleBudget {
    fn default() -> Self {
        Self::full(ThrottleBudgetConfig::default())
    }
}

impl Budget for ThrottleBudget {
    fn enter(&self) {}

    fn withdraw(&self, _now: Instant, _failure: Option<Failure>) -> Option<Receipt> {
        self.allows_retry().then(|| Receipt::new(0))
    }

    fn refund(&self, _receipt: Receipt) {}

    fn settle(&self, _receipt: Option<Receipt>, outcome: Outcome) {
        match outcome {
            Outcome::Success => {
                self.millionths
                    .put(self.config.token_ratio.millionths().into());
            }
            Outcome::Failure(failure)
                if failure.is_transient() || failure.requested_pushback() == Pushback::Never =>
            {
                self.millionths.drain(MILLIONTHS_PER_TOKEN);
            }
            Outcome::Failure(_) | Outcome::Ignored => {}
        }
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;
    use crate::time;

    fn is_retried_after_failure(budget: &ThrottleBudget) -> bool {
        budget.settle(None, Outcome::Failure(Failure::transient()));
        budget.withdraw(time::now(), None).is_some()
    }

    #[test]
    fn fifth_consecutive_failure_is_not_retried() {
        let budget = ThrottleBudget::default();
        let retried: Vec<bool> = (0..6).map(|_| is_retried_after_failure(&budget)).collect();
        assert_eq!(retried, [true, true, true, true, false, false]);
        budget.settle(None, Outcome::Failure(Failure::permanent()));
        budget.settle(None, Outcome::Ignored);
        assert_eq!(
            budget.balance(),
            4,
            "permanent and ignored results take no token"
        );
        let forbidden = Failure::permanent().with_pushback(Pushback::Never);
        budget.settle(None, Outcome::Failure(forbidden));
        assert_eq!(budget.balance(), 3, "a forbidden retry takes a token");
        (0..10).for_each(|_| budget.settle(None, Outcome::Success));
        (0..10).for_each(|_| budget.settle(None, Outcome::Success));
        assert!(budget.withdraw(time::now(), None).is_none(), "5 of 10");
        budget.settle(None, Outcome::Success);
        assert!(budget.withdraw(time::now(), None).is_some(), "5.1 of 10");
    }

    #[test]
    fn retries_stop_above_one_failure_for_ten_successes() {
        let budget = ThrottleBudget::default();
        for call in 0..1000 {
            (0..9).for_each(|_| budget.settle(None, Outcome::Success));
            let retried = is_retried_after_failure(&budget);
            assert_eq!(retried, call < 40, "call {call}");
        }
    }

    #[test]
    fn value_out_of_range_is_an_error_naming_the_setting() {
        let config = ThrottleBudgetConfig::default();
        let field = |config| ThrottleBudget::new(config).unwrap_err().field();
        assert_eq!(field(config.clone().tokens_max(0)), "tokens_max");
        assert_eq!(field(config.clone().tokens_max(1001)), "tokens_max");
        let ratio = config.clone().token_ratio(Ratio::ZERO);
        assert_eq!(field(ratio), "token_ratio");
        for edge in [1, 1000] {
            assert!(ThrottleBudget::new(config.clone().tokens_max(edge)).is_ok());
        }
    }
}
