//! Finds the tag keys in an audience that no terminal has, which are usually misspelt.

use std::collections::BTreeSet;

use cluster_proto::{AppId, Audience};

use super::plan::key_with_sign;
use crate::{
    Tables, saved,
    storage::{db::Read as _, keys},
};

impl Tables {
    /// Returns the tag keys in an audience, and in the saved audiences that it names, that none of the app's terminals
    /// has.
    pub fn unknown_tag_keys(&self, app: AppId, audience: &Audience) -> BTreeSet<String> {
        self.query_snapshot(|tables| {
            let mut unknown = BTreeSet::new();
            let Ok(audience) = saved::expanded(tables, app, audience)? else { return Ok(unknown) };
            for leaf in audience.leaves() {
                let key = match leaf {
                    Audience::Tag { key, .. } | Audience::HasTag(key) => key,
                    Audience::Compared(it) if key_with_sign(tables, app, it)?.is_none() => &it.key,
                    _ => continue,
                };
                if tables.keys(&keys::tag_values(app, key), 1)?.is_empty() {
                    unknown.insert(key.clone());
                }
            }
            Ok(unknown)
        })
    }
}
