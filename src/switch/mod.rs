//! Turns a feature off while the program runs, for all users or for a stable share of them.
//!
//! Use it to take load from a service in an incident, and to bring a feature back step by step.
//!
//! Do **not** use it
//!
//! - for permissions: a request without a user gets the feature by chance.
//! - to react to failures: a `breaker` does that without an operator.
//!
//! ```
//! use mainstay::{Kind, Ratio, Rejection, stack::Stack, switch::Switch};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), tower::BoxError> {
//! let switch = Switch::new("offers", true);
//! // The stack also has a timeout of 30 s, a circuit breaker and a bulkhead.
//! let offers = Stack::plain_client("offers").switch(switch.layer()).build()?;
//!
//! switch.reconfigure(false)?;
//! let error = offers.run(|| async { Ok::<_, std::io::Error>("tea") }).await.unwrap_err();
//! assert_eq!(error.rejection().map(Rejection::kind), Some(Kind::SwitchedOff));
//!
//! switch.reconfigure(Ratio::percent(10)?)?;
//! let users = (0..1000).filter(|user| switch.is_on_for(format!("user-{user}")));
//! assert!((70..130).contains(&users.count()));
//! # Ok(())
//! # }
//! ```
//!
//! # Shares
//! A user is in a share by a hash of the switch's name and the user. So all processes agree, a
//! larger share removes no user, and two switches select their users independently.
//! [`SwitchLayer::by_user`] and `by_header` find the user of a request.
//!
//! A request without a user, or with an empty header, passes by chance. `run` has no request, so
//! ask [`Switch::is_on_for`] before it.
//!
//! Set the user's header on the request. A default header of reqwest's client counts only with
//! `send_with` and `build_with`, and only if its value is plain text that is not marked as
//! sensitive.
//!
//! # In a settings file
//! The table of the stack has `switch = "off"`, `"on"` or `"10%"`. For a switch that is in no
//! stack, call `registry.add("checkout", [switch.clone().into()])`. Keep the switch: a registry
//! does not keep it alive.
//!
//! - Each of the three forms replaces the value that the code has set. Deleting the line restores
//!   that value.
//! - A change by the handle stays until this line changes. New stacks, new keys and edits of other
//!   lines do not undo it.
//! - If stacks share a switch and their tables differ, the lowest share applies, and a warning is
//!   logged.
//! - A table for one key needs a switch for each key: create it in the function that makes the
//!   stack.
//!
//! # Rejections
//! | Kind | Executed | When |
//! |---|---|---|
//! | [`SwitchedOff`](crate::Kind::SwitchedOff) | `No` | the feature is off for this call; a fallback can respond instead |
//! | [`DeadlineExceeded`](crate::Kind::DeadlineExceeded) | `No` | the inner service is not ready by the task's deadline |
//!
//! # Defaults
//! | Setting | Default |
//! |---|---|
//! | [`on`](SwitchConfig::on) | `true` |
//! | [`share`](SwitchConfig::share) | 100 % |
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_calls_total`, `mainstay_rejections_total` | as for every layer, with `layer="switch"` |
//! | `mainstay_switch_off_share` | the share of the users for whom the feature is off, from 0 to 1. Switches with one name add up, such as those of a `PerKeyLayer` |
//!
//! # In a stack
//! Place it inside the fallback. Place it outside of a cache, so that off takes effect at once. In
//! a server, pass the layer to `around_handler` and the switch to `part`.

mod config;
mod layer;
#[cfg(feature = "http")]
mod protocols;
mod service;

pub use config::SwitchConfig;
pub use layer::{NoUser, Switch, SwitchLayer};
#[cfg(feature = "http")]
pub use protocols::UserHeader;
pub use service::{ResponseFuture, Switched};
