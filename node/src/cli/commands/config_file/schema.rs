//! The keys of the file, and the fields of the API's messages that they stand for. The reader and the writer both follow
//! these lists, so whatever is exported can be read again. A key is named like its field.

use std::collections::HashMap;

use cluster_grpc::admin::{self, login::Method};

use crate::config::{self, Scope, SettingInfo};

/// The field behind a key, and how the file spells its value. An empty or absent value is not exported.
pub(super) enum Slot<'a> {
    /// A value that has decided which other keys there are.
    Fixed(&'static str),
    Text(&'a mut String),
    /// Text for which empty differs from absent.
    OptionalText(&'a mut Option<String>),
    /// Text, or a reference if the URL contains a secret.
    Url(&'a mut String),
    /// Certificates or public keys, as text or as a reference.
    Pem(&'a mut String),
    Flag(&'a mut bool),
    OptionalFlag(&'a mut Option<bool>),
    Number(&'a mut dyn Number, Unit),
    /// A protobuf enum, with the word for each value.
    Word(&'a mut i32, &'static [(&'static str, i32)]),
    List(&'a mut Vec<String>),
    Map(&'a mut HashMap<String, String>),
    Secret(&'a mut String, Reading),
    /// A secret that may be binary, and may be given in base64.
    BinarySecret(&'a mut Vec<u8>),
    /// A table of secrets.
    Secrets(&'a mut HashMap<String, String>),
    /// A cluster setting that is also a key of a node's configuration.
    Setting(&'a SettingInfo, &'a mut Option<String>),
    /// A table that describes its subject completely.
    Table(&'a mut dyn OptionalTable),
}

#[derive(Clone, Copy)]
pub(super) enum Unit {
    Count,
    Bytes,
    Milliseconds,
    /// Milliseconds, where 0 is written as `session`.
    PublishTtl,
}

/// How the command that otherwise takes a secret reads its file.
#[derive(Clone, Copy)]
pub(super) enum Reading {
    /// One line, whose spaces belong to the secret.
    Line,
    /// All text, without the whitespace around it.
    Trimmed,
    /// A certificate and its key.
    Identity,
    /// Certificates or public keys, without any private key.
    Public,
}

/// A message that is a table of the file.
pub(super) trait Fields {
    /// Returns the keys in the order in which they are exported.
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)>;
}

/// A table that may be absent.
pub(super) trait OptionalTable {
    fn present(&mut self) -> Option<&mut dyn Fields>;
    /// Replaces the message with an empty one.
    fn renew(&mut self) -> &mut dyn Fields;
}

impl<T: Fields + Default> OptionalTable for Option<T> {
    fn present(&mut self) -> Option<&mut dyn Fields> {
        Some(self.as_mut()?)
    }

    fn renew(&mut self) -> &mut dyn Fields {
        self.insert(T::default())
    }
}

/// A field for a whole number.
pub(super) trait Number {
    fn get(&self) -> Option<u64>;
    fn set(&mut self, number: u64) -> Result<(), &'static str>;
}

const TOO_LARGE: &str = "is too large: lower it";

impl<T: Copy + Into<u64> + TryFrom<u64>> Number for Option<T> {
    fn get(&self) -> Option<u64> {
        self.map(Into::into)
    }

    fn set(&mut self, number: u64) -> Result<(), &'static str> {
        *self = Some(T::try_from(number).map_err(|_| TOO_LARGE)?);
        Ok(())
    }
}

macro_rules! numbers_without_zero {
    ($($int:ty),*) => {$(
        /// The API takes 0 for an absent value.
        impl Number for $int {
            fn get(&self) -> Option<u64> {
                Some(*self).filter(|number| *number > 0).get()
            }

            fn set(&mut self, number: u64) -> Result<(), &'static str> {
                let mut fitting = None::<Self>;
                fitting.set(number)?;
                *self = fitting.filter(|number| *number > 0).ok_or("must be more than 0: raise it, or remove the key")?;
                Ok(())
            }
        }
    )*};
}
numbers_without_zero!(u32, u64);

/// The cluster settings, with a field for each that this version knows.
pub(super) struct Settings {
    /// Its `values` are those that this version does not know.
    pub rest: admin::ClusterSettings,
    known: Vec<(SettingInfo, Option<String>)>,
}

impl From<admin::ClusterSettings> for Settings {
    fn from(mut rest: admin::ClusterSettings) -> Self {
        let mut known = Vec::new();
        for setting in config::settings().into_iter().filter(|it| matches!(it.scope, Scope::Cluster(_))) {
            let value = rest.values.remove(setting.key);
            known.push((setting, value));
        }
        known.sort_by_key(|(setting, _)| setting.key);
        Self { rest, known }
    }
}

impl From<Settings> for admin::ClusterSettings {
    fn from(Settings { mut rest, known }: Settings) -> Self {
        rest.values
            .extend(known.into_iter().filter_map(|(setting, value)| Some((setting.key.to_owned(), value?))));
        rest
    }
}

impl Fields for Settings {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let own = &mut self.rest;
        let mut slots = vec![
            ("owed_per_terminal_max", Slot::Number(&mut own.owed_per_terminal_max, Unit::Count)),
            ("ttl_default", Slot::Number(&mut own.ttl_default_ms, Unit::Milliseconds)),
            ("publish_ttl", Slot::Number(&mut own.publish_ttl_ms, Unit::PublishTtl)),
            ("retained_max", Slot::Number(&mut own.retained_max, Unit::Count)),
            ("retained_bytes_max", Slot::Number(&mut own.retained_bytes_max, Unit::Bytes)),
            ("strict_apps", Slot::OptionalFlag(&mut own.strict_apps)),
        ];
        for (setting, value) in &mut self.known {
            slots.push((setting.key, Slot::Setting(setting, value)));
        }
        slots
    }
}

const UNKNOWN_IDS: &[(&str, i32)] =
    &[("skip", admin::UnknownIds::Skip as i32), ("refuse", admin::UnknownIds::Refuse as i32)];
const ALIAS_CHANGE: &[(&str, i32)] =
    &[("keep", admin::AliasChange::Keep as i32), ("logout", admin::AliasChange::Logout as i32)];
const DENIED_PUBLISH: &[(&str, i32)] =
    &[("disconnect", admin::DeniedPublish::Disconnect as i32), ("drop", admin::DeniedPublish::Drop as i32)];
const WHEN_FULL: &[(&str, i32)] =
    &[("drop", admin::WhenFull::Drop as i32), ("wait", admin::WhenFull::Wait as i32)];
const FALLBACK_PER: &[(&str, i32)] =
    &[("terminal", admin::FallbackPer::Terminal as i32), ("user", admin::FallbackPer::User as i32)];
const DEFAULT_WAKE: &[(&str, i32)] =
    &[("off", admin::DefaultWake::Off as i32), ("on", admin::DefaultWake::On as i32)];

// The patterns name every field, so that a new field does not compile without a decision about its key.
impl Fields for admin::AppConfiguration {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let admin::UpdateAppRequest {
            name: _,
            quotas,
            unknown_ids,
            denied_publish,
            when_full,
            default_wake,
            alias_change,
            default_time_zone,
            quiet_hours,
            sending,
        } = self.settings.get_or_insert_default();
        let admin::SendingRules { categories, require_category, caps, fallback_per, totals_retention_ms } =
            sending.get_or_insert_default();
        let admin::Quotas { terminals, connections, pushes_per_s, pushes_burst, stored_bytes, subscriptions } =
            quotas.get_or_insert_default();
        vec![
            ("unknown_ids", Slot::Word(unknown_ids, UNKNOWN_IDS)),
            ("alias_change", Slot::Word(alias_change, ALIAS_CHANGE)),
            ("denied_publish", Slot::Word(denied_publish, DENIED_PUBLISH)),
            ("when_full", Slot::Word(when_full, WHEN_FULL)),
            ("default_wake", Slot::Word(default_wake, DEFAULT_WAKE)),
            ("default_time_zone", Slot::OptionalText(default_time_zone)),
            ("quiet_hours", Slot::OptionalText(quiet_hours)),
            ("categories", Slot::OptionalText(categories)),
            ("require_category", Slot::OptionalFlag(require_category)),
            ("caps", Slot::OptionalText(caps)),
            ("fallback_per", Slot::Word(fallback_per, FALLBACK_PER)),
            ("totals_retention", Slot::Number(totals_retention_ms, Unit::Milliseconds)),
            ("quotas.terminals", Slot::Number(terminals, Unit::Count)),
            ("quotas.connections", Slot::Number(connections, Unit::Count)),
            ("quotas.pushes_per_s", Slot::Number(pushes_per_s, Unit::Count)),
            ("quotas.pushes_burst", Slot::Number(pushes_burst, Unit::Count)),
            ("quotas.stored_bytes", Slot::Number(stored_bytes, Unit::Bytes)),
            ("quotas.subscriptions", Slot::Number(subscriptions, Unit::Count)),
            ("fallback.outage_wait", Slot::Number(&mut self.fallback_outage_wait_ms, Unit::Milliseconds)),
            ("wake.origins", Slot::List(&mut self.wake_origins)),
            ("rules", Slot::List(&mut self.rules)),
            ("events", Slot::Table(&mut self.events)),
            ("fallback.budget", Slot::Table(&mut self.fallback_budget)),
            ("webhooks.receipts", Slot::Table(&mut self.receipts_webhook)),
            ("webhooks.events", Slot::Table(&mut self.events_webhook)),
            ("webhooks.fallback", Slot::Table(&mut self.fallback_webhook)),
            ("wake.webpush", Slot::Table(&mut self.webpush)),
            ("wake.fcm", Slot::Table(&mut self.fcm)),
            ("wake.apns", Slot::Table(&mut self.apns)),
            ("wake.webhook", Slot::Table(&mut self.wake_webhook)),
        ]
    }
}

impl Fields for admin::EventChoice {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self { app: _, connections, topics } = self;
        vec![("connections", Slot::Flag(connections)), ("topics", Slot::List(topics))]
    }
}

impl Fields for admin::FallbackBudget {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self { items, period_ms } = self;
        vec![
            ("items", Slot::Number(items, Unit::Count)),
            ("period", Slot::Number(period_ms, Unit::Milliseconds)),
        ]
    }
}

impl Fields for admin::SetWebhookRequest {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self { app: _, url, secret, expand, states, cursor: _, new_secret: _ } = self;
        vec![
            ("url", Slot::Url(url)),
            ("secret", Slot::Secret(secret, Reading::Trimmed)),
            ("expand", Slot::Flag(expand)),
            ("states", Slot::List(states)),
        ]
    }
}

impl Fields for admin::WebPushAccount {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self { subject, private_key } = self;
        vec![("subject", Slot::Text(subject)), ("private_key", Slot::Secret(private_key, Reading::Trimmed))]
    }
}

impl Fields for admin::FcmAccount {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self { service_account } = self;
        vec![("service_account", Slot::Secret(service_account, Reading::Trimmed))]
    }
}

impl Fields for admin::ApnsAccount {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self { private_key, key_id, team_id, topic, sandbox_key_id, sandbox_private_key } = self;
        vec![
            ("team_id", Slot::Text(team_id)),
            ("topic", Slot::Text(topic)),
            ("key_id", Slot::Text(key_id)),
            ("private_key", Slot::Secret(private_key, Reading::Trimmed)),
            ("sandbox_key_id", Slot::Text(sandbox_key_id)),
            ("sandbox_private_key", Slot::Secret(sandbox_private_key, Reading::Trimmed)),
        ]
    }
}

impl Fields for admin::WebhookAccount {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self { url, secret, channels } = self;
        vec![
            ("url", Slot::Url(url)),
            ("secret", Slot::Secret(secret, Reading::Trimmed)),
            ("channels", Slot::List(channels)),
        ]
    }
}

/// Returns a login method without options.
pub(super) fn method_named(name: &str) -> Option<Method> {
    Some(match name {
        "passwd" => Method::Passwd(Default::default()),
        "jwt" => Method::Jwt(Default::default()),
        "hook" => Method::Hook(Default::default()),
        "certificate" => Method::Certificate(Default::default()),
        _ => return None,
    })
}

fn method_slots(method: &mut Method) -> Vec<(&'static str, Slot<'_>)> {
    match method {
        Method::Passwd(admin::PasswdLogin { by_client_id }) => {
            vec![("method", Slot::Fixed("passwd")), ("by_client_id", Slot::Flag(by_client_id))]
        }
        Method::Jwt(admin::JwtLogin {
            jwks_url,
            public_keys,
            secret,
            issuer,
            audiences,
            allow_http,
            allow_short_secret,
        }) => vec![
            ("method", Slot::Fixed("jwt")),
            ("jwks_url", Slot::Url(jwks_url)),
            ("allow_http", Slot::Flag(allow_http)),
            ("public_keys", Slot::Pem(public_keys)),
            ("secret", Slot::BinarySecret(secret)),
            ("allow_short_secret", Slot::Flag(allow_short_secret)),
            ("issuer", Slot::Text(issuer)),
            ("audiences", Slot::List(audiences)),
        ],
        Method::Hook(admin::HookLogin { url, headers, timeout_ms, calls_max, cache_ms, allow_http }) => vec![
            ("method", Slot::Fixed("hook")),
            ("url", Slot::Url(url)),
            ("allow_http", Slot::Flag(allow_http)),
            ("headers", Slot::Secrets(headers)),
            ("timeout", Slot::Number(timeout_ms, Unit::Milliseconds)),
            ("calls_max", Slot::Number(calls_max, Unit::Count)),
            ("cache", Slot::Number(cache_ms, Unit::Milliseconds)),
        ],
        Method::Certificate(admin::CertificateLogin {}) => vec![("method", Slot::Fixed("certificate"))],
    }
}

impl Fields for admin::Login {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self {
            name,
            app,
            app_claim,
            listeners,
            client_id_prefix,
            method,
            trust,
            terminal,
            register,
            alias,
            tags,
            require,
            user_claim,
            user_prefix,
            share_ids,
            relabel,
        } = self;
        let mut slots =
            vec![("name", Slot::Text(name)), ("app", Slot::Text(app)), ("app_claim", Slot::Text(app_claim))];
        slots.extend(method.iter_mut().flat_map(method_slots));
        slots.extend([
            ("listeners", Slot::List(listeners)),
            ("client_id_prefix", Slot::Text(client_id_prefix)),
            ("user_prefix", Slot::Text(user_prefix)),
            ("require", Slot::Map(require)),
            ("terminal", Slot::Text(terminal)),
            ("user_claim", Slot::OptionalText(user_claim)),
            ("share_ids", Slot::Text(share_ids)),
            ("register", Slot::Flag(register)),
            ("relabel", Slot::Flag(relabel)),
            ("alias", Slot::Text(alias)),
            ("tags", Slot::Map(tags)),
            ("trust", Slot::Pem(trust)),
        ]);
        slots
    }
}

impl Fields for admin::Bridge {
    fn slots(&mut self) -> Vec<(&'static str, Slot<'_>)> {
        let Self {
            name: _,
            app,
            url,
            inward,
            outward,
            client_id,
            user,
            password,
            trust,
            identity,
            allow_clear,
            protocol,
        } = self;
        vec![
            ("app", Slot::Text(app)),
            ("url", Slot::Text(url)),
            ("allow_clear", Slot::Flag(allow_clear)),
            ("protocol", Slot::Text(protocol)),
            ("inward", Slot::List(inward)),
            ("outward", Slot::List(outward)),
            ("client_id", Slot::Text(client_id)),
            ("user", Slot::Text(user)),
            ("password", Slot::Secret(password, Reading::Line)),
            ("identity", Slot::Secret(identity, Reading::Identity)),
            ("trust", Slot::Pem(trust)),
        ]
    }
}
