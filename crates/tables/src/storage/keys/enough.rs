//! Keys for pushes that end early for some of their terminals.

use cluster_proto::{AppId, PushId, State, TerminalNo};

use super::{Builder, Key, push_of, tag};

/// Exists once any push has had the option `enough`.
pub(crate) fn has_enough() -> Key {
    Builder::new(tag::ENOUGH).done()
}

/// push → its option `enough`: what one of a user's terminals must do, so that the others no longer need the push.
pub(crate) fn enough(push: PushId) -> Key {
    Builder(has_enough()).u64(push.0).done()
}

/// The prefix of all [`taken_back`] keys.
pub(crate) fn all_taken_back() -> Key {
    Builder::new(tag::TAKEN_BACK).done()
}

/// The prefix of one push's [`taken_back`] keys.
pub(crate) fn taken_back_of(push: PushId) -> Key {
    Builder(all_taken_back()).u64(push.0).done()
}

/// (push, state) → the pending terminals to which delivery has been stopped. They will settle in this state, unless
/// they may have received the push already.
pub(crate) fn taken_back(push: PushId, state: State) -> Key {
    Builder(taken_back_of(push)).u8(state.code()).done()
}

/// The prefix of all [`dismissal`] keys.
pub(crate) fn dismissals() -> Key {
    Builder::new(tag::DISMISSAL).done()
}

/// (command number, push) → the terminals that must be told to stop showing the push. The command number lets
/// readers merge these rows with the `recall` rows in log order.
pub(crate) fn dismissal(position: u64, push: PushId) -> Key {
    Builder(dismissals()).u64(position).u64(push.0).done()
}

/// The prefix of one terminal's [`dismissed`] keys with one collapse key.
pub(crate) fn dismissed_for(app: AppId, key: &str, no: TerminalNo) -> Key {
    Builder::new(tag::DISMISSED).u32(app.0).text(key).u32(no.0).done()
}

/// (app, collapse key, terminal, push): the push was dismissed for the terminal. A broad push has a single row, under
/// a reserved terminal number. The bits of the push id are inverted, so that the newest push comes first.
pub(crate) fn dismissed(app: AppId, key: &str, no: TerminalNo, push: PushId) -> Key {
    Builder(dismissed_for(app, key, no)).u64(!push.0).done()
}

/// Returns the push in a [`dismissed`] key.
pub(crate) fn dismissed_push_of(key: &[u8]) -> Option<PushId> {
    push_of(key).map(|inverted| PushId(!inverted.0))
}
