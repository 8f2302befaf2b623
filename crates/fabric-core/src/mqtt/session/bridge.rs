//! Special handling for a client that is another broker's bridge, matching the default behaviour of mosquitto's
//! bridges.

use cluster_proto::link::SubscriptionOptions;

use crate::subscriptions::filter;

/// Adds the subscription options that a bridge needs but cannot request before MQTT 5. No Local, which a shared
/// subscription may not have, keeps the bridge's own messages from coming back. Retain As Published lets the other
/// broker retain what is retained here.
pub(super) fn options(asked: SubscriptionOptions, is_shared: bool) -> SubscriptionOptions {
    SubscriptionOptions { no_local: !is_shared, retain_as_published: true, ..asked }
}

/// Returns whether this is the topic on which a bridge reports its connection state, by PUBLISH and by its
/// will. Terminals may not publish to `$SYS`, but a bridge does not stay connected if this message is
/// refused. It is therefore accepted and discarded.
pub(super) fn is_notice(topic: &str) -> bool {
    filter::is_sys_topic(topic) && filter::matches(topic, "$SYS/broker/connection/+/state")
}
