//! Generates the `$SYS` topics for the terminals of this edge. These messages are never sent to the leader.

use cluster_proto::{
    AppId, EdgeMs, Message, MessageProperties, PushId, PushKind, Qos,
    link::{Order, Stats},
};
use fabric_core::{
    mqtt::RetainedPublish,
    subscriptions::filter,
    sys::{SysTopics, Values},
};

use super::context::Context;
use crate::{
    codec::Outgoing,
    messages::{ToShard, Untracked},
};

#[derive(Debug)]
pub(super) struct Sys {
    topics: SysTopics,
    /// The sampling interval. 0 turns the topics off.
    interval_ms: u64,
    pub(super) next_ms: EdgeMs,
}

impl Sys {
    pub(super) fn new(cx: &Context) -> Self {
        let topics = SysTopics::new(cx.shared.node, env!("CARGO_PKG_VERSION"), cx.now_ms);
        let mut sys = Self { topics, interval_ms: 0, next_ms: EdgeMs::NEVER };
        sys.follow_limits(cx);
        sys
    }

    pub(super) fn follow_limits(&mut self, cx: &Context) {
        let interval_ms = cx.limits.sys_interval.as_millis() as u64;
        if std::mem::replace(&mut self.interval_ms, interval_ms) != interval_ms {
            self.next_ms =
                if interval_ms == 0 { EdgeMs::NEVER } else { cx.now_ms.saturating_add(interval_ms) };
        }
    }

    /// Returns whether the interval has passed, or the cluster's counters have just become known.
    pub(super) fn is_due(&self, now_ms: EdgeMs, knows_cluster: bool) -> bool {
        self.next_ms <= now_ms || (knows_cluster && !self.topics.knows_cluster() && self.interval_ms > 0)
    }

    /// Publishes the changed values to `apps`, which are the apps with `$SYS` subscribers.
    pub(super) fn publish(&mut self, cx: &mut Context, cluster: Option<Stats>, apps: Vec<AppId>) {
        self.next_ms = cx.now_ms + self.interval_ms;
        let changed = self.topics.sample(cx.now_ms, own_stats(cx), cluster);
        for message in apps.into_iter().flat_map(|app| messages(app, &changed, "$SYS/#")) {
            let message = Untracked { message, expires_at_ms: None, order: Order::default() };
            for shard in (0u16..).take(cx.ports.len()) {
                cx.send_untracked(shard, ToShard::Transient(message.clone()));
            }
        }
    }

    /// Returns the messages that a new subscription receives at once.
    pub(super) fn current(
        &self,
        cx: &Context,
        cluster: Option<Stats>,
        app: AppId,
        filter: &str,
    ) -> Vec<RetainedPublish<Outgoing>> {
        if self.interval_ms == 0 {
            return Vec::new();
        }
        let values = self.topics.values(cx.now_ms, own_stats(cx), cluster);
        // The id is a placeholder. It is needed only to resume a delivery, which never happens with QoS 0.
        let kept = |message| RetainedPublish { id: PushId::retained(0), message, expires_at_ms: None };
        messages(app, &values, filter).map(kept).collect()
    }
}

pub(super) fn own_stats(cx: &Context) -> Stats {
    let mut stats = cx.shared.stats();
    stats.publishes_dropped += cx.dropped;
    stats
}

fn messages<'a>(app: AppId, values: &'a Values, filter: &'a str) -> impl Iterator<Item = Outgoing> + 'a {
    let matching = values.iter().filter(move |(topic, _)| filter::matches(topic, filter));
    matching.map(move |(topic, value)| {
        Outgoing::new(Message {
            app,
            kind: PushKind::Topic,
            topic: topic.clone(),
            qos: Qos::AtMostOnce,
            payload: value.clone().into(),
            properties: MessageProperties::default(),
            retain: true,
            publisher: None,
            tells_expiry: false,
        })
    })
}
