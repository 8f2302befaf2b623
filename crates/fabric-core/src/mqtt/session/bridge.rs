//! Special handling for a client that is another broker's bridge, matching the default behaviour of mosquitto's
//! bridges.

use cluster_proto::link::SubscriptionOptions;

use crate::subscriptions::filter;

/// Returns the options of a bridge's subscription, which it cannot request before MQTT 5: No Local, so that its own
/// messages do not come back, and Retain As Published, so that it retains what is retained here.
pub(super) fn options(asked: SubscriptionOptions, is_shared: bool) -> SubscriptionOptions {
    SubscriptionOptions { no_local: !is_shared, retain_as_published: true, ..asked }
}

/// Returns whether a bridge reports its connection state on this topic, by PUBLISH and by its will. A bridge does not
/// stay connected if that is refused, but `$SYS` is reserved, so the message is accepted and discarded.
pub(super) fn is_notice(topic: &str) -> bool {
    filter::is_sys_topic(topic) && filter::matches(topic, "$SYS/broker/connection/+/state")
}
