//! Keys for pushes that end early for some of their terminals.

use cluster_proto::{PushId, State};

use super::{Builder, Key, tag};

/// Exists once any push has had the option `enough`.
pub(crate) fn has_enough() -> Key {
    Builder::new(tag::ENOUGH).done()
}

/// push → the receipt that is enough.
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

/// (push, state) → the pending terminals that get this state unless they have the push already.
pub(crate) fn taken_back(push: PushId, state: State) -> Key {
    Builder(taken_back_of(push)).u8(state.code()).done()
}

/// The prefix of all [`dismissal`] keys.
pub(crate) fn dismissals() -> Key {
    Builder::new(tag::DISMISSAL).done()
}

/// (position among the recalls, push) → the terminals to notify.
pub(crate) fn dismissal(position: u64, push: PushId) -> Key {
    Builder(dismissals()).u64(position).u64(push.0).done()
}
