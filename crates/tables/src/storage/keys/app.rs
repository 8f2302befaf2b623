//! Keys for apps, their usage and their settings.

use cluster_proto::AppId;

use super::{Builder, Key, tag};

/// app → the app's name, quotas, revocation time and progress of removal.
pub(crate) fn app(app: AppId) -> Key {
    Builder::new(tag::APP).u32(app.0).done()
}

/// The prefix of all apps.
pub(crate) fn apps() -> Key {
    Builder::new(tag::APP).done()
}

/// app → its number of registered terminals, and the bytes of its pushes' messages.
pub(crate) fn app_count(app: AppId) -> Key {
    Builder::new(tag::APP_COUNT).u32(app.0).done()
}

/// The prefix of all [`app_count`] keys.
pub(crate) fn app_counts() -> Key {
    Builder::new(tag::APP_COUNT).done()
}

/// app → the maximum number of subscriptions per session.
pub(crate) fn subscription_quota(app: AppId) -> Key {
    Builder::new(tag::SUBSCRIPTION_QUOTA).u32(app.0).done()
}

/// The prefix of all [`subscription_quota`] keys.
pub(crate) fn subscription_quotas() -> Key {
    Builder::new(tag::SUBSCRIPTION_QUOTA).done()
}

/// app → how its pushes treat unregistered terminal ids.
pub(crate) fn unknown_ids(app: AppId) -> Key {
    Builder::new(tag::UNKNOWN_IDS).u32(app.0).done()
}

/// The default for apps without an [`unknown_ids`] row.
pub(crate) fn unknown_ids_default() -> Key {
    Builder::new(tag::UNKNOWN_IDS).done()
}

/// Present if the cluster setting `strict-apps` is on.
pub(crate) fn strict_apps() -> Key {
    Builder::new(tag::STRICT_APPS).done()
}

/// app: present if the app drops denied publishes.
pub(crate) fn dropping_app(app: AppId) -> Key {
    Builder(dropping_apps()).u32(app.0).done()
}

/// The prefix of all [`dropping_app`] keys.
pub(crate) fn dropping_apps() -> Key {
    Builder::new(tag::DROPS_DENIED).done()
}

/// app: present if the app's publishers are made to wait when a backlog is full.
pub(crate) fn waits_when_full(app: AppId) -> Key {
    Builder::new(tag::WAITS_WHEN_FULL).u32(app.0).done()
}

pub(crate) fn app_name(name: &str) -> Key {
    Builder::new(tag::APP_NAME).tail(name)
}
