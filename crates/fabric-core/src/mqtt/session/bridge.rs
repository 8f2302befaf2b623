//! Special handling for a client that is another broker's bridge, matching the default behaviour of mosquitto's
//! bridges.

use cluster_proto::link::SubscriptionOptions;

use crate::subscriptions::filter;

/// What the subscriptions of a bridge are, which before MQTT 5 it cannot say: it wants nothing back that it brought, and
/// retains what is retained here.
pub(super) fn options(asked: SubscriptionOptions, is_shared: bool) -> SubscriptionOptions {
    SubscriptionOptions { no_local: !is_shared, retain_as_published: true, ..asked }
}

/// Whether this is where a bridge says, by a PUBLISH and by its will, that it is connected. It does not stay if that is
/// refused; but `$SYS` is Carillon's own. So it is taken, and reaches nobody.
pub(super) fn is_notice(topic: &str) -> bool {
    filter::is_sys_topic(topic) && filter::matches(topic, "$SYS/broker/connection/+/state")
}
