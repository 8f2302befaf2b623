//! Stores the audience expressions that an app has saved by name, and expands those names in other expressions.

use std::borrow::Cow;

use cluster_proto::{
    AppId, Audience,
    limits::{SAVED_AUDIENCES_MAX, TERMINALS_PER_CALL_MAX},
};

use super::{
    Tables, app,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};
use crate::{Applied, Refusal};

impl Tables {
    /// Returns up to `limit` (at least 1) of an app's saved audiences whose names follow `after`, sorted by name.
    pub fn saved_audiences(&self, app: AppId, after: &str, limit: usize) -> Vec<(String, Audience)> {
        self.query(|view| {
            let from = keys::after(keys::saved_audience(app, after));
            let mut saved = Vec::new();
            view.scan(&from, keys::prefix_end(&keys::saved_audience(app, "")), &mut |key, bytes| {
                let name =
                    keys::text_of(key).ok_or_else(|| StoreError::damaged("name of an audience", key))?;
                saved.push((name.to_owned(), Audience::decode(key, bytes)?));
                Ok(saved.len() < limit)
            })?;
            Ok(saved)
        })
    }
}

pub(super) fn save(
    txn: &mut Txn<'_>,
    app: AppId,
    name: String,
    audience: Option<&Audience>,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let key = keys::saved_audience(app, &name);
    let is_new = txn.get(&key)?.is_none();
    let all = keys::saved_audience(app, "");
    match audience {
        None if is_new => return Ok(Applied::Refused(Refusal::UnknownAudience(name))),
        None => txn.delete(key),
        Some(_) if is_new && txn.keys(&all, SAVED_AUDIENCES_MAX)?.len() == SAVED_AUDIENCES_MAX => {
            return Ok(Applied::Refused(Refusal::AudiencesFull));
        }
        Some(audience) => txn.put(key, audience),
    }
    Ok(Applied::Done)
}

/// Returns the audience with each saved name replaced by its expression. An unknown name is left in place.
pub(super) fn expanded<'a>(
    tables: &impl Read,
    app: AppId,
    audience: &'a Audience,
) -> Result<Result<Cow<'a, Audience>, Refusal>, StoreError> {
    if !audience.mentions(&|part| matches!(part, Audience::Saved(_))) {
        return Ok(Ok(Cow::Borrowed(audience)));
    }
    let mut audience = audience.clone();
    let mut failed = None;
    let mut names = 0;
    audience.change_leaves(&mut |leaf, _| {
        let Audience::Saved(name) = leaf else { return };
        // The audience is already too large and will be refused. Expanding the rest could take hundreds of megabytes.
        if names > TERMINALS_PER_CALL_MAX {
            return;
        }
        match read(tables, &keys::saved_audience(app, name)) {
            Ok(Some(saved)) => {
                *leaf = saved;
                names += count_names(leaf);
            }
            Ok(None) => {}
            Err(error) => failed = Some(error),
        }
    });
    failed.map_or(Ok(()), Err)?;
    Ok(audience.check_size().map(|()| Cow::Owned(audience)).map_err(Refusal::AudienceTooLarge))
}

fn count_names(audience: &mut Audience) -> usize {
    let mut count = 0;
    audience.change_leaves(&mut |leaf, _| match leaf {
        Audience::Terminals(ids) | Audience::Known(ids) => count += ids.len(),
        Audience::Aliases(names) => count += names.len(),
        _ => {}
    });
    count
}
