//! Encodes a notification for an app that has no Carillon library, in the format that its installed code reads.

use cluster_proto::wake::NativeApp;
use serde_json::{Value, json};

use crate::{
    notification::{Action, Interruption, Notification, without_empty},
    overrides::merge,
};

/// Returns a key of `data` that FCM or APNs does not allow at the top level of a message.
pub fn reserved_key<'a>(mut keys: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    keys.find(|key| {
        ["from", "message_type", "collapse_key", "aps", "carillon", "carillon_sealed", "carillon_id"]
            .contains(key)
            || ["google.", "gcm."].iter().any(|start| key.starts_with(start))
    })
}

#[derive(Debug)]
pub(crate) struct Native<'a> {
    pub(crate) app: NativeApp,
    pub(crate) notification: &'a Notification,
    /// The push's id, by which a Carillon library knows the push after an update of the app.
    pub(crate) id: &'a Value,
    pub(crate) tag: &'a str,
    /// OneSignal's SDKs show each of these ids once.
    pub(crate) uuid: &'a str,
    pub(crate) has_collapse_key: bool,
}

impl Native<'_> {
    /// Returns the JSON that a service worker gets.
    pub(crate) fn web_push(&self) -> Value {
        let Notification { title, body, link, image, actions, .. } = self.notification;
        if self.app == NativeApp::OneSignal {
            let mut json = without_empty(json!({
                "title": title, "image": image, "tag": self.tag, "custom": self.custom(), "o": self.buttons(),
                "carillon_id": self.id,
            }));
            json["alert"] = body.as_str().into();
            return json;
        }
        let action =
            |it: &Action| without_empty(json!({ "action": it.id, "title": it.title, "url": it.link }));
        self.with_data(json!({
            "title": title, "body": body, "url": link, "image": image, "tag": self.tag,
            "actions": actions.iter().map(action).collect::<Vec<_>>(),
            "silent": self.notification.is_silent().then_some(true),
        }))
    }

    /// Returns the body for APNs.
    pub(crate) fn apns(&self) -> Value {
        let Notification { title, body, link, image, actions, .. } = self.notification;
        let mut aps = self.aps();
        aps["alert"] = without_empty(json!({ "title": title, "body": body }));
        let mut json = match self.app {
            NativeApp::Platform => self.with_data(json!({ "link": link, "image": image })),
            NativeApp::OneSignal => {
                // OneSignal's extension adds the buttons.
                if !actions.is_empty() {
                    aps["mutable-content"] = 1.into();
                }
                without_empty(json!({
                    "custom": self.custom(), "att": without_empty(json!({ "id": image })), "buttons": self.buttons(),
                    "carillon_id": self.id,
                }))
            }
        };
        json["aps"] = aps;
        json
    }

    /// Returns FCM's `message`, without the address, the priorities and the times.
    pub(crate) fn fcm(&self) -> Value {
        if self.app == NativeApp::OneSignal {
            return self.one_signal_for_android();
        }
        let Notification { title, body, link, image, badge, channel, interruption, actions, .. } =
            self.notification;
        let is_silent = self.notification.is_silent();
        let priority = match interruption {
            None | Some(Interruption::Active) => None,
            Some(Interruption::Passive) => Some("PRIORITY_LOW"),
            Some(Interruption::TimeSensitive | Interruption::Critical) => Some("PRIORITY_HIGH"),
        };
        let android = json!({
            "tag": self.tag, "channel_id": channel, "notification_count": badge.filter(|count| *count > 0),
            "sound": (!is_silent).then(|| self.android_sound().unwrap_or("default")),
            "notification_priority": priority,
        });
        let actions: Vec<_> =
            actions.iter().map(|it| json!({ "action": it.id, "title": it.title })).collect();
        let web = json!({ "tag": self.tag, "actions": actions, "silent": is_silent.then_some(true) });
        // FCM refuses any other link for browsers.
        let web_link = link.starts_with("https://").then(|| json!({ "link": link }));
        json!({
            "notification": without_empty(json!({ "title": title, "body": body, "image": image })),
            "data": self.with_data(json!({ "link": link })),
            "android": { "notification": without_empty(android) },
            "apns": without_empty(json!({
                "payload": { "aps": self.aps() }, "fcm_options": without_empty(json!({ "image": image })),
            })),
            "webpush": without_empty(json!({ "notification": without_empty(web), "fcm_options": web_link })),
        })
    }

    /// OneSignal's SDK builds the notification from a data message, and shows none that lacks `alert`.
    fn one_signal_for_android(&self) -> Value {
        let Notification { title, body, image, channel, thread, interruption, .. } = self.notification;
        let (title, alert) = if body.is_empty() { (None, title) } else { (Some(title), body) };
        let priority = match interruption {
            None | Some(Interruption::Active) => None,
            Some(Interruption::Passive) => Some("3"),
            Some(Interruption::TimeSensitive | Interruption::Critical) => Some("10"),
        };
        let buttons =
            Some(self.buttons()).filter(|all| !all.is_empty()).map(|all| Value::from(all).to_string());
        let data = without_empty(json!({
            "title": title, "alert": alert, "custom": self.custom().to_string(), "bicon": image, "oth_chnl": channel,
            "grp": thread, "pri": priority, "o": buttons, "carillon_id": self.id, "carillon_tag": self.tag,
            "sound": if self.notification.is_silent() { Some("nil") } else { self.android_sound() },
        }));
        // The SDK replaces a notification only by FCM's collapse key.
        json!({ "data": data, "android": without_empty(json!({ "collapse_key": self.has_collapse_key.then_some(self.tag) })) })
    }

    fn aps(&self) -> Value {
        let Notification { image, thread, .. } = self.notification;
        let mut aps = self.notification.aps();
        // Only the app's extension can add an image.
        merge(
            &mut aps,
            &without_empty(
                json!({ "thread-id": thread, "mutable-content": (!image.is_empty()).then_some(1) }),
            ),
        );
        aps
    }

    /// Android names a sound without its extension.
    fn android_sound(&self) -> Option<&str> {
        self.notification.sound.split('.').next().filter(|name| !name.is_empty())
    }

    /// Adds the sender's data, which wins, because the installed app expects those keys.
    fn with_data(&self, members: Value) -> Value {
        let mut json = without_empty(members);
        for (key, value) in &self.notification.data {
            json[key] = value.as_str().into();
        }
        json["carillon_id"] = self.id.clone();
        json
    }

    fn custom(&self) -> Value {
        without_empty(json!({ "i": self.uuid, "u": self.notification.link, "a": self.notification.data }))
    }

    fn buttons(&self) -> Vec<Value> {
        let all = self.notification.actions.iter();
        all.map(|it| without_empty(json!({ "i": it.id, "n": it.title, "u": it.link }))).collect()
    }
}
