//! The bounded queues of frames from the leader to one edge, one queue per stream of the link.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use cluster_proto::{
    Feature,
    link::{Committed, Deliver, LeaderControl, Order, Published, SessionReply, Transient},
};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::leader::Caller;

/// The capacity of the control, session and receipts queues. If one overflows, the link is closed and the edge resumes.
const QUEUE_MAX: usize = 16 * 1024;
/// The bound of the deliver queue. An edge that is this far behind is better served from the tables.
const DELIVER_QUEUE_MAX: usize = 64 * 1024;
/// The capacity for replies to publishes. They come in bursts, so there is room for all that an edge may have pending.
const PUBLISHED_QUEUE_MAX: usize = 64 * 1024;
/// The capacity of the transient stream's queue. Further QoS 0 messages are dropped and counted.
const TRANSIENT_QUEUE_MAX: usize = 4 * 1024;
/// Once the deliver queue has this weight, QoS 0 messages are dropped and counted.
const TRANSIENT_AMONG_DELIVERIES_MAX: usize = 8 * 1024;
/// Once the deliver queue has this weight, pages are sent without messages, which the edge fetches on another stream.
const MESSAGES_IN_PAGES_MAX: usize = 64;

/// The senders of one link's queues. When it is dropped, the writers send the queued frames and the link closes.
#[derive(Debug)]
pub(crate) struct LinkSender {
    pub(crate) caller: Caller,
    pub(crate) control: mpsc::Sender<LeaderControl>,
    pub(crate) session: mpsc::Sender<SessionReply>,
    pub(crate) published: mpsc::Sender<Published>,
    pub(crate) committed: mpsc::Sender<Committed>,
    pub(crate) deliver: DeliverQueue,
    pub(crate) transient: mpsc::Sender<Transient>,
}

impl LinkSender {
    pub(crate) fn outlet(&self) -> Outlet {
        match self.caller.level.has(Feature::MessageOrder) {
            true => Outlet::Deliveries(Arc::downgrade(&self.deliver.0)),
            false => Outlet::Stream(self.transient.downgrade()),
        }
    }
}

/// A sender of QoS 0 messages to an edge, usable from any thread. An outlet does not keep its link open.
#[derive(Debug)]
pub(crate) enum Outlet {
    Deliveries(Weak<Mutex<Deliveries>>),
    /// The transient stream, for an older edge that accepts no QoS 0 messages on the deliver stream.
    Stream(mpsc::WeakSender<Transient>),
}

impl Outlet {
    /// Queues a message, and returns whether the link is open and had room.
    pub(crate) fn try_send(&self, transient: Transient, order: Order) -> bool {
        match self {
            Self::Stream(queue) => queue.upgrade().is_some_and(|queue| queue.try_send(transient).is_ok()),
            Self::Deliveries(queue) => queue.upgrade().is_some_and(|queue| {
                let mut queue = queue.lock();
                queue.len() < TRANSIENT_AMONG_DELIVERIES_MAX
                    && queue.try_send(Deliver::Transient(order, transient))
            }),
        }
    }
}

/// The queue of the deliver stream, which the leader shares with the link's [`Outlet`].
#[derive(Debug)]
pub(crate) struct DeliverQueue(Arc<Mutex<Deliveries>>);

impl DeliverQueue {
    /// Returns whether there was room.
    pub(crate) fn try_send(&mut self, frame: Deliver) -> bool {
        self.0.lock().try_send(frame)
    }
}

/// Frames for the deliver stream, whose bound counts their [weights](Deliver::weight).
#[derive(Debug)]
pub(crate) struct Deliveries {
    sender: mpsc::Sender<Deliver>,
    /// The weights of the latest frames, including all that are still queued.
    weights: VecDeque<usize>,
    total: usize,
}

impl Deliveries {
    fn try_send(&mut self, mut frame: Deliver) -> bool {
        if let Deliver::OwedMany(many) = &mut frame
            && self.len() >= MESSAGES_IN_PAGES_MAX
        {
            many.messages = Vec::new();
        }
        let weight = frame.weight();
        let is_queued = self.len() < DELIVER_QUEUE_MAX && self.sender.try_send(frame).is_ok();
        if is_queued {
            self.weights.push_back(weight);
            self.total += weight;
        }
        is_queued
    }

    fn len(&mut self) -> usize {
        let taken = self.weights.len().saturating_sub(DELIVER_QUEUE_MAX - self.sender.capacity());
        self.total -= self.weights.drain(..taken).sum::<usize>();
        self.total
    }
}

/// The receivers of one link's queues, one for the writer of each stream.
#[derive(Debug)]
pub(crate) struct Queues {
    pub(crate) control: mpsc::Receiver<LeaderControl>,
    pub(crate) session: mpsc::Receiver<SessionReply>,
    pub(crate) published: mpsc::Receiver<Published>,
    pub(crate) committed: mpsc::Receiver<Committed>,
    pub(crate) deliver: mpsc::Receiver<Deliver>,
    pub(crate) transient: mpsc::Receiver<Transient>,
}

/// Creates the queues of a new link.
pub(crate) fn queues(caller: Caller) -> (LinkSender, Queues) {
    let (control, control_rx) = mpsc::channel(QUEUE_MAX);
    let (session, session_rx) = mpsc::channel(QUEUE_MAX);
    let (published, published_rx) = mpsc::channel(PUBLISHED_QUEUE_MAX);
    let (committed, committed_rx) = mpsc::channel(QUEUE_MAX);
    let (sender, deliver_rx) = mpsc::channel(DELIVER_QUEUE_MAX);
    let deliver =
        DeliverQueue(Arc::new(Mutex::new(Deliveries { sender, weights: VecDeque::new(), total: 0 })));
    let (transient, transient_rx) = mpsc::channel(TRANSIENT_QUEUE_MAX);
    let queues = Queues {
        control: control_rx,
        session: session_rx,
        published: published_rx,
        committed: committed_rx,
        deliver: deliver_rx,
        transient: transient_rx,
    };
    (LinkSender { caller, control, session, published, committed, deliver, transient }, queues)
}

#[cfg(test)]
mod tests {
    use cluster_proto::{AppId, Level, Message, PushId, PushKind, Qos, link::OwedMany};

    use super::*;

    #[test]
    fn an_outlet_has_a_bound_and_does_not_keep_its_link_open() {
        for (level, max) in
            [(Level::V0_2, TRANSIENT_QUEUE_MAX), (Level::NEWEST, TRANSIENT_AMONG_DELIVERIES_MAX)]
        {
            let (sender, queues) = queues(Caller { level, address: None });
            let outlet = sender.outlet();
            let (origin, topic) = (cluster_proto::NodeId(1), "t".to_owned());
            let transient = Transient {
                origin,
                app: AppId::DEFAULT,
                topic,
                ttl_ms: None,
                members: None,
                body: "x".into(),
            };
            assert_eq!(
                (0..=max).filter(|_| outlet.try_send(transient.clone(), Order::default())).count(),
                max
            );
            drop(sender);
            assert!(queues.deliver.is_closed() && queues.transient.is_closed());
        }
    }

    #[test]
    fn pages_on_a_slow_link_hold_only_a_mebibyte_of_messages() {
        let (mut sender, mut queues) = queues(Caller { level: Level::NEWEST, address: None });
        let message = Message {
            app: AppId::DEFAULT,
            kind: PushKind::Identity,
            topic: "t".to_owned(),
            qos: Qos::AtLeastOnce,
            payload: vec![0; 4 * 1024].into(),
            properties: Default::default(),
            retain: false,
            tells_expiry: false,
            publisher: None,
        };
        let mut many = OwedMany::new(Vec::new(), |_, _| false);
        many.messages = vec![(PushId(1), message); 64];
        assert!((0..100).all(|_| sender.deliver.try_send(Deliver::OwedMany(many.clone()))));
        let frames = std::iter::from_fn(|| queues.deliver.try_recv().ok());
        assert_eq!(frames.filter(|frame| frame.weight() > 0).count(), 4);
    }

    #[test]
    fn the_largest_qos_0_messages_on_a_slow_link_take_at_most_256_mib() {
        let (sender, _queues) = queues(Caller { level: Level::NEWEST, address: None });
        let outlet = sender.outlet();
        let body = vec![0; cluster_proto::limits::MQTT_PACKET_LEN_MAX].into();
        let (origin, app, topic) = (cluster_proto::NodeId(1), AppId::DEFAULT, "t".to_owned());
        let transient = Transient { origin, app, topic, ttl_ms: None, members: None, body };
        assert_eq!((0..100).filter(|_| outlet.try_send(transient.clone(), Order::default())).count(), 16);
    }
}
