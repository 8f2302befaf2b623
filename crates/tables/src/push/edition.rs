//! Describes a localized push as one terminal gets it.

use cluster_proto::{
    Message, PushId, TerminalNo,
    profile::Profile,
    rows::{LocalizedRow, Slice},
};
use roaring::RoaringBitmap;

use super::{localized, sets::PushSets, texts::Texts, variants, waves, zone_groups};
use crate::{
    Tables,
    storage::{error::StoreError, view::View},
    terminal::profile,
};

/// The text and times of a localized push for one terminal. Before the push is released to the terminal,
/// these are computed from the terminal's current profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edition {
    pub message: Message,
    /// The language of `message`, or `default`. `None` if the push has no translations.
    pub language: Option<String>,
    /// When the push is due for the terminal, in log time, and the terminal's current zone. `None` if the push has no
    /// local time.
    pub release: Option<(u64, String)>,
    /// When the push expires for the terminal, in log time.
    pub expires_at_ms: u64,
}

impl Tables {
    pub fn is_localized(&self, push: PushId) -> bool {
        self.query_push(push, localized::row).flatten().is_some()
    }

    /// Returns the text and times of a push for terminal `no`, or `None` if the push is not localized.
    pub fn edition(&self, push: PushId, no: TerminalNo) -> Option<Edition> {
        self.query_push(push, |view, push| edition(view, push, no, None))?
    }

    /// Like [`Self::edition`], but uses the language and time zone of `profile` instead of the terminal's. A
    /// fallback per user passes the user's profile.
    pub fn user_edition(&self, push: PushId, no: TerminalNo, profile: &Profile) -> Option<Edition> {
        self.query_push(push, |view, push| edition(view, push, no, Some(profile)))?
    }
}

fn edition(
    view: &View,
    push: &PushSets,
    no: TerminalNo,
    user: Option<&Profile>,
) -> Result<Option<Edition>, StoreError> {
    let Some(row) = localized::row(view, push)? else { return Ok(None) };
    let zone = match user.map_or(profile::of(view, no)?.time_zone, |user| user.time_zone.clone()) {
        Some(zone) => zone,
        None => profile::defaults(view, push.row.app)?.time_zone,
    };
    let variants = variants::of(view, push)?;
    let texts = Texts { own: &row.languages, variants: &variants };
    let (text, expires_at_ms) = match waves::with_terminal(view, push.id, no)?.map(|(_, wave)| wave.slice) {
        Some(Slice::Members { text, expires_at_ms, .. }) => (text, expires_at_ms),
        _ => {
            let parts = texts.choose(view, push, RoaringBitmap::from([no.0]))?;
            (parts.into_keys().next().flatten(), expiry_in(view, push, &row, &zone)?)
        }
    };
    let text =
        user.map_or(Ok(text), |user| texts.choose_by_language(view, push, no.0, user.language.as_deref()))?;
    let language = texts.language(text).unwrap_or("default").to_owned();
    Ok(push.message_in(view, text)?.map(|message| Edition {
        message,
        language: texts.all().any(|language| !language.is_empty()).then_some(language),
        release: row.local_time.is_some().then_some((expires_at_ms.saturating_sub(row.ttl_ms), zone)),
        expires_at_ms,
    }))
}

fn expiry_in(view: &View, push: &PushSets, row: &LocalizedRow, zone: &str) -> Result<u64, StoreError> {
    let Some(local) = &row.local_time else { return Ok(push.row.expires_at_ms) };
    let index = local.group_of(zone).unwrap_or(zone_groups::default_group(view, push.row.app, local)?);
    let at_ms = local.groups.get(index).map(|group| view.agreed.time.log_ms(group.at_ms));
    Ok(at_ms.map_or(push.row.expires_at_ms, |at_ms| at_ms.saturating_add(row.ttl_ms)))
}
