//! The options of one push, and the only place where the command line builds a push request from them.
//!
//! [`PushOptions`] is parsed both from the flags of `carillon push` and from a line of `--batch`, so a new option needs one
//! field here and one line in [`PushOptions::into_request`]. In a batch, a key may be spelt like the flag or like the
//! field of the HTTP API.

use std::{collections::BTreeMap, fmt::Display, io::Read as _, path::PathBuf, time::Duration};

use clap::{Args, Command, Id, ValueEnum};
use cluster_grpc::admin::{self, release::Pace};
use cluster_proto::{
    Level,
    campaign::PushLabel,
    limits::{PAYLOAD_LEN_MAX, PUSH_TTL_NOW},
};
use fabric_core::audience;
use serde::{Deserialize, Deserializer, de::Error as _};

use super::{
    platform::{self, Action, Interruption},
    texts::{Texts, Variants},
};
use crate::{
    cli::{
        Failure,
        input::{files, key_value},
    },
    config::parse_duration,
};

/// The QoS of a push that names none: at least once.
pub(super) const QOS_DEFAULT: u32 = 1;

#[derive(Debug, Args, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct PushOptions {
    /// The audience, such as all, terminal:ID, user:NAME or tag:KEY=VALUE
    ///
    /// The terms are `terminal:ID[,ID...]`, `alias:NAME[,NAME...]`, `tag:KEY=VALUE`, `tag:KEY<2.3` (also `<=`, `>=`, `>`),
    /// `topic` (the subscribers of --topic), `all`, `online`, `offline`, `delivered:PUSH`, `pending:PUSH`, `displayed:PUSH`,
    /// `opened:PUSH`, `sample:A-B%`, `seen:DAYSd` and `saved:NAME`. A label KEY=VALUE may stand in place of PUSH.
    /// So it may in `woken:PUSH`, but not in `unwakeable:PUSH` and `handed-over:PUSH`. There are also `tag:KEY=A,B`, `has:KEY`,
    /// `language:TAG`, `zone:ZONE`, `address:KIND` and `users(AUDIENCE)`. `user:NAME[,NAME...]` is like `alias:`, but a
    /// scheduled push selects the devices when it is due.
    ///
    /// Combine terms with `not`, `and`, `or` and parentheses.
    #[arg(long, value_name = "AUDIENCE", value_parser = parse_audience, required_unless_present = "batch")]
    #[serde(deserialize_with = "read_audience")]
    pub to: Option<admin::Audience>,
    /// The topic on which terminals receive the message, without wildcards [default with --title: notifications]
    #[arg(long, required_unless_present_any = ["batch", "title"])]
    #[serde(default, deserialize_with = "read_string")]
    pub topic: Option<String>,
    /// The MQTT QoS: 0 at most once, 1 at least once, 2 exactly once
    #[arg(long, value_name = "0|1|2", default_value_t = QOS_DEFAULT, value_parser = clap::value_parser!(u32).range(0..=2))]
    #[serde(default = "qos_default")]
    qos: u32,
    /// How long the push stays deliverable; 0s reaches only connected terminals [default: the cluster's ttl-default]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    #[serde(default, deserialize_with = "read_duration")]
    ttl: Option<Duration>,
    /// The payload of the message
    #[arg(long, value_name = "TEXT", conflicts_with = "payload_file")]
    #[serde(default, alias = "text", deserialize_with = "read_string")]
    payload: Option<String>,
    /// Read the payload from a file, or from standard input with -
    #[arg(long, value_name = "F|-")]
    #[serde(skip)]
    payload_file: Option<PathBuf>,
    /// Send a notification with this title, instead of a payload
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["payload", "payload_file", "content_type"])]
    title: Option<String>,
    /// The text of the notification
    #[arg(long, value_name = "TEXT", requires = "title")]
    body: Option<String>,
    /// The URL to open when the user selects the notification
    #[arg(long, value_name = "URL", requires = "title")]
    link: Option<String>,
    /// The URL of the notification's image
    #[arg(long, value_name = "URL", requires = "title")]
    image: Option<String>,
    /// A value that the notification carries for the application; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value, requires = "title")]
    #[serde(default, deserialize_with = "read_data")]
    data: Vec<(String, String)>,
    /// The number on the app's icon; 0 removes it
    #[arg(long, value_name = "N", requires = "title")]
    badge: Option<u32>,
    /// The name of a sound file in the app, or none [default: the system's sound]
    #[arg(long, value_name = "NAME", requires = "title")]
    sound: Option<String>,
    /// The id of an Android notification channel that the app has created
    #[arg(long, value_name = "ID", requires = "title")]
    channel: Option<String>,
    /// Show the notifications with this thread as a group
    #[arg(long, value_name = "NAME", requires = "title")]
    thread: Option<String>,
    /// How much the notification interrupts the user [default: active]
    #[arg(long, value_name = "LEVEL", requires = "title")]
    interruption: Option<Interruption>,
    /// A button, as ID=TITLE or as JSON with id, title and link; up to three times
    #[arg(long = "action", value_name = "ID=TITLE|JSON", value_parser = Action::parse, requires = "title")]
    #[serde(default, alias = "action")]
    actions: Vec<Action>,
    /// Translations by language, as JSON or in a file: `{"es": {"title": "Hola"}}`, or `{"es": "hola"}` for a payload
    ///
    /// A terminal gets the text for its language (`pt-BR`, then `pt`), or else the push's own title or payload.
    #[arg(long, value_name = "JSON|FILE", value_parser = Texts::parse)]
    texts: Option<Texts>,
    /// Fill {{key}} and {{key|default}} in all texts from each terminal's tags
    #[arg(long)]
    #[serde(default)]
    pub template: bool,
    /// Split the users among variants, as JSON or in a file: `[{"name": "a"}, {"name": "b", "text": {"title": "Hi"}}]`
    ///
    /// A variant has a name, and may have a percent, a text and its texts, written as for --texts. Without a text, it has
    /// the push's own. With "holdout": true, its users get nothing.
    #[arg(long, value_name = "JSON|FILE", value_parser = Variants::parse)]
    variants: Option<Variants>,
    /// Wake the terminals that lack the push, through Web Push, FCM or APNs; each --wake-… option implies this
    #[arg(long)]
    #[serde(default)]
    wake: bool,
    /// Wake nobody, whatever the app's --default-wake is, and do not warn about that
    #[arg(long, conflicts_with = "wake")]
    #[serde(default, alias = "no_wake", alias = "noWake")]
    no_wake: bool,
    /// What a wake contains [default: sealed]
    #[arg(long, value_name = "FORM", conflicts_with = "no_wake")]
    #[serde(alias = "wake_form", alias = "wakeForm")]
    wake_form: Option<WakeForm>,
    /// How long a connected terminal has to acknowledge before it is woken [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "no_wake")]
    #[serde(default, alias = "wake_grace", alias = "wakeGrace", deserialize_with = "read_duration")]
    wake_grace: Option<Duration>,
    /// The title to show if the message cannot be decrypted or fetched; the services can read it [default: New notification]
    #[arg(long, value_name = "TEXT", conflicts_with = "no_wake")]
    #[serde(alias = "wake_placeholder", alias = "wakePlaceholder")]
    wake_placeholder: Option<String>,
    /// A JSON object to merge into the requests to webpush, fcm, apns or webhook; once for each service
    ///
    /// For example: `fcm={"android": {"priority": "high"}}`. The service can read it.
    #[arg(long = "wake-override", value_name = "SERVICE=JSON", value_parser = key_value, conflicts_with = "no_wake")]
    #[serde(
        default,
        alias = "wake-override",
        alias = "wake_overrides",
        alias = "wakeOverrides",
        deserialize_with = "platform::read_overrides"
    )]
    wake_overrides: Vec<(String, String)>,
    /// Hand the terminals that lack the push this long after its release to the fallback webhook
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    #[serde(default, alias = "fallback_after", alias = "fallbackAfter", deserialize_with = "read_duration")]
    fallback_after: Option<Duration>,
    /// What keeps a terminal from being handed over [default: delivered]
    #[arg(long, value_name = "RECEIPT", requires = "fallback_after")]
    #[serde(alias = "fallback_unless", alias = "fallbackUnless")]
    fallback_unless: Option<FallbackUnless>,
    /// Also hand over the native addresses whose push service has accepted the notification
    #[arg(long, requires = "fallback_after")]
    #[serde(default, alias = "fallback_native", alias = "fallbackNative")]
    fallback_native: bool,
    /// Withdraw or dismiss the push on a user's other devices once one of them sends this receipt
    #[arg(long, value_name = "RECEIPT")]
    enough: Option<Enough>,
    /// The MIME type of the payload (MQTT 5)
    #[arg(long, value_name = "TYPE")]
    #[serde(alias = "content_type", alias = "contentType")]
    content_type: Option<String>,
    /// The topic to which terminals publish their responses (MQTT 5)
    #[arg(long, value_name = "TOPIC")]
    #[serde(alias = "response_topic", alias = "responseTopic")]
    response_topic: Option<String>,
    /// A user property (MQTT 5); may be repeated
    #[arg(long = "user-property", value_name = "NAME=VALUE", value_parser = key_value)]
    #[serde(default, deserialize_with = "read_user_properties")]
    #[serde(alias = "user_properties", alias = "userProperties", alias = "user-property")]
    user_properties: Vec<(String, String)>,
    /// A label by which the push can be searched, counted and recalled; terminals do not see it; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE")]
    #[serde(default, alias = "label", deserialize_with = "read_labels")]
    labels: Vec<PushLabel>,
    /// Deliver the push ahead of the ordinary pushes that are queued for the same terminal
    #[arg(long)]
    #[serde(default)]
    urgent: bool,
    /// Replace unsent pushes with the same key that were released earlier
    #[arg(long, value_name = "KEY")]
    #[serde(default, alias = "collapse_key", alias = "collapseKey", deserialize_with = "read_string")]
    collapse_key: Option<String>,
    /// Schedule the push for this time: `2026-12-24T18:00:00+01:00` or `2026-12-24T18:00:00[Europe/Madrid]`
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Schedule the push for this time in each terminal's time zone: `2027-01-02T09:00`
    #[arg(long, value_name = "TIME", conflicts_with_all = ["at", "stages"])]
    #[serde(alias = "at_local", alias = "atLocal")]
    at_local: Option<String>,
    /// What to do in the zones where the time of --at-local has passed [default: send]
    #[arg(long, value_name = "RULE", requires = "at_local")]
    #[serde(alias = "if_past", alias = "ifPast")]
    if_past: Option<IfPast>,
    /// Release the push to this many terminals per second
    #[arg(long, value_name = "N", conflicts_with_all = ["over", "stages"])]
    #[serde(alias = "per_second", alias = "perSecond")]
    per_second: Option<u32>,
    /// Spread the release evenly over this duration
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "stages")]
    #[serde(default, deserialize_with = "read_duration")]
    over: Option<Duration>,
    /// Release the push in stages, such as 5%/10m/90%,25%/1h/95%,100%
    ///
    /// Each stage has a share of the audience, a wait, and the acknowledgement rate needed to continue. The rate counts only
    /// reachable terminals, unless --count-offline is given.
    #[arg(long, value_name = "STAGES", value_delimiter = ',', value_parser = parse_stage)]
    #[serde(default, deserialize_with = "read_stages")]
    stages: Vec<admin::Stage>,
    /// Recall the push if a stage misses its rate, instead of holding it until `resume` or `cancel`
    #[arg(long, requires = "stages")]
    #[serde(default)]
    halt: bool,
    /// Count offline terminals too in the acknowledgement rate of a stage
    #[arg(long, requires = "stages")]
    #[serde(default, alias = "count_offline", alias = "countOffline")]
    count_offline: bool,
    /// Evaluate the audience when a scheduled, paced or staged push goes out, instead of now
    #[arg(long)]
    #[serde(default, alias = "late_audience", alias = "lateAudience")]
    late_audience: bool,
    /// If the user in --to alias:NAME has no terminal, wait for their next one until the push expires
    #[arg(long)]
    #[serde(default, alias = "wait_for_device", alias = "waitForDevice")]
    wait_for_device: bool,
    /// Refuse the push if a listed terminal is not registered; overrides the app's --unknown-ids
    #[arg(long)]
    #[serde(default, alias = "refuse_unknown", alias = "refuseUnknown")]
    pub refuse_unknown: bool,
    /// Skip and report the listed terminals that are not registered; overrides the app's --unknown-ids
    #[arg(long, conflicts_with = "refuse_unknown")]
    #[serde(default, alias = "skip_unknown", alias = "skipUnknown")]
    pub skip_unknown: bool,
    /// The kind of message, such as marketing; the push is dropped for those who have opted out of it
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub category: Option<String>,
    /// Also push to terminals on the opt-out list
    #[arg(long)]
    #[serde(default, alias = "ignore_opt_out", alias = "ignoreOptOut")]
    ignore_opt_out: bool,
    /// Makes retries safe: the same key and content return the first result [default: a random key]
    #[arg(long, value_name = "KEY")]
    #[serde(alias = "idempotency_key", alias = "idempotencyKey")]
    idempotency_key: Option<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum WakeForm {
    /// The message, encrypted for the terminal
    Sealed,
    /// Only the push's id; the terminal fetches the message from its inbox
    Signal,
    /// The message, which FCM and APNs can read
    Plain,
    /// Like `sealed`, but Safari shows a notification with a link by itself, and does not report that it was opened
    Declarative,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum FallbackUnless {
    /// The terminal has the push
    Delivered,
    /// The application has reported the push as displayed
    Displayed,
    /// The application has reported the push as opened
    Opened,
}

#[derive(Clone, Copy, Debug, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Enough {
    /// One device has the push
    #[serde(alias = "ENOUGH_DELIVERED")]
    Delivered,
    /// One device has reported the push as opened
    #[serde(alias = "ENOUGH_OPENED")]
    Opened,
}

#[derive(Clone, Copy, Debug, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum IfPast {
    /// Send now, if any of the time to live is left
    Send,
    /// Send nothing, and count the terminals as expired
    Skip,
    /// Send when that time of day next comes
    NextDay,
}

impl PushOptions {
    /// Returns the clap ids of all options.
    pub(super) fn ids() -> Vec<Id> {
        Self::augment_args(Command::new("push")).get_arguments().map(|arg| arg.get_id().clone()).collect()
    }

    /// Builds the request, reading the payload's file if there is one.
    pub(super) fn into_request(self, app: &str) -> Result<admin::PushRequest, Failure> {
        if self.topic.is_none() && self.title.is_none() {
            return Err(Failure::Usage("missing field `topic`: give a topic, or a title".to_owned()));
        }
        let priority = if self.urgent { admin::Priority::Urgent } else { admin::Priority::Normal };
        let user_property = |(name, value)| admin::UserProperty { name, value };
        Ok(admin::PushRequest {
            app: app.to_owned(),
            payload: self.payload()?,
            release: self.release().map_err(Failure::Usage)?,
            notification: self.notification().map_err(Failure::Usage)?.map(Box::new),
            wake: self.wake().map_err(Failure::Usage)?.map(Box::new),
            no_wake: self.no_wake,
            fallback: self.fallback().map_err(Failure::Usage)?.map(Box::new),
            audience: self.to.clone(),
            topic: self.topic.unwrap_or_default(),
            qos: self.qos,
            // Send the TTL of a now-or-never push although it is implied: a node of 0.1.0 would keep the push for a day.
            ttl_ms: self.ttl.map_or(0, |ttl| millis(if ttl.is_zero() { PUSH_TTL_NOW } else { ttl })),
            now_or_never: self.ttl == Some(Duration::ZERO),
            properties: Some(admin::Properties {
                content_type: self.content_type,
                response_topic: self.response_topic,
                user_properties: self.user_properties.into_iter().map(user_property).collect(),
                ..Default::default()
            }),
            labels: label_map(self.labels).map_err(Failure::Usage)?,
            enough: i32::from(match self.enough {
                None => admin::Enough::Unspecified,
                Some(Enough::Delivered) => admin::Enough::Delivered,
                Some(Enough::Opened) => admin::Enough::Opened,
            }),
            priority: priority.into(),
            collapse_key: self.collapse_key.unwrap_or_default(),
            late_audience: self.late_audience,
            wait_for_device: self.wait_for_device,
            refuse_unknown: self.refuse_unknown,
            skip_unknown: self.skip_unknown,
            category: self.category.unwrap_or_default(),
            ignore_opt_out: self.ignore_opt_out,
            idempotency_key: self.idempotency_key.unwrap_or_else(random_key),
            text: String::new(),
            texts: self.texts.unwrap_or_default().0,
            variants: self.variants.unwrap_or_default().0.into_iter().map(Into::into).collect(),
            template: self.template,
            published: false,
        })
    }

    fn payload(&self) -> Result<Vec<u8>, Failure> {
        match (&self.payload, &self.payload_file) {
            (Some(text), _) => Ok(text.clone().into_bytes()),
            (None, Some(path)) if path.as_os_str() == "-" => {
                let mut bytes = Vec::new();
                // Read one byte more than is allowed, so that the server reports the payload as too large.
                std::io::stdin().lock().take(PAYLOAD_LEN_MAX as u64 + 1).read_to_end(&mut bytes)?;
                Ok(bytes)
            }
            (None, Some(path)) => Ok(files::read(path)?),
            (None, None) => Ok(Vec::new()),
        }
    }

    fn notification(&self) -> Result<Option<admin::Notification>, String> {
        let text = |given: &Option<String>| given.clone().unwrap_or_default();
        let notification = admin::Notification {
            title: text(&self.title),
            body: text(&self.body),
            link: text(&self.link),
            image: text(&self.image),
            data: self.data.iter().cloned().collect(),
            badge: self.badge,
            sound: text(&self.sound),
            channel: text(&self.channel),
            thread: text(&self.thread),
            interruption: self.interruption.map_or(0, i32::from),
            actions: self.actions.iter().cloned().map(Into::into).collect(),
        };
        if notification.data.len() < self.data.len() {
            return Err("a key of data is given twice: give one value for each key".to_owned());
        }
        if self.title.is_none() && notification != admin::Notification::default() {
            return Err("body, link, image, data and the other parts of a notification need title".to_owned());
        }
        Ok(self.title.is_some().then_some(notification))
    }

    fn wake(&self) -> Result<Option<admin::WakeOptions>, String> {
        let wakes = self.wake
            || self.wake_form.is_some()
            || self.wake_grace.is_some()
            || self.wake_placeholder.is_some()
            || !self.wake_overrides.is_empty();
        let overrides = platform::overrides(&self.wake_overrides)?;
        let form = match self.wake_form {
            None | Some(WakeForm::Sealed) => admin::WakeForm::Sealed,
            Some(WakeForm::Signal) => admin::WakeForm::Signal,
            Some(WakeForm::Plain) => admin::WakeForm::Plain,
            Some(WakeForm::Declarative) => admin::WakeForm::Declarative,
        };
        Ok(wakes.then(|| admin::WakeOptions {
            form: form.into(),
            grace_ms: self.wake_grace.map(millis),
            placeholder: self.wake_placeholder.clone().unwrap_or_default(),
            overrides,
        }))
    }

    fn fallback(&self) -> Result<Option<admin::FallbackOptions>, String> {
        if self.fallback_after.is_none() && self.fallback_unless.is_some() {
            return Err("fallback-unless needs fallback-after".to_owned());
        }
        if self.fallback_after.is_none() && self.fallback_native {
            return Err("fallback-native needs fallback-after".to_owned());
        }
        Ok(self.fallback_after.map(|after| admin::FallbackOptions {
            after_ms: millis(after),
            unless_opened: self.fallback_unless == Some(FallbackUnless::Opened),
            unless_displayed: self.fallback_unless == Some(FallbackUnless::Displayed),
            include_native: self.fallback_native,
        }))
    }

    /// Returns the schedule and pace, or `None` for an immediate release. Only a batch line can fail these checks, because
    /// clap has made them for flags.
    fn release(&self) -> Result<Option<admin::Release>, String> {
        let pace = match (self.per_second, self.over, self.stages.as_slice()) {
            (None, None, []) => None,
            (Some(per_second), None, []) => Some(Pace::PerSecond(per_second)),
            (None, Some(over), []) => Some(Pace::OverMs(millis(over))),
            (None, None, stages) => Some(Pace::Stages(admin::Stages {
                stages: stages.to_vec(),
                on_low: if self.halt { admin::OnLow::Halt } else { admin::OnLow::Hold }.into(),
                count_offline: self.count_offline,
            })),
            _ => return Err("per-second, over and stages exclude each other: give only one".to_owned()),
        };
        if self.halt && self.stages.is_empty() {
            return Err("halt needs stages".to_owned());
        }
        if self.count_offline && self.stages.is_empty() {
            return Err("count-offline needs stages".to_owned());
        }
        // An unset shell variable must not send a campaign at once.
        if self.at_local.as_deref() == Some("") {
            return Err("at-local is empty: give a time such as 2027-01-02T09:00".to_owned());
        }
        let if_past = match self.if_past {
            None | Some(IfPast::Send) => admin::IfPast::Send,
            Some(IfPast::Skip) => admin::IfPast::Skip,
            Some(IfPast::NextDay) => admin::IfPast::NextDay,
        };
        let [at, at_local] = [&self.at, &self.at_local].map(|time| time.clone().unwrap_or_default());
        let release = admin::Release { at, at_local, if_past: if_past.into(), pace };
        Ok((release != admin::Release::default()).then_some(release))
    }
}

pub(super) fn random_key() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn qos_default() -> u32 {
    QOS_DEFAULT
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn label_map(given: Vec<PushLabel>) -> Result<BTreeMap<String, String>, String> {
    let mut labels = BTreeMap::new();
    for PushLabel { key, value } in given {
        if labels.insert(key.clone(), value).is_some() {
            return Err(format!("the label {key:?} is given twice: a push has one value for each key"));
        }
    }
    Ok(labels)
}

/// Parses one stage of `5%/10m/90%,25%/1h/95%,100%`: its share, its wait and the acknowledgement rate that it needs.
fn parse_stage(text: &str) -> Result<admin::Stage, String> {
    let mut parts = text.split('/');
    let upto = parse_share(parts.next().unwrap_or_default())?;
    let wait_ms = match parts.next() {
        Some(wait) => u64::try_from(parse_duration(wait)?.as_millis()).unwrap_or(u64::MAX),
        None => 0,
    };
    let delivered_min = parts.next().map_or(Ok(0), parse_share)?;
    match parts.next() {
        Some(_) => Err("a stage must be SHARE[/WAIT[/RATE]], such as 5%/10m/90%".to_owned()),
        None => Ok(admin::Stage { upto, wait_ms, delivered_min }),
    }
}

/// Parses `12.5%` into hundredths of a percent.
fn parse_share(text: &str) -> Result<u32, String> {
    let wrong = || format!("{text:?} is not a percentage: expected a value like 5% or 12.25%");
    let number = text.strip_suffix('%').ok_or_else(wrong)?;
    let (whole, rest) = number.split_once('.').unwrap_or((number, ""));
    let hundredths = |rest: &str| format!("{rest:0<2}").parse::<u32>();
    match (whole.parse::<u32>(), rest.len() <= 2, hundredths(rest)) {
        (Ok(whole), true, Ok(rest)) if whole <= 100 => Ok(whole * 100 + rest),
        _ => Err(wrong()),
    }
}

// The functions below read the value of a batch line with the parser of the flag.

/// Reads a string that must not be null.
fn read_string<'de, D: Deserializer<'de>>(json: D) -> Result<Option<String>, D::Error> {
    String::deserialize(json).map(Some)
}

/// Reads null, or a string that `parse` accepts.
fn read_optional<'de, D: Deserializer<'de>, T, E: Display>(
    json: D,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<Option<T>, D::Error> {
    Option::<String>::deserialize(json)?.as_deref().map(parse).transpose().map_err(D::Error::custom)
}

/// Checks an expression. One that 0.2.0 understands is sent in the spelling that 0.2.0 sent, because a retry is
/// recognised by a digest of its text. Any other is sent as written.
fn parse_audience(text: &str) -> Result<admin::Audience, audience::ParseError> {
    let parsed = audience::parse(text)?;
    let standard = audience::Text(&parsed).to_string();
    let has_value_list = text.matches(',').count() != standard.matches(',').count();
    let is_newer = parsed.since() > Level::V0_2 || audience::names_user(text);
    let text = if has_value_list || is_newer { text.to_owned() } else { standard };
    Ok(admin::Audience { of: Some(admin::audience::Of::Expression(text)) })
}

fn read_audience<'de, D: Deserializer<'de>>(json: D) -> Result<Option<admin::Audience>, D::Error> {
    parse_audience(&String::deserialize(json)?).map(Some).map_err(D::Error::custom)
}

fn read_duration<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Duration>, D::Error> {
    read_optional(json, parse_duration)
}

fn read_stages<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<admin::Stage>, D::Error> {
    let parse = |text: &str| text.split(',').map(parse_stage).collect::<Result<Vec<_>, _>>();
    Ok(read_optional(json, parse)?.unwrap_or_default())
}

fn read_user_properties<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<(String, String)>, D::Error> {
    let parse =
        |text: &String| key_value(text).map_err(|_| D::Error::custom(format!("{text:?} is not NAME=VALUE")));
    Vec::<String>::deserialize(json)?.iter().map(parse).collect()
}

/// Reads an object of strings, like the HTTP API.
fn read_data<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<(String, String)>, D::Error> {
    BTreeMap::<String, String>::deserialize(json).map(Vec::from_iter)
}

/// Reads labels as an object, like the HTTP API, or as one or more `KEY=VALUE`, like `--label`.
fn read_labels<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<PushLabel>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "an object whose values are in quotes, or a list of KEY=VALUE")]
    enum Labels {
        None,
        One(String),
        List(Vec<String>),
        Map(BTreeMap<String, String>),
    }

    let texts = match Labels::deserialize(json)? {
        Labels::None => Vec::new(),
        Labels::One(text) => vec![text],
        Labels::List(texts) => texts,
        Labels::Map(map) => {
            return Ok(map.into_iter().map(|(key, value)| PushLabel { key, value }).collect());
        }
    };
    texts.iter().map(|text| text.parse().map_err(D::Error::custom)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audience_is_sent_as_written_unless_an_older_version_respelt_it() {
        for (written, sent) in
            [("tag:a=1,2", "tag:a=1,2"), ("zone:utc", "zone:utc"), ("(alias:a,b)", "alias:a,b")]
        {
            let expected = admin::audience::Of::Expression(sent.to_owned());
            assert_eq!(parse_audience(written).expect("valid").of, Some(expected));
        }
    }

    #[test]
    fn stages_are_read() {
        let read = |text| parse_stage(text).map(|s| (s.upto, s.wait_ms, s.delivered_min));
        assert_eq!(read("5%/10m/90%"), Ok((500, 600_000, 9_000)));
        assert_eq!(read("12.5%/1s"), Ok((1_250, 1_000, 0)));
        assert_eq!(read("100%"), Ok((10_000, 0, 0)));
        for wrong in ["5", "5%/x", "5%/1m/90", "5%/1m/90%/1", "101%", "1.234%", "-1%", ""] {
            assert!(parse_stage(wrong).is_err(), "{wrong}");
        }
    }
}
