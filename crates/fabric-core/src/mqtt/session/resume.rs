//! Restores the unfinished exchanges of a resumed session ([MQTT-4.4.0-1]).

use cluster_proto::{
    Qos,
    link::{Bound, Outbound, OutboundStage},
};

use super::Live;
use crate::mqtt::{
    action::{Action, MessageHandle, Queued},
    deliveries::{Origin, Waiting},
    held::ActiveSubscription,
    in_flight::{InFlight, Phase, Progress, PushCopy},
    packet::{Ack, Packet},
    reason::Reason,
};

impl<M: MessageHandle> Live<M> {
    pub(super) fn resume(&mut self, bound: Bound, outbound: Vec<Queued<M>>, out: &mut Vec<Action<M>>) {
        for subscription in bound.subscriptions {
            let qos = subscription.qos;
            let options = subscription.options;
            self.subscriptions.hold(ActiveSubscription::new(subscription.filter, qos, options, false), out);
        }
        self.inbound.resume(bound.inbound);
        for (begun, queued) in bound.outbound.into_iter().zip(outbound) {
            self.resume_one(begun, queued, out);
        }
    }

    fn resume_one(&mut self, begun: Outbound, queued: Queued<M>, out: &mut Vec<Action<M>>) {
        let Outbound { packet_id, push, target, stage, .. } = begun;
        let ends = stage == OutboundStage::Received;
        let qos = if stage == OutboundStage::Sent { Qos::AtLeastOnce } else { Qos::ExactlyOnce };
        let phase = if ends { Phase::PubRelSent } else { Phase::Ready };
        let share = (Some(target) != self.no).then_some(target);
        let (resumed, withdrawn_at_s) = (true, None);
        let copy = match stage {
            OutboundStage::BegunCopy { identifier, place } => Some(PushCopy {
                identifier: (identifier != 0).then_some(identifier),
                retain: false,
                is_only: false,
                accepted: None,
                progress: Progress::Recorded { place },
            }),
            _ => None,
        };
        self.deliveries.window.resume(InFlight {
            packet_id,
            push,
            share,
            qos,
            phase,
            resumed,
            withdrawn_at_s,
            copy,
        });
        if ends {
            return match share {
                // The leader also reports `Received`, without a commit, if it has given the push to another
                // member. Commit the step before sending PUBREL. Otherwise a later connection might send the
                // PUBLISH after the PUBREL ([MQTT-4.3.3-6]).
                Some(_) => self.receive(packet_id, out),
                None => out.push(pubrel(packet_id)),
            };
        }
        let queued = Queued { dup: true, ..queued };
        let metadata = self.extras.metadata_of(push);
        let waiting = Waiting { queued, qos, packet_id: Some(packet_id), origin: Origin::Resumed, metadata };
        self.deliveries.resume(waiting);
    }
}

pub(super) fn pubrel<M>(packet_id: u16) -> Action<M> {
    Action::Send(Packet::PubRel(Ack { packet_id, reason: Reason::SUCCESS }))
}
