//! Notifies a terminal of recalls on `$carillon/recalled`, and handles the list of pushes that it still shows, which it
//! publishes to `$carillon/shown`.

use cluster_proto::{
    PushId,
    link::{INBOX_IDS_MAX, PushName, Recall},
};

use super::{Live, Session, app_receipt, extras::Extras};
use crate::mqtt::{
    action::{Action, MessageHandle, Moment, RequestNo},
    packet::{Packet, Publish},
    reason::Reason,
};

const RECALLED_TOPIC: &str = "$carillon/recalled";
const SHOWN_TOPIC: &str = "$carillon/shown";
/// The maximum size of a recall notice's PUBLISH, without its payload.
const HEAD_LEN_MAX: usize = 8 + RECALLED_TOPIC.len();
/// The most bytes of an id and its line break.
const LINE_LEN_MAX: usize = 21;

impl<M: MessageHandle> Session<M> {
    /// Sends recall notices, if the terminal has requested them. A notice must not be dropped, so it is
    /// written regardless of [`Moment::room`]. The caller must close the connection instead if its output is
    /// over the limit.
    pub fn handle_recalls(&mut self, at: Moment, recalls: &[Recall], out: &mut Vec<Action<M>>) {
        let Some((cx, live)) = self.live_mut().filter(|(_, live)| live.extras == Extras::Metadata) else {
            return;
        };
        // Withdraw the recalled pushes that are still queued, without waiting for the leader's withdrawal. Otherwise
        // the terminal could receive a push after the notice of its recall.
        let queued =
            live.deliveries.queue.iter().map(|waiting| (waiting.queued.head.id(), waiting.queued.shared));
        let recalled: Vec<_> =
            queued.filter(|(id, _)| recalls.iter().any(|recall| recall.wave == *id)).collect();
        for (wave, shared) in recalled {
            live.withdraw(at.ms, wave, shared.map(|it| it.share), shared.and_then(|it| it.assignment), out);
        }
        let per_packet = (live.packet_len_max as usize).saturating_sub(HEAD_LEN_MAX) / LINE_LEN_MAX;
        out.extend(recalls.chunks(per_packet.max(1)).map(|some| Action::Send(notice(some))));
        live.flush(cx, at, out);
    }
}

impl<M: MessageHandle> Live<M> {
    #[inline]
    pub(super) fn is_shown_list(&self, publish: &Publish) -> bool {
        self.extras == Extras::Metadata && publish.topic == SHOWN_TOPIC
    }

    /// Asks the leader which of the pushes in a `$carillon/shown` PUBLISH are recalled. Returns the reason code instead
    /// if the payload is invalid or the client has no terminal number.
    #[cold]
    pub(super) fn check_shown(
        &self,
        publish: &Publish,
        request: Option<RequestNo>,
        out: &mut Vec<Action<M>>,
    ) -> Option<Reason> {
        let Some(pushes) = ids(&publish.payload) else { return Some(Reason::IMPLEMENTATION_SPECIFIC) };
        // A client without a number is in no audience.
        if self.no.is_none() {
            return Some(Reason::SUCCESS);
        }
        out.push(Action::CheckShown { request, pushes });
        None
    }
}

fn ids(payload: &[u8]) -> Option<Vec<PushId>> {
    let names = app_receipt::names(payload).filter(|names| names.len() <= INBOX_IDS_MAX)?;
    names.iter().map(|name| if let PushName::Id(id) = name { Some(*id) } else { None }).collect()
}

fn notice(recalls: &[Recall]) -> Packet {
    let lines: Vec<_> = recalls.iter().map(|recall| recall.id.0.to_string()).collect();
    let (topic, payload) = (RECALLED_TOPIC.to_owned(), lines.join("\n").into());
    Packet::Publish(Box::new(Publish { topic, payload, ..Publish::default() }))
}
