//! Keys of apps.

use cluster_proto::AppId;

use super::{Builder, Key, tag};

/// app → its row.
pub(crate) fn app(app: AppId) -> Key {
    Builder::new(tag::APP).u32(app.0).done()
}

/// All apps.
pub(crate) fn apps() -> Key {
    Builder::new(tag::APP).done()
}

/// app → how much it has.
pub(crate) fn app_count(app: AppId) -> Key {
    Builder::new(tag::APP_COUNT).u32(app.0).done()
}

/// All of them.
pub(crate) fn app_counts() -> Key {
    Builder::new(tag::APP_COUNT).done()
}

/// app → how many subscriptions each of its sessions may have.
pub(crate) fn subscription_quota(app: AppId) -> Key {
    Builder::new(tag::SUBSCRIPTION_QUOTA).u32(app.0).done()
}

/// All of them.
pub(crate) fn subscription_quotas() -> Key {
    Builder::new(tag::SUBSCRIPTION_QUOTA).done()
}

/// app → what its pushes do with unknown ids.
pub(crate) fn unknown_ids(app: AppId) -> Key {
    Builder::new(tag::UNKNOWN_IDS).u32(app.0).done()
}

/// The same for apps that have no such row.
pub(crate) fn unknown_ids_default() -> Key {
    Builder::new(tag::UNKNOWN_IDS).done()
}

/// app: it drops denied publishes.
pub(crate) fn dropping_app(app: AppId) -> Key {
    Builder(dropping_apps()).u32(app.0).done()
}

/// All of them.
pub(crate) fn dropping_apps() -> Key {
    Builder::new(tag::DROPS_DENIED).done()
}

/// name → app.
pub(crate) fn app_name(name: &str) -> Key {
    Builder::new(tag::APP_NAME).tail(name)
}
