//! A budget of tokens that retries spend and successes return, as in the AWS SDKs.

use crate::classify::{Failure, Outcome};
use crate::error::ConfigError;
use crate::time::Instant;

use super::bucket::TokenBucket;
use super::{Budget, Receipt};

/// Allows extra attempts while there are tokens. An extra attempt costs tokens, which are returned
/// if it succeeds. A call that succeeds at its first attempt adds a few.
///
/// The defaults are those of the AWS SDKs' standard mode since its revision 2.1 of 2026
/// (aws-sdk-go-v2 #3400, aws-sdk-java-v2 #6925): 500 tokens, 14 for a retry, and 5 for a retry
/// after an overload. Such a retry costs less because the service itself asked to be called later.
/// Before that revision, a retry cost 5, and 10 after a timeout.
///
/// This budget limits only retries that fail. If a service fails every first attempt but no second
/// one, it receives every call twice.
#[derive(Debug)]
pub struct TokenBudget {
    tokens: TokenBucket,
    config: TokenConfig,
}

/// Settings of a [`TokenBudget`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct TokenConfig {
    capacity: u32,
    cost: u32,
    cost_overload: u32,
    reward: u32,
}

impl Default for TokenConfig {
    fn default() -> Self {
        Self {
            capacity: 500,
            cost: 14,
            cost_overload: 5,
            reward: 1,
        }
    }
}

impl TokenConfig {
    crate::settings::setters! {
        /// The maximum number of tokens, and the number at the start. Default: 500.
        pub const fn capacity(capacity: u32);

        /// The cost of an extra attempt. Default: 14. Range: at least 1.
        pub const fn cost(cost: u32);

        /// The cost of an extra attempt after an overload. Default: 5. Range: at least 1.
        pub const fn cost_overload(cost: u32);

        /// The tokens that a call adds if it succeeds at its first attempt. Default: 1.
        pub const fn reward(reward: u32);
    }

    /// Checks the settings, as [`TokenBudget::new`] does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        for (field, cost) in [("cost", self.cost), ("cost_overload", self.cost_overload)] {
            if cost == 0 {
                return Err(ConfigError::new(field, 0, "at least 1"));
            }
        }
        Ok(())
    }
}

impl TokenBudget {
    /// Creates a full bucket with these settings.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(config: TokenConfig) -> Result<Self, ConfigError> {
        config.validate()?;
        Ok(Self::full(config))
    }

    fn full(config: TokenConfig) -> Self {
        Self {
            tokens: TokenBucket::full(config.capacity.into()),
            config,
        }
    }

    /// Returns the number of tokens left.
    pub fn balance(&self) -> u64 {
        self.tokens.left()
    }
}

impl Default for TokenBudget {
    fn default() -> Self {
        Self::full(TokenConfig::default())
    }
}

/// The note of a receipt is the number of tokens that the extra attempt cost.
impl Budget for TokenBudget {
    fn enter(&self) {}

    fn withdraw(&self, _now: Instant, failure: Option<Failure>) -> Option<Receipt> {
        let cost = if failure.is_some_and(Failure::is_overload) {
            self.config.cost_overload
        } else {
            self.config.cost
        };
        let cost = cost.into();
        self.tokens.take(cost).then(|| Receipt::new(cost))
    }

    fn refund(&self, receipt: Receipt) {
        self.tokens.put(receipt.note());
    }

    fn settle(&self, receipt: Option<Receipt>, outcome: Outcome) {
        if outcome == Outcome::Success {
            let returned = receipt.map_or(self.config.reward.into(), Receipt::note);
            self.tokens.put(returned);
        }
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;
    use crate::time;

    fn withdraw(budget: &TokenBudget, failure: Failure) -> Option<Receipt> {
        budget.withdraw(time::now(), Some(failure))
    }

    #[test]
    fn full_bucket_allows_35_retries_or_100_after_overload() {
        for (failure, retries) in [(Failure::transient(), 35), (Failure::overload(), 100)] {
            let budget = TokenBudget::default();
            let allowed = (0..1000)
                .filter(|_| withdraw(&budget, failure).is_some())
                .count();
            assert_eq!(allowed, retries);
        }
    }

    #[test]
    fn only_failed_retries_cost_tokens() {
        let budget = TokenBudget::default();
        let receipt = withdraw(&budget, Failure::transient()).unwrap();
        budget.settle(Some(receipt), Outcome::Success);
        assert_eq!(budget.balance(), 500);
        let receipt = withdraw(&budget, Failure::transient()).unwrap();
        budget.refund(receipt);
        assert_eq!(budget.balance(), 500);
        let receipt = withdraw(&budget, Failure::transient()).unwrap();
        budget.settle(Some(receipt), Outcome::Failure(Failure::transient()));
        assert_eq!(budget.balance(), 486);
        budget.settle(None, Outcome::Success);
        budget.settle(None, Outcome::Ignored);
        assert_eq!(budget.balance(), 487);
    }

    #[test]
    fn zero_cost_is_an_error_naming_the_setting() {
        let config = TokenConfig::default();
        let field = |config| TokenBudget::new(config).unwrap_err().field();
        assert_eq!(field(config.clone().cost(0)), "cost");
        assert_eq!(field(config.clone().cost_overload(0)), "cost_overload");
        let none = TokenBudget::new(config.clone().capacity(0)).unwrap();
        assert!(withdraw(&none, Failure::transient()).is_none());
        let most = config.capacity(u32::MAX).cost(u32::MAX).reward(u32::MAX);
        let most = TokenBudget::new(most).unwrap();
        assert!(withdraw(&most, Failure::transient()).is_some());
        assert!(withdraw(&most, Failure::transient()).is_none());
        most.settle(None, Outcome::Success);
        assert_eq!(most.balance(), u64::from(u32::MAX));
    }
}
