//! Keys for the categories of pushes, and for opt-outs by category. Aliases are in Unicode NFC.

use cluster_proto::{AppId, PushId, TerminalNo, audience::OptOut};

use super::{Builder, Key, audience::opt_out_in, tag};

const PUSH: u8 = 0;
const APP: u8 = 1;

// The byte that follows the app in a key, and selects the kind of row.
const LENGTH: u8 = 0;
const LIST: u8 = 1;
const BY_NAME: u8 = 2;
const BY_TERMINAL: u8 = 3;
const INDEX: u8 = 4;

/// Exists once any push or opt-out has had a category.
pub(crate) fn has_categories() -> Key {
    Builder::new(tag::CATEGORY).done()
}

/// push → its category, unless its bundle stores that.
pub(crate) fn push_category(push: PushId) -> Key {
    Builder::new(tag::CATEGORY).u8(PUSH).u64(push.0).done()
}

/// app → the number of its categories that have opt-outs, unless that is 0. Also the prefix of all the app's keys for
/// opt-outs by category.
pub(crate) fn categories(app: AppId) -> Key {
    Builder::new(tag::CATEGORY).u8(APP).u32(app.0).done()
}

/// (app, category) → the length of the category's opt-out list, unless that is 0. An empty `category` gives the prefix.
pub(crate) fn category_list_len(app: AppId, category: &str) -> Key {
    Builder(categories(app)).u8(LENGTH).tail(category)
}

/// The prefix of a category's opt-out list, whose keys are (app, category, terminal id or alias).
pub(crate) fn category_list(app: AppId, category: &str) -> Key {
    Builder(categories(app)).u8(LIST).text(category).done()
}

/// (app, terminal id or alias) → the categories whose opt-out lists have this id or alias.
pub(crate) fn categories_of_name(app: AppId, name: &OptOut) -> Key {
    opt_out_in(Builder(categories(app)).u8(BY_NAME).done(), name)
}

/// (app, terminal) → the categories whose opt-out lists have the terminal's id or alias. Deferred work may have yet to
/// update the row.
pub(crate) fn categories_of_terminal(app: AppId, no: TerminalNo) -> Key {
    Builder(categories(app)).u8(BY_TERMINAL).u32(no.0).done()
}

/// (app, category, block) → the registered terminals that the category's opt-out list matches. Deferred work may have
/// yet to update the row.
pub(crate) fn out_of_category(app: AppId, category: &str, block: u16) -> Key {
    Builder(categories(app)).u8(INDEX).text(category).u16(block).done()
}
