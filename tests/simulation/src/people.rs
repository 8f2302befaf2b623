//! Builds the commands that the API would propose for the operations of a run with people.

use bytes::Bytes;
use cluster_proto::{
    AppId, AppReceipt, Audience, Message, MessageProperties, TerminalSet,
    audience::OptOut,
    command::{
        AcceptOption, AcceptPush, AudienceChange, IdempotencyKey, IfPast, LocalTime, PushOptions,
        TerminalChange, Translation, ZoneGroup, ZoneHash,
    },
    fallback::{FallbackOptions, Unless},
    link::{AppReceipts, PushName},
    profile::ProfileChange,
    sending::{Cap, RulesChange},
    sign_in::{SignIn, SignInChange, SignOut},
    user::{RecordChange, UserChange},
    variant::Variant,
    wake::{Form, WakeOptions},
};
use raft_store::CommandBody;

use crate::{
    context::Context,
    message::{self, Key, alias},
    plan::{
        operation::{PeopleOp, PersonalPush},
        people::{CAP, GUEST, LANGUAGES, TOPIC, ZONES},
    },
};

const APP: AppId = AppId::DEFAULT;
const CATEGORY: &str = "marketing";

pub(crate) fn command(cx: &Context, number: usize, operation: PeopleOp) -> Option<CommandBody> {
    let sign = |change| CommandBody::Terminal(TerminalChange::SignIn(change));
    Some(match operation {
        PeopleOp::SignIn { terminal, user } => sign(SignInChange::In(Box::new(SignIn {
            app: APP,
            terminal: message::id(terminal),
            user: alias(user),
            tags: Vec::new(),
            profile: ProfileChange::default(),
            requested_at_ms: None,
        }))),
        PeopleOp::SignOut { terminal } => {
            let terminal = message::id(terminal);
            sign(SignInChange::Out(SignOut { app: APP, terminal, user: None, requested_at_ms: None }))
        }
        PeopleOp::SetProfile { terminal, language, zone, quiet_hours } => {
            CommandBody::Terminal(TerminalChange::UpdateProfiles {
                app: APP,
                terminals: TerminalSet::one(cx.oracle.number_of(terminal)?),
                attributes: Box::default(),
                profile: ProfileChange {
                    language: Some(Some(LANGUAGES[language].0.to_owned())),
                    time_zone: Some(Some(ZONES[zone].0.to_owned())),
                    quiet_hours: Some(Some(quiet_hours)),
                },
            })
        }
        PeopleOp::OptOut { terminal, is_out } => {
            let (category, names) = (CATEGORY.to_owned(), vec![OptOut::Terminal(message::id(terminal))]);
            CommandBody::Audience(AudienceChange::SetCategoryOptOuts { app: APP, category, names, is_out })
        }
        // The number chooses these, so that the plans of earlier seeds stay as they are.
        PeopleOp::Open { .. } if number % 8 == 1 => {
            let caps = Some(vec![Cap { category: CATEGORY.to_owned(), period_s: 86_400, count: CAP }]);
            CommandBody::User(Box::new(UserChange::SetRules(
                APP,
                RulesChange { caps, ..RulesChange::default() },
            )))
        }
        PeopleOp::Open { .. } if cx.profile.has_user_fallbacks && number % 8 == 5 => {
            CommandBody::User(Box::new(UserChange::Erase(APP, GUEST.to_owned())))
        }
        PeopleOp::Open { terminal } if number % 4 == 2 => {
            let change =
                RecordChange { set: vec![("user".to_owned(), alias(terminal))], ..RecordChange::default() };
            CommandBody::User(Box::new(UserChange::SetRecord(APP, alias(terminal), change)))
        }
        PeopleOp::Open { terminal } => CommandBody::RecordAppReceipts(AppReceipts {
            app: APP,
            no: cx.oracle.number_of(terminal)?,
            what: AppReceipt::Opened,
            pushes: vec![PushName::Id(cx.oracle.newest_personal_push(terminal)?)],
        }),
        PeopleOp::Push(push) => {
            let key = message::key(number, 0, push.is_urgent);
            let mut options = options(key, &push, cx.time.wall_ms());
            if cx.profile.has_phones {
                let form = [Form::Sealed, Form::Signal][number % 2];
                options.push(AcceptOption::Wake(WakeOptions {
                    form,
                    grace_ms: 500,
                    placeholder: String::new(),
                }));
            }
            let mut accept = accept(key, &push);
            if cx.profile.has_user_fallbacks {
                options.push(AcceptOption::Fallback(FallbackOptions {
                    after_ms: 2_000,
                    unless: Unless::Delivered,
                }));
                if push.is_for_present_devices && number.is_multiple_of(2) {
                    accept.audience = Audience::Aliases(vec![GUEST.to_owned()]);
                }
            }
            if number % 4 == 3 && !push.has_texts {
                let variant = |name: &str| {
                    let text = Translation {
                        language: String::new(),
                        payload: payload(key, &format!("#{name}#{{{{user|}}}}")),
                    };
                    Variant { name: name.to_owned(), percent: 50, is_holdout: false, texts: vec![text] }
                };
                options
                    .extend([AcceptOption::Template, AcceptOption::Variants(["a", "b"].map(variant).into())]);
                accept.message.publisher = Message::TEMPLATE;
            }
            // The oracle does not follow the replacement of a push that waits.
            if cx.profile.mixes_collapses && !waits(&push) && !number.is_multiple_of(3) {
                accept.options.collapse_key = Some(TOPIC.to_owned());
            }
            CommandBody::accept_push(accept, options)
        }
    })
}

fn accept(key: Key, push: &PersonalPush) -> AcceptPush {
    let audience = push.user.map_or(Audience::All, |user| Audience::Aliases(vec![alias(user)]));
    AcceptPush {
        message: Message {
            app: APP,
            kind: audience.kind(),
            topic: TOPIC.to_owned(),
            qos: push.qos,
            payload: payload(key, ""),
            properties: MessageProperties::default(),
            publisher: None,
            retain: false,
            tells_expiry: true,
        },
        audience,
        online: None,
        // The oracle does not follow the expiry of a push that waits.
        ttl_ms: if waits(push) { 3_600_000 } else { push.ttl_ms },
        options: PushOptions { urgent: push.is_urgent, ..PushOptions::default() },
        retained_ttl_ms: None,
        exchange: None,
        idempotency: Some(IdempotencyKey { key: key.0.to_string(), digest: key.0.into() }),
    }
}

fn waits(push: &PersonalPush) -> bool {
    push.user.is_some() && push.zones_apart_ms.is_none() && !push.is_for_present_devices
}

fn options(key: Key, push: &PersonalPush, now_ms: u64) -> Vec<AcceptOption> {
    let texts = LANGUAGES.into_iter().filter(|(_, text)| !text.is_empty());
    let texts = texts.map(|(_, text)| Translation { language: text.to_owned(), payload: payload(key, text) });
    let options = [
        push.has_texts.then(|| AcceptOption::Texts(texts.collect())),
        push.has_category.then(|| AcceptOption::Category(CATEGORY.to_owned())),
        push.zones_apart_ms.map(|apart_ms| AcceptOption::AtLocal(local_time(now_ms, apart_ms))),
        push.enough.map(AcceptOption::Enough),
        waits(push).then_some(AcceptOption::WaitForDevice),
    ];
    options.into_iter().flatten().collect()
}

/// The zones are seconds apart instead of hours, which apply cannot tell.
fn local_time(now_ms: u64, apart_ms: u64) -> LocalTime {
    let groups = (1u64..).zip(ZONES).map(|(nth, (zone, _))| ZoneGroup {
        at_ms: now_ms + nth * apart_ms,
        is_skipped: false,
        zones: vec![ZoneHash::of(zone)],
    });
    LocalTime { text: "2027-01-16T09:00".to_owned(), if_past: IfPast::Send, groups: groups.collect() }
}

/// The name of the text follows the padding.
fn payload(key: Key, text: &str) -> Bytes {
    [message::payload(key, 1), text.as_bytes().to_vec()].concat().into()
}
