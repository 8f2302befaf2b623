//! Records application receipts, with which the application on a terminal reports that a push was displayed or opened.

use cluster_proto::{
    AppId, AppReceipt, Feature, PushId, TerminalNo,
    link::{AppReceipts, PushName},
    receipts::ReceiptKind,
    rows::IdempotencyRow,
    wake::Click,
};
use roaring::RoaringBitmap;

use crate::{
    Applied, Tables,
    push::{late_reports, sets::PushSets, wake_sets::WakeSet},
    storage::{error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns, for each button, how many terminals opened a push with it. `push` is the id of the push, not of a wave.
    pub fn clicks(&self, push: PushId) -> Vec<u64> {
        let count = |button| self.query(|view| WakeSet::Clicked(button).all(view, push)).len();
        (0..Click::BUTTONS_MAX).map(count).collect()
    }

    /// Returns the button with which a terminal first opened a push. `push` is the id of the push, not of a wave.
    pub fn clicked_by(&self, push: PushId, no: TerminalNo) -> Option<u8> {
        let has = |button: &u8| {
            self.query(|view| WakeSet::Clicked(*button).block(view, push, no.block())).contains(no.0)
        };
        (0..Click::BUTTONS_MAX).find(has)
    }
}

/// Records that a terminal has displayed or opened the named pushes. Ignores a name that is no push of the app, and a
/// push that is not for this terminal or, from level 9, not released to it. Only a terminal's first `opened` records a
/// button.
pub(crate) fn record(txn: &mut Txn<'_>, receipts: &AppReceipts) -> Result<Applied, StoreError> {
    let terminal = RoaringBitmap::from_iter([receipts.no.0]);
    let mut known = 0;
    for name in &receipts.pushes {
        let Some(push) = named(txn, receipts.app, name)? else { continue };
        let push = PushSets::open(txn, push)?.filter(|push| push.row.app == receipts.app);
        let Some(mut push) = push else { continue };
        if txn.has(Feature::ReleaseRecords) && !push.is_released_to(txn, receipts.no)? {
            continue;
        }
        let reported = push.report(txn, &terminal, receipts.what)?;
        known += reported.known;
        if !reported.gained.is_empty() {
            late_reports::note(txn, &push, receipts.no, receipts.what)?;
            if let PushName::Click(Click { button, .. }) = *name
                && receipts.what == AppReceipt::Opened
                && button < Click::BUTTONS_MAX
            {
                WakeSet::Clicked(button).add(txn, push.id, &terminal)?;
                txn.note(receipts.app, push.id, ReceiptKind::clicked(button).code(), terminal.clone().into());
            }
            push.close(txn)?;
        }
    }
    Ok(Applied::Reported { known })
}

fn named(txn: &Txn<'_>, app: AppId, name: &PushName) -> Result<Option<PushId>, StoreError> {
    match name {
        PushName::Id(push) | PushName::Click(Click { push, .. }) => Ok(Some(*push)),
        PushName::Key(key) => {
            Ok(txn.read::<IdempotencyRow>(&keys::idempotency(app, key))?.map(|row| row.push))
        }
    }
}
