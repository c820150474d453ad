//! Decides which rejections are logged at info level, and has their default texts.

use crate::error::Kind;

/// Returns true if rejections of this kind are logged only at debug level.
#[inline]
pub(super) const fn is_quiet(kind: Kind) -> bool {
    let has_own_event = matches!(
        kind,
        Kind::CircuitOpen
            | Kind::StoreUnavailable
            | Kind::Injected
            | Kind::LeadershipLost
            | Kind::StaleToken
    );
    let is_routine = matches!(
        kind,
        Kind::InFlight | Kind::NotLeader | Kind::SwitchedOff | Kind::ShuttingDown
    );
    let is_clients_mistake = matches!(
        kind,
        Kind::KeyMissing | Kind::KeyMalformed | Kind::KeyReused
    );
    has_own_event || is_routine || is_clients_mistake
}

/// Returns the log's text for a rejection that no setting of its layer has caused.
pub(crate) fn explain_kind(kind: Kind) -> String {
    let text = match kind {
        Kind::DeadlineExceeded => {
            "the deadline has passed; it comes from the caller or from an outer layer, and not \
             from a setting of this layer"
        }
        _ => kind.entry().message,
    };
    text.to_owned()
}
