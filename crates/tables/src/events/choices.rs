//! Stores which kinds of events each app has chosen to record.
//!
//! Edges and the leader filter events by these choices. Apply does not.

use cluster_proto::{
    AppId, Feature, Level,
    event::{CHOICES_LEN_MAX, Choice, Choices},
};

use crate::{
    Applied, Effect, Refusal, Tables, app,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

/// From level 8, an app's choice of up to this many bytes may take the total size of all choices beyond
/// `CHOICES_LEN_MAX`, up to `WITH_OWN_LEN_MAX`.
const OWN_LEN: usize = 2 * 1024;
/// Leaves room beyond `CHOICES_LEN_MAX` for `OWN_LEN` bytes for each of 2,048 apps, and still fits into one frame.
const WITH_OWN_LEN_MAX: usize = CHOICES_LEN_MAX + 2_048 * OWN_LEN;

impl Tables {
    pub fn event_choices(&self) -> Choices {
        self.query(all)
    }

    /// Returns [`Choices::changes`] without reading the choices.
    pub fn event_choices_changed(&self) -> u64 {
        self.view().agreed.choices_changed
    }
}

pub(crate) fn all(tables: &impl Read) -> Result<Choices, StoreError> {
    Ok(read(tables, &keys::event_choices())?.unwrap_or_default())
}

pub(crate) fn choose(txn: &mut Txn<'_>, app: AppId, choice: Choice) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let mut choices = all(txn)?;
    if !set_choice(&mut choices, app, choice, txn.level()) {
        return Ok(Applied::Refused(Refusal::ChoicesFull));
    }
    store(txn, choices);
    Ok(Applied::Done)
}

/// Replaces an app's choice of events, even if it is too large, and returns whether the size limits allow the change.
pub fn set_choice(choices: &mut Choices, app: AppId, choice: Choice, level: Level) -> bool {
    let before = choices.size();
    choices.by_app.retain(|(of, _)| *of != app);
    let of_others = choices.size();
    if choice != Choice::default() {
        let at = choices.by_app.partition_point(|(of, _)| *of < app);
        choices.by_app.insert(at, (app, choice));
    }
    let after = choices.size();
    let is_own = after <= before || (after - of_others <= OWN_LEN && after <= WITH_OWN_LEN_MAX);
    after <= CHOICES_LEN_MAX || (is_own && level.has(Feature::AppAllowances))
}

pub(crate) fn forget_app(txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
    let mut choices = all(txn)?;
    if choices.of(app).is_some() {
        choices.by_app.retain(|(of, _)| *of != app);
        store(txn, choices);
    }
    Ok(())
}

fn store(txn: &mut Txn<'_>, mut choices: Choices) {
    choices.changes += 1;
    txn.agreed.choices_changed = choices.changes;
    txn.put(keys::event_choices(), &choices);
    txn.effects.push(Effect::AppsChanged);
}
