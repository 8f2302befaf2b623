//! Records application receipts, with which the application on a terminal reports that a push was displayed or opened.

use cluster_proto::{
    AppId, Level, PushId,
    link::{AppReceipts, PushName},
    rows::IdempotencyRow,
};
use roaring::RoaringBitmap;

use crate::{
    Applied,
    push::{late_reports, sets::PushSets},
    storage::{error::StoreError, keys, txn::Txn},
};

/// Ignores a name that is no push of the app, and a push that is not for this terminal or not released to it.
pub(crate) fn record(txn: &mut Txn<'_>, receipts: &AppReceipts) -> Result<Applied, StoreError> {
    let terminal = RoaringBitmap::from_iter([receipts.no.0]);
    let mut known = 0;
    for name in &receipts.pushes {
        let Some(push) = named(txn, receipts.app, name)? else { continue };
        let push = PushSets::open(txn, push)?.filter(|push| push.row.app == receipts.app);
        let Some(mut push) = push else { continue };
        if txn.level() >= Level::V0_4 && !push.is_released_to(txn, receipts.no)? {
            continue;
        }
        let reported = push.report(txn, &terminal, receipts.what)?;
        known += reported.known;
        if !reported.gained.is_empty() {
            late_reports::note(txn, &push, receipts.no, receipts.what)?;
            push.close(txn)?;
        }
    }
    Ok(Applied::Reported { known })
}

fn named(txn: &Txn<'_>, app: AppId, name: &PushName) -> Result<Option<PushId>, StoreError> {
    match name {
        PushName::Id(push) => Ok(Some(*push)),
        PushName::Key(key) => {
            Ok(txn.read::<IdempotencyRow>(&keys::idempotency(app, key))?.map(|row| row.push))
        }
    }
}
