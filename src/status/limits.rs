//! The figures of a client's hedge, throttle and quota.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::quota::Dimension;
use crate::stack::Part;

#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum ClientLimit {
    Hedge {
        delay_seconds: Option<f64>,
    },
    Throttle {
        rejected_share: f64,
    },
    Quota {
        waiting: u32,
        wait_seconds: f64,
        remaining: BTreeMap<&'static str, u32>,
    },
}

impl ClientLimit {
    pub(super) fn of(part: &Part) -> Option<Self> {
        Some(match part {
            Part::Hedge(hedge) => Self::Hedge {
                delay_seconds: hedge.snapshot().delay().map(|delay| delay.as_secs_f64()),
            },
            Part::Throttle(throttle) => Self::Throttle {
                rejected_share: throttle.snapshot().probability(),
            },
            Part::Quota(quota) => {
                let quota = quota.snapshot();
                let units = |of: Dimension| Some((of.label(), quota.remaining(of)?));
                Self::Quota {
                    waiting: quota.waiting(),
                    wait_seconds: quota.wait().as_secs_f64(),
                    remaining: Dimension::ALL.into_iter().filter_map(units).collect(),
                }
            }
            _ => return None,
        })
    }

    pub(super) const fn label(&self) -> &'static str {
        match self {
            Self::Hedge { .. } => "hedge",
            Self::Throttle { .. } => "throttle",
            Self::Quota { .. } => "quota",
        }
    }

    /// Returns true if the next call may have to wait, or may be rejected.
    pub(super) fn is_limiting(&self) -> bool {
        match self {
            Self::Hedge { .. } => false,
            Self::Throttle { rejected_share } => *rejected_share > 0.0,
            Self::Quota { wait_seconds, .. } => *wait_seconds > 0.0,
        }
    }
}

impl fmt::Display for ClientLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hedge { delay_seconds } => match delay_seconds {
                Some(seconds) => write!(f, "after {:.0} ms", 1000.0 * seconds),
                None => f.write_str("not active"),
            },
            Self::Throttle { rejected_share } => {
                write!(f, "rejects {:.0} %", 100.0 * rejected_share)
            }
            Self::Quota {
                waiting,
                wait_seconds,
                remaining,
            } => {
                for (dimension, units) in remaining {
                    write!(f, "{units} {dimension} left, ")?;
                }
                write!(f, "{waiting} waiting")?;
                if self.is_limiting() {
                    write!(f, "; next call in {} s", wait_seconds.ceil())?;
                }
                Ok(())
            }
        }
    }
}
