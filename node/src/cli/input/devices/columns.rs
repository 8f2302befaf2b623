//! Decides from its header whether a table holds devices, and what each column means.

use csv_core::{Reader, ReaderBuilder};
use fabric_core::profile::{parse_language, parse_time_zone};

use super::{Options, Sdk};
use crate::cli::input::csv;

/// What a column holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Role {
    Id,
    User,
    /// An address whose kind is in the column [`Self::Kind`] or [`Self::DeviceType`], or else follows from its form.
    Token,
    /// An address of this kind.
    Address(&'static str),
    Kind,
    /// OneSignal's name or number for the platform.
    DeviceType,
    P256dh,
    Auth,
    Sandbox,
    /// OneSignal's kind of build, where 1 means development.
    TestType,
    Language,
    TimeZone,
    QuietHours,
    OptedOut,
    /// Any value means that the device has opted out.
    OptedOutAt,
    Subscribed,
    /// OneSignal's state, which is positive if the device is subscribed.
    NotificationTypes,
    Categories,
    /// A JSON object of tags.
    Tags,
    /// One tag, with the column's name as its key.
    Tag,
    Ignored,
}

/// The names of columns in a plain table, in lower case and without punctuation.
const PLAIN: [(Role, &str); 20] = [
    (Role::Id, "id terminal terminalid deviceid"),
    (Role::User, "alias user userid uid externalid externaluserid"),
    (Role::Token, "token devicetoken pushtoken registrationid"),
    (Role::Address("fcm"), "fcm fcmtoken registrationtoken"),
    (Role::Address("fcm-installation"), "fcminstallation fid"),
    (Role::Address("apns"), "apns apnstoken"),
    (Role::Address("webpush"), "webpush endpoint subscription"),
    (Role::Address("webhook"), "webhook"),
    (Role::Kind, "kind service"),
    (Role::P256dh, "p256dh keysp256dh webp256 p256dhkey publickey"),
    (Role::Auth, "auth keysauth webauth authkey authtoken"),
    (Role::Sandbox, "sandbox issandbox environment apnsenvironment"),
    (Role::Language, "language lang locale"),
    (Role::TimeZone, "timezone timezoneid tz zone"),
    (Role::QuietHours, "quiethours"),
    (Role::OptedOut, "optedout optout isoptedout unsubscribed isunsubscribed disabled isdisabled"),
    (Role::OptedOutAt, "optedoutat unsubscribedat disabledat deletedat revokedat"),
    (
        Role::Subscribed,
        "subscribed issubscribed optedin optin enabled isenabled active isactive pushenabled notificationsenabled",
    ),
    (Role::Categories, "optedoutcategories"),
    (Role::Tags, "tags"),
];
/// The same in OneSignal's export. Its `timezone` is an offset, which says nothing about summer time.
const ONE_SIGNAL: [(Role, &str); 12] = [
    (Role::Id, "id"),
    (Role::User, "externaluserid externalid"),
    (Role::Token, "identifier"),
    (Role::DeviceType, "devicetype"),
    (Role::P256dh, "webp256"),
    (Role::Auth, "webauth"),
    (Role::TestType, "testtype"),
    (Role::Language, "language"),
    (Role::TimeZone, "timezoneid"),
    (Role::OptedOut, "invalididentifier"),
    (Role::NotificationTypes, "notificationtypes"),
    (Role::Tags, "tags"),
];

/// The tags that describe a device, besides those that begin with `device`.
const DEVICE_TAGS: &str = "os osversion platform model manufacturer brand browser useragent app appversion build version \
                           sdk sdkversion name status createdat updatedat lastseen lastactive topics";

pub(super) struct Columns {
    pub(super) reader: Reader,
    /// Each name as the header has it.
    pub(super) all: Vec<(Role, String)>,
    /// The header's cells, with the empty ones at its end.
    pub(super) width: usize,
    /// [`Options::device_tags`] in their [plain] form.
    device_tags: Vec<String>,
    pub(super) sdk: Sdk,
    pub(super) is_one_signal: bool,
}

impl Columns {
    /// Returns `None` if no column holds addresses, with any separator. A `named` separator is tried first.
    pub(super) fn of_header(
        line: &str,
        named: Option<u8>,
        options: &Options,
    ) -> Result<Option<Self>, String> {
        for separator in named.into_iter().chain(*b",;\t|") {
            let mut reader = ReaderBuilder::new().delimiter(separator).build();
            let mut names = csv::cells(&mut reader, line).unwrap_or_default();
            let width = names.len();
            while names.pop_if(|name| name.is_empty()).is_some() {}
            let has = |wanted: &str| names.iter().any(|name| plain(name) == wanted);
            let is_one_signal = has("identifier") && has("devicetype");
            let (known, other) =
                if is_one_signal { (&ONE_SIGNAL[..], Role::Ignored) } else { (&PLAIN[..], Role::Tag) };
            let has_addresses =
                names.iter().any(|name| matches!(role(known, name), Some(Role::Token | Role::Address(_))));
            let is_ignored = |name: &str| options.ignored.iter().any(|other| plain(other) == plain(name));
            // A file of users may have any further columns.
            if !has_addresses
                || names.iter().any(|name| plain(name).contains("password") && !is_ignored(name))
            {
                continue;
            }
            if let Some(name) = options.ignored.iter().find(|name| !has(&plain(name))) {
                return Err(format!("--ignore-columns names {name:?}, but the header has no such column"));
            }
            // Beside `id`, a `device_id` names the hardware. pandas writes its index first, without a name.
            let has_id = has("id");
            let with_role = |(at, name): (usize, String)| {
                let is_unread = is_ignored(&name)
                    || (has_id && plain(&name) == "deviceid")
                    || (at == 0 && name.is_empty());
                (if is_unread { Role::Ignored } else { role(known, &name).unwrap_or(other) }, name)
            };
            let sdk = options.sdk.unwrap_or(if is_one_signal { Sdk::Onesignal } else { Sdk::Platform });
            let columns = Self {
                reader,
                all: names.into_iter().enumerate().map(with_role).collect(),
                width,
                device_tags: options.device_tags.iter().map(|key| plain(key)).collect(),
                sdk,
                is_one_signal,
            };
            return columns.check().map(|()| Some(columns));
        }
        Ok(None)
    }

    /// Returns whether a tag stays on the device even if that has a user.
    pub(super) fn is_of_device(&self, key: &str) -> bool {
        let key = plain(key);
        key.starts_with("device")
            || (!self.is_one_signal && DEVICE_TAGS.split(' ').any(|known| known == key))
            || self.device_tags.iter().any(|named| *named == key || named == "all")
    }

    fn check(&self) -> Result<(), String> {
        for (at, (role, name)) in self.all.iter().enumerate().filter(|(_, (role, _))| *role != Role::Ignored)
        {
            let is_same = |(other, its_name): &&(Role, String)| match role {
                Role::Tag => its_name == name,
                Role::OptedOut | Role::OptedOutAt | Role::Subscribed => false,
                _ => other == role,
            };
            if name.is_empty() {
                return Err(format!("column {} has no name: name or remove it", at + 1));
            }
            if let Some((_, earlier)) = self.all[..at].iter().find(is_same) {
                return Err(format!(
                    "the columns {earlier:?} and {name:?} mean the same: name one in --ignore-columns"
                ));
            }
        }
        if self.is_one_signal && self.find(Role::OptedOut).or(self.find(Role::NotificationTypes)).is_none() {
            return Err(
                "the export does not say who has unsubscribed: keep its column invalid_identifier".to_owned()
            );
        }
        Ok(())
    }

    pub(super) fn find(&self, role: Role) -> Option<usize> {
        self.all.iter().position(|(other, _)| *other == role)
    }

    pub(super) fn is_header(&self, cells: &[String]) -> bool {
        cells.len() >= self.all.len() && cells.iter().zip(&self.all).all(|(cell, (_, name))| cell == name)
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let list = |is_wanted: fn(Role, &str) -> bool, what: &str| {
            let names: Vec<_> = self
                .all
                .iter()
                .filter(|(role, name)| is_wanted(*role, name) && !name.is_empty())
                .map(|(_, name)| name.as_str())
                .collect();
            (!names.is_empty()).then(|| format!("These columns {what}: {}.", names.join(", ")))
        };
        let extra = [
            (Role::User, "external_user_id"),
            (Role::TimeZone, "timezone_id"),
            (Role::NotificationTypes, "notification_types"),
        ];
        let missing: Vec<_> = extra
            .iter()
            .filter(|(role, _)| self.is_one_signal && self.find(*role).is_none())
            .map(|(_, name)| *name)
            .collect();
        let has_opt_outs = |role, name: &str| match role {
            Role::OptedOut | Role::OptedOutAt | Role::Subscribed | Role::NotificationTypes => true,
            _ => role == Role::Tag && is_status(name),
        };
        let opt_outs = list(has_opt_outs, "say who has opted out");
        let notes = [
            Some(opt_outs.unwrap_or_else(|| {
                "No column says who has opted out, so all devices get pushes.".to_owned()
            })),
            list(|role, _| role == Role::Tag, "become tags"),
            self.note_on_users(),
            list(|role, _| role == Role::Ignored, "are not imported"),
            (!missing.is_empty())
                .then(|| format!("The export lacks {}: name them in its extra_fields.", missing.join(", "))),
        ];
        notes.into_iter().flatten().collect()
    }

    fn note_on_users(&self) -> Option<String> {
        self.find(Role::User).filter(|_| !self.is_of_device(""))?;
        let of_user = self
            .all
            .iter()
            .filter(|(role, name)| *role == Role::Tags || (*role == Role::Tag && !self.is_of_device(name)));
        let names: Vec<_> = of_user.map(|(_, name)| name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "If a row has a user, these are stored on the user, unless --device-tags names them: {}.",
                names.join(", ")
            )
        })
    }
}

/// Returns what a tag probably is, if that is an address or its key, a language, or a time zone.
pub(in crate::cli) fn looks_like(key: &str, value: &str) -> Option<Role> {
    const IN_ADDRESSES: [&str; 6] = [
        ":APA91",
        "//fcm.googleapis.com/",
        "//updates.push.services.",
        "//web.push.apple.com/",
        ".notify.windows.com/",
        "\"p256dh\"",
    ];
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"-_:".contains(&byte);
    let is_long = value.len() >= 64 && value.bytes().all(is_token);
    let name = plain(key);
    let names = |words: &[&str]| words.iter().any(|word| name.contains(word));
    match role(&PLAIN, key) {
        Some(Role::Token | Role::Address(_) | Role::P256dh | Role::Auth) if value.len() >= 20 => {
            Some(Role::Token)
        }
        _ if is_long && (value.len() > 100 || names(&["token", "identifier", "push", "apns", "ios"])) => {
            Some(Role::Token)
        }
        _ if IN_ADDRESSES.iter().any(|part| value.contains(part)) => Some(Role::Token),
        Some(Role::Language) => Some(Role::Language),
        Some(Role::TimeZone) if name != "zone" => Some(Role::TimeZone),
        _ if names(&["lang", "locale"]) && parse_language(value).is_ok() => Some(Role::Language),
        _ => ((value.contains('/') || names(&["tz", "timezone"])) && parse_time_zone(value).is_ok())
            .then_some(Role::TimeZone),
    }
}

/// Some values of such a tag are an opt-out.
pub(super) fn is_status(name: &str) -> bool {
    plain(name) == "status"
}

fn role(known: &[(Role, &str)], name: &str) -> Option<Role> {
    let name = plain(name);
    known.iter().find(|(_, names)| names.split(' ').any(|known| known == name)).map(|(role, _)| *role)
}

/// Makes `Time Zone`, `time_zone` and `timeZone` the same.
fn plain(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}
