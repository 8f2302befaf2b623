//! Records a successful login: the terminal's owner, its registration and its attributes.

use cluster_proto::{
    Feature, TerminalNo,
    command::NewTerminal,
    limits::TAGS_MAX,
    owner::{Login, Registration},
    rows::{Attributes, TerminalRow},
    sign_in::SignInRow,
};

use super::{log_out, sign_out, terminals};
use crate::{
    Applied, Refusal, app,
    push::{
        log_out::{may_be_in_flight, pending_for},
        sets::PushSets,
    },
    storage::{error::StoreError, keys, txn::Txn},
    terminal::{numbers, overlay, owners, registry, revocations, sign_ins},
};

/// Records a login, unless the terminal belongs to another owner. Returns `Applied::SignedIn` if the login has signed
/// another user out.
pub(crate) fn admit(txn: &mut Txn<'_>, login: &Login) -> Result<Applied, StoreError> {
    let app = login.app;
    let id = &login.terminal.id;
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let Some(owner) = owners::after_login(txn, app, id, &login.claimant)? else {
        return Ok(Applied::Refused(Refusal::OtherOwner));
    };
    let applied = match (numbers::find(txn, app, id)?.filter(|no| no.is_registered()), login.registration) {
        (_, Registration::Keep) | (Some(_), Registration::IfNew) => Applied::Done,
        (None, _) => terminals::register(txn, app, std::slice::from_ref(&login.terminal))?,
        (Some(no), Registration::Relabel) => relabel(txn, no, login)?,
    };
    if matches!(applied, Applied::Refused(_)) {
        return Ok(applied);
    }
    owners::record(txn, app, id, owner)?;
    Ok(if matches!(applied, Applied::SignedIn { .. }) { applied } else { Applied::Done })
}

/// Gives a registered terminal the tags and alias of a login. If the alias changes, the pending pushes to the old alias
/// are stopped, so that they do not reach the next user.
fn relabel(txn: &mut Txn<'_>, no: TerminalNo, login: &Login) -> Result<Applied, StoreError> {
    let Some(row) = txn.read::<TerminalRow>(&keys::terminal(no))? else { return Ok(Applied::Done) };
    let own = overlay::own(txn, no, &row.attributes)?;
    let inherited = sign_ins::inherited(txn, no, &own, login.terminal.alias.as_deref())?;
    let Attributes { tags, alias } = login.attributes_after(&inherited);
    if tags.len() > TAGS_MAX {
        return Ok(Applied::Refused(Refusal::TooManyTags));
    }
    // If the terminal uses sign-ins, replacing or removing its alias signs it out, even in an app where that normally
    // signs nobody out. Otherwise the former user could log in and get the next user's session.
    let ends_sign_in = alias != row.attributes.alias
        && row.attributes.alias.is_some()
        && txn.read::<SignInRow>(&keys::sign_in(no))?.is_some();
    if alias != row.attributes.alias && txn.has(Feature::DeferredWork) {
        log_out::personal(txn, login.app, no)?;
    } else if alias != row.attributes.alias {
        let young = txn.young_owed(no).into_iter().map(|(push, _)| push).collect();
        let mut pushes = Vec::new();
        for push in pending_for(txn, young, no, false)? {
            let Some(sets) = PushSets::open(txn, push)? else { continue };
            pushes.push((push, may_be_in_flight(txn, &sets, no)?));
        }
        log_out::apply(txn, no, &pushes)?;
    }
    let labelled = NewTerminal { id: row.id, tags: Some(tags), alias: Some(alias.unwrap_or_default()) };
    registry::update(txn, no, &labelled)?;
    if txn.users_left.pop().is_none() && !ends_sign_in {
        return Ok(Applied::Done);
    }
    sign_ins::forget_quiet_hours(txn, login.app, no)?;
    let taken = sign_out::end_deliveries(txn, login.app, &[no], true)?;
    sign_out::end_access(txn, no)?;
    let issued_at = revocations::credential_date(txn, login.app, &labelled.id, &sign_ins::row(txn, no)?)?;
    Ok(Applied::SignedIn { no, issued_at, previous: row.attributes.alias, taken })
}
