//! Reads the totals of a campaign's purged pushes. Totals beyond the app's retention are not returned.

use cluster_proto::{
    AppId,
    campaign::PushLabel,
    sending::SendingRules,
    totals::{CAMPAIGN_KEY, TotalsRow},
};

use crate::{
    Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
    },
};

impl Tables {
    pub fn totals(&self, app: AppId, label: &PushLabel) -> Option<TotalsRow> {
        self.query(|view| of(view, app, label, view.head.at_ms))
    }
}

pub(crate) fn of(
    tables: &impl Read,
    app: AppId,
    label: &PushLabel,
    now_ms: u64,
) -> Result<Option<TotalsRow>, StoreError> {
    if label.key != CAMPAIGN_KEY {
        return Ok(None);
    }
    let retention_ms = retention_ms(tables, app)?;
    let row = read::<TotalsRow>(tables, &keys::totals(app, &label.value))?;
    Ok(row.filter(|row| now_ms < row.purged_at_ms.saturating_add(retention_ms)))
}

pub(crate) fn retention_ms(tables: &impl Read, app: AppId) -> Result<u64, StoreError> {
    Ok(read::<SendingRules>(tables, &keys::rules(app))?.unwrap_or_default().totals_retention_ms)
}
