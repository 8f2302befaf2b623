//! Keys for the data that selects audiences: saved audiences, opt-outs, tags, alias spellings and push labels.

use cluster_proto::{AppId, PushId, TerminalId, TerminalNo, audience::OptOut, campaign::PushLabel};

use super::{Builder, Key, tag};

const TERMINAL: u8 = 0;
const ALIAS: u8 = 1;

/// (app, name) → audience.
pub(crate) fn saved_audience(app: AppId, name: &str) -> Key {
    Builder::new(tag::SAVED_AUDIENCE).u32(app.0).tail(name)
}

/// (app, terminal id or alias): an entry of the opt-out list.
pub(crate) fn opt_out(app: AppId, name: &OptOut) -> Key {
    opt_out_in(opt_outs(app), name)
}

/// Appends a terminal id or alias to the prefix of an opt-out list.
pub(crate) fn opt_out_in(list: Key, name: &OptOut) -> Key {
    match name {
        OptOut::Terminal(id) => Builder(list).u8(TERMINAL).tail(id.as_str()),
        OptOut::Alias(alias) => Builder(list).u8(ALIAS).tail(alias),
    }
}

/// The prefix of an app's opt-out list.
pub(crate) fn opt_outs(app: AppId) -> Key {
    Builder::new(tag::OPT_OUT).u32(app.0).done()
}

/// Returns the terminal id or alias in an [`opt_out_in`] key.
pub(crate) fn opt_out_of(list: &[u8], key: &[u8]) -> Option<OptOut> {
    let (kind, name) = key.strip_prefix(list)?.split_first()?;
    let name = str::from_utf8(name).ok()?;
    if *kind == ALIAS {
        Some(OptOut::Alias(name.to_owned()))
    } else {
        TerminalId::new(name).ok().map(OptOut::Terminal)
    }
}

/// app → the number of terminal ids and aliases on its opt-out list. Absent if the list is empty.
pub(crate) fn opt_out_count(app: AppId) -> Key {
    Builder::new(tag::OPT_OUT_COUNT).u32(app.0).done()
}

/// Returns whether a key has the tag of [`opted_out`] or of [`super::out_of_category`].
pub(crate) fn may_be_opt_out_index(key: &[u8]) -> bool {
    matches!(key.first(), Some(&(tag::OPTED_OUT | tag::CATEGORY)))
}

/// (app, block) → the registered terminals that the opt-out list matches. After an opt-in, deferred work may have yet
/// to remove some terminals.
pub(crate) fn opted_out(app: AppId, block: u16) -> Key {
    Builder::new(tag::OPTED_OUT).u32(app.0).u16(block).done()
}

/// (app, alias in Unicode NFC, terminal): the terminal has this alias in a spelling that is neither NFC nor NFD.
pub(crate) fn mixed_alias(app: AppId, composed: &str, no: TerminalNo) -> Key {
    Builder(mixed_aliases(app, composed)).u32(no.0).done()
}

/// The prefix of the [`mixed_alias`] keys of one alias.
pub(crate) fn mixed_aliases(app: AppId, composed: &str) -> Key {
    Builder::new(tag::MIXED_ALIAS).u32(app.0).text(composed).done()
}

/// (app, alias in Unicode NFC, spelling): the opt-out list has the alias in this spelling, which is neither NFC nor
/// NFD. An empty `spelling` gives the prefix of all spellings.
pub(crate) fn mixed_opt_out(app: AppId, composed: &str, spelling: &str) -> Key {
    Builder(mixed_opt_outs(app)).text(composed).tail(spelling)
}

/// The prefix of an app's [`mixed_opt_out`] keys.
pub(crate) fn mixed_opt_outs(app: AppId) -> Key {
    Builder::new(tag::MIXED_OPT_OUT).u32(app.0).done()
}

/// The prefix of an app's tag index.
pub(crate) fn tags_of(app: AppId) -> Key {
    Builder::new(tag::TAGGED).u32(app.0).done()
}

/// Returns the prefix of the keys in which `before` is followed by a string of length `len` that starts with
/// `beginning`.
pub(crate) fn texts_from(before: &Key, len: usize, beginning: &str) -> Key {
    Builder(before.clone()).u32(len as u32).tail(beginning)
}

/// Returns the length-prefixed string that follows `before` in a key.
pub(crate) fn text_after<'a>(before: &Key, key: &'a [u8]) -> Option<&'a str> {
    let (len, rest) = key.get(before.len()..)?.split_first_chunk()?;
    str::from_utf8(rest.get(..u32::from_be_bytes(*len) as usize)?).ok()
}

/// The prefix of all values and blocks of one tag key.
pub(crate) fn tag_values(app: AppId, key: &str) -> Key {
    Builder::new(tag::TAGGED).u32(app.0).text(key).done()
}

/// Returns the tag value in a key with the prefix `values`.
pub(crate) fn tag_value_of<'a>(values: &Key, key: &'a [u8]) -> Option<&'a str> {
    str::from_utf8(key.get(values.len() + 4..key.len().checked_sub(2)?)?).ok()
}

/// push → the terminals that its audience selects by alias or through `users`, unless its bundle records them.
pub(crate) fn personal(push: PushId) -> Key {
    Builder::new(tag::PERSONAL).u64(push.0).done()
}

/// push → the filter that is applied to each of its waves.
pub(crate) fn audience_filter(push: PushId) -> Key {
    Builder::new(tag::TERMS).u64(push.0).done()
}

/// push → its labels.
pub(crate) fn push_labels(push: PushId) -> Key {
    Builder(has_labels()).u64(push.0).done()
}

/// Present if any push ever had labels.
pub(crate) fn has_labels() -> Key {
    Builder::new(tag::PUSH_LABELS).done()
}

/// (app, label, push): the index of campaigns.
pub(crate) fn labelled(app: AppId, label: &PushLabel, push: PushId) -> Key {
    Builder::new(tag::LABELLED).u32(app.0).text(&label.key).text(&label.value).u64(push.0).done()
}
