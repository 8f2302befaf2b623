//! Records delivery confirmations for wakes by webhook. They come from the vendor to which the webhook's
//! receiver has passed the message.

use cluster_proto::{
    AppId, PushId, State, TerminalNo,
    wake::{AddressRow, Service},
};
use roaring::RoaringBitmap;

use crate::{
    Applied,
    push::{
        sets::PushSets,
        wake_sets::{self, WakeSet},
    },
    session::exchanges,
    storage::{error::StoreError, keys, txn::Txn},
};

/// Settles each push as delivered for its terminal, if the terminal is woken by webhook and may already have the
/// message. A wake without the message is not enough, because the terminal must still be able to fetch the push.
pub(super) fn record(
    txn: &mut Txn<'_>,
    app: AppId,
    wakes: Vec<(PushId, TerminalNo)>,
) -> Result<Applied, StoreError> {
    let mut known = 0;
    for (id, no) in wakes {
        let Some(mut push) = PushSets::open(txn, id)?.filter(|push| push.row.app == app) else { continue };
        let terminal = RoaringBitmap::from([no.0]);
        // A confirmation can arrive before the webhook's response is recorded, so it is also accepted if the terminal
        // has a webhook address.
        let address = txn.read::<AddressRow>(&keys::wake_address(no))?;
        let is_of_webhook = address.is_some_and(|row| row.address.target.service() == Service::Webhook)
            || !WakeSet::AcceptedBy(Service::Webhook).among(txn, push.id, &terminal)?.is_empty();
        if !is_of_webhook || wake_sets::claimed_or_exposed(txn, push.id, &terminal)?.is_empty() {
            continue;
        }
        known += 1;
        if push.state_of(txn, no)?.is_some_and(|state| state.may_become(State::Delivered)) {
            let taken = [(push.id, true)];
            push.settle(txn, &terminal, State::Delivered)?;
            push.close(txn)?;
            exchanges::end_settled(txn, no, &taken)?;
        }
    }
    Ok(Applied::Reported { known })
}
