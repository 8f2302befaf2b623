//! Validates the wake options of a push, and refuses pushes that cannot wake.

use std::sync::Arc;

use cluster_grpc::admin;
use cluster_proto::{
    Message, PushId, Qos,
    command::{AcceptOption, AcceptPush, Translation},
    wake::{Form, Overrides, Service, WakeOptions},
};
use tonic::Status;
use wake::{Envelope, notification::Notification};

use crate::{
    reason::Reason,
    services::{
        Services,
        validate::{too_much, wrong},
    },
};

const GRACE_DEFAULT_MS: u64 = 5_000;
pub(crate) const GRACE_MAX_MS: u64 = 3_600_000;
const PLACEHOLDER_DEFAULT: &str = "New notification";
pub(crate) const PLACEHOLDER_LEN_MAX: usize = 128;

pub(super) fn read(asked: &admin::WakeOptions, request: &admin::PushRequest) -> Result<WakeOptions, Status> {
    if request.no_wake {
        return Err(wrong(
            Reason::FieldsConflict,
            "no_wake",
            "wake and no_wake are both set: leave out one of them",
        ));
    }
    if request.now_or_never {
        let why = "a now-or-never push (now_or_never, --ttl 0s) is dropped for offline terminals: give it a time to live";
        return Err(wrong(Reason::FieldsConflict, "wake", why));
    }
    let form = match admin::WakeForm::try_from(asked.form) {
        Ok(admin::WakeForm::Sealed) => Form::Sealed,
        Ok(admin::WakeForm::Signal) => Form::Signal,
        Ok(admin::WakeForm::Plain) => Form::Plain,
        Ok(admin::WakeForm::Declarative) => Form::Declarative,
        Err(_) => {
            return Err(wrong(
                Reason::FieldInvalid,
                "wake.form",
                "must be SEALED, SIGNAL, PLAIN or DECLARATIVE",
            ));
        }
    };
    // A wake is useless once the push has expired or its terminal is handed over.
    let limits = [request.ttl_ms, request.fallback.as_ref().map_or(0, |fallback| fallback.after_ms)];
    let limit_ms = limits.into_iter().filter(|ms| *ms > 0).min().unwrap_or(u64::MAX);
    let grace_ms = asked.grace_ms.unwrap_or(GRACE_DEFAULT_MS.min(limit_ms / 2));
    if grace_ms >= limit_ms {
        let why =
            "must be shorter than ttl_ms and fallback.after_ms, or connected terminals are woken too late";
        return Err(wrong(Reason::FieldsConflict, "wake.grace_ms", why));
    }
    if grace_ms > GRACE_MAX_MS {
        return Err(wrong(Reason::FieldInvalid, "wake.grace_ms", "must be at most one hour"));
    }
    if asked.placeholder.len() > PLACEHOLDER_LEN_MAX {
        return Err(too_much("wake.placeholder", asked.placeholder.len(), PLACEHOLDER_LEN_MAX, "bytes"));
    }
    let placeholder =
        if asked.placeholder.trim().is_empty() { PLACEHOLDER_DEFAULT } else { &asked.placeholder };
    Ok(WakeOptions { form, grace_ms, placeholder: placeholder.to_owned() })
}

/// Returns `None` if the request has no override.
pub(super) fn read_overrides(asked: &admin::WakeOptions) -> Result<Option<Overrides>, Status> {
    let Some(admin::WakeOverrides { webpush, fcm, apns, webhook }) = &asked.overrides else {
        return Ok(None);
    };
    let given =
        Service::ALL.into_iter().zip([webpush, fcm, apns, webhook]).filter(|(_, text)| !text.is_empty());
    let check = |(service, text): (Service, &String)| match wake::overrides::check(service, text) {
        Ok(compact) => Ok((service, compact)),
        Err(why) => Err(wrong(Reason::FieldInvalid, &format!("wake.overrides.{}", service.name()), why)),
    };
    Ok(Some(Overrides(given.map(check).collect::<Result<_, _>>()?)).filter(|all| !all.0.is_empty()))
}

pub(super) fn overrides_to_proto(overrides: &Overrides) -> Option<admin::WakeOverrides> {
    let [webpush, fcm, apns, webhook] =
        Service::ALL.map(|service| overrides.of(service).unwrap_or_default().to_owned());
    (!overrides.0.is_empty()).then_some(admin::WakeOverrides { webpush, fcm, apns, webhook })
}

fn overrides(options: &[AcceptOption]) -> &Overrides {
    static NONE: Overrides = Overrides(Vec::new());
    let given = options
        .iter()
        .find_map(|it| if let AcceptOption::WakeOverrides(given) = it { Some(given) } else { None });
    given.unwrap_or(&NONE)
}

/// Says why native addresses cannot show a push that wakes, if that is so.
pub(super) fn native_warning(push: &AcceptPush, wake: &WakeOptions) -> Option<&'static str> {
    match Notification::of(&push.message) {
        None => Some("native addresses get only notifications, and are unwakeable for this push: give it a title"),
        Some(_) if wake.form == Form::Signal => {
            Some("native addresses cannot fetch a message, and are unwakeable for a signal: choose another wake form")
        }
        Some(shown) => wake::reserved_key(shown.data.keys().map(String::as_str)).map(|_| {
            "a key of data is reserved (from, message_type, collapse_key, aps, carillon, google.*, gcm.*), so native \
             addresses other than OneSignal's may not get this notification: rename the key"
        }),
    }
}

/// Warns of a notification that only connected terminals can get, in an app with native addresses.
pub(super) fn unwakeable_warning(push: &AcceptPush, options: &[AcceptOption]) -> Option<&'static str> {
    (push.message.qos == Qos::AtMostOnce || options.contains(&AcceptOption::NowOrNever)).then_some(
        "with QoS 0 or now_or_never (--ttl 0s), this notification cannot wake, so it reaches no native address: give it a \
         short time to live instead",
    )
}

/// What a notification does whose request neither asks for a wake nor declines it.
pub(super) enum Undecided {
    /// It wakes with these options, if it can.
    Wakes(WakeOptions),
    /// It wakes nobody, and gets a warning if it could.
    Warns,
}

impl Undecided {
    /// Returns `None` if the request has decided, or cannot wake. `wakes_by_default` is the setting of an app with a push
    /// service.
    pub(super) fn of(
        request: &admin::PushRequest,
        wakes_by_default: Option<bool>,
    ) -> Result<Option<Self>, Status> {
        let is_open = request.wake.is_none() && !request.no_wake;
        match wakes_by_default.filter(|_| is_open && request.notification.is_some() && !request.now_or_never)
        {
            Some(true) => Ok(Some(Self::Wakes(read(&admin::WakeOptions::default(), request)?))),
            Some(false) => Ok(Some(Self::Warns)),
            None => Ok(None),
        }
    }

    /// Adds the wake to the options of a push that can have one, and returns a warning for its sender.
    pub(super) fn decide(self, push: &AcceptPush, options: &mut Vec<AcceptOption>) -> Option<&'static str> {
        if push.message.qos == Qos::AtMostOnce || push.audience.mentions_topic() {
            return None;
        }
        let Self::Wakes(mut wake) = self else {
            return Some(
                "this notification wakes no locked phone or closed browser: set wake (--wake), make that the default \
                 with `carillon app update --default-wake on`, or set no_wake (--no-wake)",
            );
        };
        let texts = AcceptOption::texts(options);
        let translations =
            texts.map(|text| Message { payload: text.payload.clone(), ..push.message.clone() });
        let is_too_large = [push.message.clone()]
            .into_iter()
            .chain(translations)
            .any(|message| check_size("wake", push, message, &wake, options).is_err());
        if is_too_large {
            wake.form = Form::Signal;
        }
        options.push(AcceptOption::Wake(wake));
        is_too_large.then_some(
            "this notification is too large for a wake, so it is sent as a signal, which native addresses cannot \
             show: keep it below about 2 KB",
        )
    }
}

impl Services {
    pub(super) async fn check_wake(
        &self,
        push: &AcceptPush,
        wake: &WakeOptions,
        options: &[AcceptOption],
    ) -> Result<(), Status> {
        check_message(push, wake, options)?;
        let app = push.message.app;
        let has_service = || self.tables.has_wake_service(app);
        if has_service() {
            return Ok(());
        }
        self.linearize().await?;
        // A retry gets its first response even if the service has been removed since.
        if has_service()
            || push.idempotency.as_ref().is_some_and(|call| self.tables.knows_key(app, &call.key))
        {
            return Ok(());
        }
        let why = "the app has no push service: set one with `carillon wake set`, or push without waking";
        Err(wrong(Reason::WakeServiceNotFound, "wake", why))
    }
}

fn check_message(push: &AcceptPush, wake: &WakeOptions, options: &[AcceptOption]) -> Result<(), Status> {
    if push.message.qos == Qos::AtMostOnce {
        let why = "a push with QoS 0 is dropped for offline terminals: set qos to 1 or 2";
        return Err(wrong(Reason::FieldsConflict, "wake", why));
    }
    // Edges apply the ACL rules to subscribers, and a wake would bypass them.
    if push.audience.mentions_topic() {
        let why = "the subscribers of a topic cannot be woken: select terminals by id, alias or tag";
        return Err(wrong(Reason::FieldsConflict, "wake", why));
    }
    check_size("wake", push, push.message.clone(), wake, options)
}

/// Checks that every translation fits into a wake, if the push wakes.
pub(super) fn check_texts(
    push: &AcceptPush,
    texts: &[Translation],
    options: &[AcceptOption],
) -> Result<(), Status> {
    let wake = options
        .iter()
        .find_map(|option| if let AcceptOption::Wake(wake) = option { Some(wake) } else { None });
    let Some(wake) = wake else { return Ok(()) };
    texts.iter().try_for_each(|Translation { language, payload }| {
        let message = Message { payload: payload.clone(), ..push.message.clone() };
        let field = if language.is_empty() { "variants".to_owned() } else { format!("texts.{language}") };
        check_size(&field, push, message, wake, options)
    })
}

fn check_size(
    field: &str,
    push: &AcceptPush,
    message: Message,
    wake: &WakeOptions,
    options: &[AcceptOption],
) -> Result<(), Status> {
    // `check_size` assumes the longest ids and times.
    let envelope = Envelope {
        id: PushId(0),
        wave: PushId(0),
        time_ms: 0,
        expires_at_ms: 0,
        urgent: push.options.urgent,
        collapse_key: push.options.collapse_key.clone(),
        message: Arc::new(message),
    };
    envelope
        .check_size(wake, overrides(options))
        .map_err(|invalid| wrong(Reason::WakeTooLarge, field, invalid.why))
}
