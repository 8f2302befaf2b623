//! A back-end, together with the API that would turn its calls into commands and questions to the leader. It retries
//! each call until there is a result, as the manual tells users to.

use bytes::Bytes;
use cluster_proto::{
    AppId, Audience, Level, Message, MessageProperties, PushId, TerminalNo, TerminalSet,
    command::{
        AcceptOption, AcceptPush, AudienceChange, EventChange, IdempotencyKey, NewTerminal, OnLow, Pace,
        PushOptions, QuotaChange, ReleasePlan, Stage, TerminalChange, Webhook,
    },
    credential::SigningKey,
    event::Choice,
    fallback::FallbackChange,
    link::UnbindReason,
    login::{LoginChange, Secret},
    sending::RulesChange,
    sign_in::SignInChange,
    user::UserChange,
    wake::{NOTIFICATION_TYPE, Service, ServiceRow, WakeChange, WakeOptions},
};
use control::machine::{ProposalResult, Question};
use fabric_core::mqtt::rules;
use raft_store::{ClusterSettings, CommandBody, ProposeError};
use tables::{Applied, Refusal, Tables};
use tokio::sync::oneshot;

use crate::{
    context::Context,
    control::Control,
    coverage::Branch,
    event::Event,
    imports,
    links::Links,
    message::{self, INBOX, Key, SAVED, SECRET, TAG, alias},
    plan::{
        operation::{BackEndOp, Manner, Push, Target, Waking},
        profile::Profile,
    },
    scheduler::{MS, Micros, SECOND},
    variants,
};

const APP: AppId = AppId::DEFAULT;
/// The time to live of a push that is not meant to expire.
const LASTING_MS: u64 = 3_600_000;
/// By then a staged push is usually held after its first stage.
const RESUME_AFTER: Micros = 1_500_000;
const RETRY_AFTER: Micros = 700 * MS;
/// Shorter than the retention of pushes, within which their idempotency keys are remembered.
const GIVE_UP_AFTER: Micros = 10 * SECOND;
/// An audience refers only to a push this young, which is not purged before the call gives up.
const REFERRED_TO_WITHIN: Micros = 5 * SECOND;

#[derive(Debug, Default)]
pub(crate) struct BackEnd {
    /// `None` once a call is over.
    calls: Vec<Option<Call>>,
    accepted: Vec<PushId>,
    /// The last of them, and when its call began.
    latest: Option<((PushId, Key), Micros)>,
}

#[derive(Debug)]
struct Call {
    request: Request,
    began_at: Micros,
    /// The leader's response to the last attempt, if that was a question.
    response: Option<oneshot::Receiver<ProposalResult>>,
}

#[derive(Debug)]
enum Request {
    Push(Key, Box<AcceptPush>, Vec<AcceptOption>),
    Recall(PushId),
    /// The first step of a logout.
    ClearAlias {
        terminal: usize,
        no: TerminalNo,
        everything: bool,
    },
    /// The second step: drops the pushes up to `last`.
    LogOut {
        terminal: usize,
        no: TerminalNo,
        everything: bool,
        last: PushId,
    },
    Delete {
        terminal: usize,
        no: TerminalNo,
    },
    Kick(usize),
    Command(Box<CommandBody>),
}

/// Returns the commands that bootstrap the cluster and register its terminals.
pub(crate) fn setup(profile: &Profile, key: SigningKey) -> Vec<CommandBody> {
    let registered = (0..profile.terminals.len()).filter(|index| profile.terminals[*index].is_registered);
    let change = QuotaChange { pushes_per_s: Some(profile.limits.pushes_per_s), ..QuotaChange::default() };
    let mut bodies =
        vec![CommandBody::InstallKey(key), CommandBody::SetQuotas { app: APP, change }, register(registered)];
    bodies.extend(
        Level::all()
            .filter(|level| (Level::V0_2..=profile.level).contains(level))
            .map(|it| raise(profile, it)),
    );
    if profile.has_events && profile.level >= Level::V0_2 {
        let choice = Choice { connections: true, filters: vec!["news/#".to_owned()] };
        bodies.push(CommandBody::Events(EventChange::Choose(APP, choice)));
    }
    if profile.level >= Level::V0_2 {
        let save = AudienceChange::Save { app: APP, name: SAVED.to_owned(), audience: Some(even()) };
        bodies.push(CommandBody::Audience(save));
    }
    bodies.extend(profile.waits_when_full.then_some(CommandBody::SetWhenFull { app: APP, waits: true }));
    if profile.has_phones {
        bodies.extend(message::SERVICES.map(set_account));
        bodies.extend(profile.has_imports.then(|| set_account(Service::Webhook)));
        let (url, secret) = ("https://sms.example/".to_owned(), Bytes::from_static(b"secret"));
        let webhook = Webhook { url, secret, expand: false, kinds: Vec::new() };
        bodies.push(CommandBody::Fallback(FallbackChange::SetWebhook(APP, webhook)));
    }
    if profile.has_user_fallbacks {
        let change = RulesChange { is_fallback_per_user: Some(true), ..RulesChange::default() };
        bodies.push(CommandBody::User(Box::new(UserChange::SetRules(APP, change))));
    }
    bodies
}

fn set_account(service: Service) -> CommandBody {
    let channels =
        (service == Service::Webhook).then(|| ("channels".to_owned(), format!("{}=50", message::CHANNEL)));
    let account = ServiceRow { service, details: Vec::from_iter(channels), credentials: Secret(Vec::new()) };
    CommandBody::Wake(WakeChange::SetService(APP, account))
}

fn even() -> Audience {
    Audience::Tag { key: TAG.to_owned(), value: "0".to_owned() }
}

fn register(terminals: impl Iterator<Item = usize>) -> CommandBody {
    let new = |index: usize| NewTerminal {
        id: message::id(index),
        tags: Some(vec![(TAG.to_owned(), (index % 2).to_string())]),
        alias: Some(alias(index)),
    };
    CommandBody::RegisterTerminals { app: APP, terminals: terminals.map(new).collect() }
}

fn raise(profile: &Profile, level: Level) -> CommandBody {
    let settings =
        ClusterSettings { owed_per_terminal_max: profile.limits.owed_per_terminal, ..Default::default() };
    CommandBody::Raise { level, settings }
}

impl BackEnd {
    pub(crate) fn is_idle(&self) -> bool {
        self.calls.iter().all(Option::is_none)
    }

    pub(crate) fn perform(&mut self, cx: &mut Context, number: usize, operation: BackEndOp) {
        let command = |body| Some(Request::Command(Box::new(body)));
        let request = match operation {
            BackEndOp::Push(push) => {
                return (0..push.count)
                    .for_each(|nth| self.push(cx, message::key(number, nth, push.is_urgent), &push));
            }
            BackEndOp::Recall { back } => {
                self.accepted.iter().rev().nth(back).map(|push| Request::Recall(*push))
            }
            BackEndOp::LogOut { terminal, everything } => {
                cx.oracle.number_of(terminal).map(|no| Request::ClearAlias { terminal, no, everything })
            }
            BackEndOp::Register { terminal } | BackEndOp::Delete { terminal }
                if cx.profile.terminals[terminal].is_durable =>
            {
                None
            }
            BackEndOp::Register { terminal } => command(register([terminal].into_iter())),
            BackEndOp::Delete { terminal } => {
                cx.oracle.number_of(terminal).map(|no| Request::Delete { terminal, no })
            }
            BackEndOp::Import { terminal } => {
                cx.oracle.number_of(terminal).and_then(|_| command(imports::command(terminal, number)))
            }
            BackEndOp::Kick { terminal } => Some(Request::Kick(terminal)),
            BackEndOp::Revoke { terminal } => cx.oracle.number_of(terminal).and_then(|_| {
                let issued_until = (cx.time.wall_ms() / 1_000).max(cx.oracle.revoked_until(terminal) + 1);
                command(CommandBody::Revoke { app: APP, terminal: Some(message::id(terminal)), issued_until })
            }),
            BackEndOp::Rules { deny } => {
                let texts = [
                    format!("{} subscribe {SECRET}", if deny { "deny" } else { "allow" }),
                    "allow all #".to_owned(),
                ];
                let rules = texts.iter().map(|text| rules::parse(text).expect("a valid rule")).collect();
                command(CommandBody::Login(LoginChange::SetRules(APP, rules)))
            }
            BackEndOp::Account { service, is_set: true } => command(set_account(service)),
            BackEndOp::Account { service, is_set: false } => {
                command(CommandBody::Wake(WakeChange::RemoveService(APP, service)))
            }
            BackEndOp::Join => command(crate::joins::command(number / 3, cx.time.wall_ms())),
            BackEndOp::Settings => command(crate::settings::command(number)),
            BackEndOp::RaiseLevel => command(raise(&cx.profile, Level::NEWEST)),
        };
        request.into_iter().for_each(|request| self.call(cx, request));
    }

    pub(crate) fn push(&mut self, cx: &mut Context, key: Key, push: &Push) {
        let (audience, topic) = match push.to {
            Target::Terminal(terminal) if cx.oracle.number_of(terminal).is_none() => return,
            Target::Terminal(terminal) => (Audience::Terminals(vec![message::id(terminal)]), INBOX),
            Target::Alias(terminal) => (Audience::Aliases(vec![alias(terminal)]), INBOX),
            Target::Tag => (even(), INBOX),
            Target::All => (Audience::All, INBOX),
            Target::Online => (Audience::Online, INBOX),
            Target::Topic(topic) => (Audience::Topic, topic),
        };
        let recent = self.latest.filter(|(_, at)| cx.now() < at + REFERRED_TO_WITHIN).map(|(push, _)| push);
        let audience = variants::audience(key, audience, recent, cx.profile.level);
        let (mut options, mut more) = options(key, push, cx.oracle.level, cx.time.wall_ms());
        if cx.profile.mixes_collapses && options.collapse_key.is_some() {
            options.release = plan_of_collapsing(key, cx.time.wall_ms());
        }
        more.extend(variants::option(key, cx.profile.level));
        cx.oracle.pushed(
            cx.time.now(),
            key,
            push,
            topic,
            options.release.as_ref().map(|plan| plan.not_before_ms),
        );
        // A native address can show nothing else.
        let is_notification = cx.profile.has_imports && !(key.0 / 10).is_multiple_of(11);
        let payload = if is_notification { message::notification } else { message::payload };
        let content_type = is_notification.then(|| NOTIFICATION_TYPE.to_owned());
        let message = Message {
            app: APP,
            kind: audience.kind(),
            topic: topic.to_owned(),
            qos: push.qos,
            payload: Bytes::from(payload(key, push.padding)),
            properties: MessageProperties { content_type, ..MessageProperties::default() },
            publisher: None,
            retain: false,
            tells_expiry: push.ttl_ms.is_some(),
        };
        let accept = AcceptPush {
            message,
            audience,
            online: None,
            ttl_ms: push.ttl_ms.unwrap_or(LASTING_MS),
            options,
            retained_ttl_ms: None,
            exchange: None,
            idempotency: Some(IdempotencyKey { key: key.0.to_string(), digest: key.0.into() }),
        };
        self.call(cx, Request::Push(key, Box::new(accept), more));
    }

    pub(crate) fn propose(&mut self, cx: &mut Context, body: CommandBody) {
        self.call(cx, Request::Command(Box::new(body)));
    }

    pub(crate) fn confirm(&mut self, cx: &mut Context, terminal: usize, push: PushId) {
        let Some(no) = cx.oracle.number_of(terminal) else { return };
        cx.reach(Branch::WakeConfirmed);
        cx.oracle.reporting(cx.time.now(), terminal, &[push]);
        self.propose(cx, CommandBody::Wake(WakeChange::Confirm(APP, vec![(push, no)])));
    }

    /// Registers the clients that are deleted or anonymous when the faults have stopped, so that no resume corrects their
    /// bindings.
    pub(crate) fn register_remaining(&mut self, cx: &mut Context) {
        let is_remaining =
            |index: &usize| !cx.profile.terminals[*index].is_durable && cx.oracle.number_of(*index).is_none();
        let remaining: Vec<_> = (0..cx.profile.terminals.len()).filter(is_remaining).collect();
        if cx.profile.changes_registry && !remaining.is_empty() && self.is_idle() {
            self.propose(cx, register(remaining.into_iter()));
        }
    }

    /// Holds and resumes each push whose stage reaches nobody, as the manual advises.
    pub(crate) fn skip_stuck_stages(&mut self, cx: &mut Context, control: &Control) {
        let Some((_, tables)) = control.leader(cx.now()) else { return };
        for push in cx.oracle.stuck_stages(tables) {
            self.call(cx, Request::Command(Box::new(CommandBody::HoldPush { app: APP, push })));
        }
    }

    fn call(&mut self, cx: &mut Context, request: Request) {
        self.call_after(cx, 0, request);
    }

    fn call_after(&mut self, cx: &mut Context, delay: Micros, request: Request) {
        self.calls.push(Some(Call { request, began_at: cx.now(), response: None }));
        cx.time.after(delay, Event::Call(self.calls.len() - 1));
    }

    /// Attempts a call, unless its last attempt has a result.
    pub(crate) fn attempt(&mut self, cx: &mut Context, control: &mut Control, links: &mut Links, id: usize) {
        let response = self.calls[id].as_mut().and_then(|call| call.response.take()?.try_recv().ok());
        response.into_iter().for_each(|answer| self.answered(cx, id, &answer));
        self.calls[id].take_if(|call| call.began_at + GIVE_UP_AFTER <= cx.now());
        let Some(call) = &mut self.calls[id] else { return };
        cx.time.after(RETRY_AFTER, Event::Call(id));
        let Some(tables) = control.leader(cx.now()).map(|(_, tables)| tables.clone()) else { return };
        let (reply, response) = oneshot::channel();
        call.response = Some(response);
        match &call.request {
            Request::Push(key, accept, options) => {
                let mut accept = (**accept).clone();
                if accept.audience.mentions_online() || options.contains(&AcceptOption::NowOrNever) {
                    let (reply, mut online) = oneshot::channel();
                    control.ask(cx, links, Question::Online(reply));
                    let Ok(Some(online)) = online.try_recv() else { return };
                    accept.online = Some(online);
                }
                let mut options = options.clone();
                // As in the API, because apply would read every push of the label.
                if accept.audience.mentions(&|part| matches!(part, Audience::Campaign(..)))
                    && tables.is_costly(APP, &accept.audience)
                    && let Ok(Some(resolved)) = tables.resolve_ahead(&accept, cx.time.wall_ms())
                {
                    options.push(AcceptOption::Resolved(Box::new(resolved)));
                }
                let body = CommandBody::accept_push(accept, options);
                match variants::is_batched(*key) {
                    true => control.propose_in_batch(cx, body, id),
                    false => control.propose(cx, body, id),
                }
            }
            Request::Recall(push) => control.ask(cx, links, Question::Cancel(APP, *push, None, reply)),
            Request::ClearAlias { no, .. } => {
                control.propose(
                    cx,
                    CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no: *no, only: None }),
                    id,
                );
            }
            Request::LogOut { no, everything, last, .. } => {
                let pushes =
                    tables.pending_for(*no, *everything).into_iter().filter(|push| push <= last).collect();
                control.ask(cx, links, Question::LogOut(*no, pushes, reply));
            }
            Request::Delete { no, .. } => {
                let body = CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(*no) };
                if tables.level() >= Level::V0_4 {
                    control.change_user(cx, links, *no, body, id);
                } else {
                    control.propose(cx, body, id);
                }
            }
            Request::Kick(terminal) => {
                control.ask(
                    cx,
                    links,
                    Question::Kick(APP, message::id(*terminal), UnbindReason::Kicked, oneshot::channel().0),
                );
                self.calls[id] = None;
            }
            Request::Command(body) => match terminal_changing_user(&tables, body) {
                Some(no) => control.change_user(cx, links, no, (**body).clone(), id),
                None => control.propose(cx, (**body).clone(), id),
            },
        }
    }

    pub(crate) fn answered(&mut self, cx: &mut Context, id: usize, answer: &ProposalResult) {
        let is_final = matches!(answer, Ok(_) | Err(ProposeError::Level(_)));
        let Some(Call { request, began_at, .. }) = self.calls[id].take_if(|_| is_final) else { return };
        match (request, answer) {
            (Request::Push(key, accept, _), Ok(Applied::Accepted { push, .. })) => {
                if let Some(
                    Pace::Stages { on_low: OnLow::Hold, .. }
                    | Pace::StagesOfReached { on_low: OnLow::Hold, .. },
                ) = accept.options.release.map(|plan| plan.pace)
                {
                    let resume = Box::new(CommandBody::ResumePush { app: APP, push: *push });
                    self.call_after(cx, RESUME_AFTER, Request::Command(resume));
                }
                cx.oracle.confirmed(key, Some(*push));
                self.accepted.push(*push);
                self.latest = Some(((*push, key), began_at));
            }
            // Like the API's caller, the back-end cannot tell whether an earlier attempt was accepted.
            (Request::Push(..), Ok(Applied::Refused(Refusal::BacklogFull(_))))
                if cx.profile.waits_when_full => {}
            (Request::Push(..), Ok(Applied::Refused(Refusal::UnknownTerminals(_))))
                if cx.profile.changes_registry => {}
            (Request::Push(key, ..), Ok(other)) => {
                cx.oracle.fail("API", format!("{key:?} was refused: {other:?}"))
            }
            // A plan may use features of level 7 at level 6, but only the raise concerns a higher level.
            (_, Err(ProposeError::Level(level))) if *level > Level::V0_2 => {
                cx.oracle.fail("API", format!("a call was refused because it needs level {level}"))
            }
            (Request::ClearAlias { terminal, no, everything }, Ok(Applied::LastPush(last))) => {
                self.call(cx, Request::LogOut { terminal, no, everything, last: *last });
            }
            (Request::Command(body), _) if let CommandBody::HoldPush { app, push } = *body => {
                self.call(cx, Request::Command(Box::new(CommandBody::ResumePush { app, push })));
            }
            // The next user signs in.
            (Request::LogOut { terminal, .. } | Request::Delete { terminal, .. }, _) => {
                self.call(cx, Request::Command(Box::new(register([terminal].into_iter()))))
            }
            _ => {}
        }
    }
}

fn options(key: Key, push: &Push, level: Level, now_ms: u64) -> (PushOptions, Vec<AcceptOption>) {
    let mut options = PushOptions { urgent: push.is_urgent, ..PushOptions::default() };
    let mut more = Vec::new();
    let plan = |not_before_ms, pace| Some(ReleasePlan { not_before_ms, pace });
    let variant = key.0 / 10 % 7;
    match push.manner {
        Manner::Plain => {}
        Manner::Collapse(key) => options.collapse_key = Some(key.to_string()),
        Manner::NowOrNever => more.push(AcceptOption::NowOrNever),
        Manner::Scheduled { after_ms, late_audience } => {
            options.release = plan(now_ms + after_ms, Pace::AtOnce);
            more.extend(late_audience.then_some(AcceptOption::LateAudience));
        }
        Manner::Paced { .. } if variant < 3 => options.release = plan(0, Pace::PerSecond(10)),
        Manner::Paced { over_ms } => options.release = plan(0, Pace::Over(over_ms)),
        Manner::Staged => {
            let stages = [5_000, 10_000].map(|upto| Stage { upto, wait_ms: 1_000, delivered_min: 10_000 });
            // A held push must expire, because the call that resumes it may fail.
            let on_low = if push.ttl_ms.is_some() && variant < 4 { OnLow::Hold } else { OnLow::Halt };
            let pace = match level >= Level::V0_2 && variant.is_multiple_of(2) {
                true => Pace::StagesOfReached { stages: stages.to_vec(), on_low },
                false => Pace::Stages { stages: stages.to_vec(), on_low },
            };
            options.release = plan(0, pace);
        }
    }
    if let Some(Waking { form, grace_ms }) = push.wake {
        more.push(AcceptOption::Wake(WakeOptions { form, grace_ms, placeholder: String::new() }));
    }
    more.extend(push.fallback.map(AcceptOption::Fallback));
    (options, more)
}

/// Returns a plan for some pushes with a collapse key, so that they are not released in the order of their calls.
fn plan_of_collapsing(key: Key, now_ms: u64) -> Option<ReleasePlan> {
    let (not_before_ms, pace) = match key.0 / 10 % 7 {
        0 => (now_ms + 300, Pace::AtOnce),
        1 | 2 => (now_ms + 3_000, Pace::AtOnce),
        3 => (0, Pace::Over(2_000)),
        _ => return None,
    };
    Some(ReleasePlan { not_before_ms, pace })
}

/// Returns the terminal whose user this command may change.
fn terminal_changing_user(tables: &Tables, body: &CommandBody) -> Option<TerminalNo> {
    match body {
        CommandBody::Terminal(TerminalChange::SignIn(SignInChange::In(it))) => {
            tables.terminal_no(APP, &it.terminal)
        }
        CommandBody::Terminal(TerminalChange::SignIn(SignInChange::Out(it))) => {
            tables.terminal_no(APP, &it.terminal)
        }
        CommandBody::RegisterTerminals { terminals, .. } if tables.level() >= Level::V0_4 => {
            terminals.iter().filter_map(|it| tables.terminal_no(APP, &it.id)).find(|no| !no.is_registered())
        }
        _ => None,
    }
}
