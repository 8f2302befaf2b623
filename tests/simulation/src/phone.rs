//! The code of a registered terminal that a wake starts. It registers an address, fetches its inbox and reports, one
//! request at a time, and knows nothing of the terminal's MQTT connection.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, PushId,
    link::{After, INBOX_IDS_MAX, InboxCall, InboxCaller, InboxRefusal, InboxReply, InboxRequest},
    login::Secret,
    wake::{Address, InboxAccess, InboxReport, Target, TerminalKey},
};

use crate::{
    context::Context,
    event::{Event, PhoneCall, PhoneEvent},
    message,
    plan::operation::PhoneOp,
    scheduler::{MS, Micros},
    trace::brief,
};

const RETRY_AFTER: Micros = 1_500 * MS;

#[derive(Debug, Default)]
pub(crate) struct Phone {
    terminal: usize,
    secret_hash: Option<[u8; 32]>,
    must_register: bool,
    /// Set while there is a page to fetch.
    fetch_after: Option<After>,
    shown: BTreeSet<PushId>,
    unreported: InboxReport,
    /// The number of the last request, and the request while it has no response.
    calls: u64,
    call: Option<InboxCall>,
    ignores_wakes_until: Micros,
}

impl Phone {
    pub(crate) fn new(terminal: usize) -> Self {
        Self { terminal, ..Self::default() }
    }

    pub(crate) fn unsettled(&self) -> Option<String> {
        self.call
            .as_ref()
            .map(|call| format!("{} waits for its inbox: {}", message::name(self.terminal), brief(call)))
    }

    pub(crate) fn perform(&mut self, cx: &mut Context, operation: PhoneOp) {
        match operation {
            PhoneOp::Register => self.must_register = true,
            PhoneOp::Fetch => self.fetch_after = Some(After::default()),
            PhoneOp::Open => self.unreported.opened.extend(self.shown.last()),
            PhoneOp::IgnoreWakes { for_ms } => self.ignores_wakes_until = cx.now() + for_ms * MS,
        }
        self.call_next(cx);
    }

    pub(crate) fn handle(&mut self, cx: &mut Context, event: PhoneEvent) {
        match event {
            PhoneEvent::Message(_) | PhoneEvent::Signal if cx.now() < self.ignores_wakes_until => {}
            // It does not fetch, because that would make up for lost wakes.
            PhoneEvent::Message(push) => self.show(push),
            PhoneEvent::Signal => self.fetch_after = Some(After::default()),
            PhoneEvent::Reply(number, reply) if number == self.calls => self.read(cx, reply),
            PhoneEvent::Timeout(number) if number == self.calls => self.call = None,
            PhoneEvent::Reply(..) | PhoneEvent::Timeout(_) => {}
        }
        self.call_next(cx);
    }

    fn show(&mut self, push: PushId) {
        if self.shown.insert(push) {
            self.unreported.delivered.push(push);
            self.unreported.displayed.extend(push.0.is_multiple_of(2).then_some(push));
        }
    }

    fn read(&mut self, cx: &mut Context, reply: InboxReply) {
        cx.note(|| format!("{} reads from its inbox: {}", message::name(self.terminal), brief(&reply)));
        match (self.call.take(), reply) {
            (_, InboxReply::Refused(InboxRefusal::Unauthorized)) if self.secret_hash.is_some() => {
                self.secret_hash = None
            }
            // It is repeated after the timeout.
            (call, InboxReply::Refused(_)) => self.call = call,
            (Some(InboxCall::SetAddress(_, secret_hash)), InboxReply::Done) => {
                (self.secret_hash, self.must_register) = (secret_hash, false);
            }
            (Some(InboxCall::Fetch { .. }), InboxReply::Page(page)) => {
                page.pushes.iter().for_each(|push| self.show(push.id));
                self.shown.retain(|push| !page.recalled.contains(push));
                self.fetch_after = page.next;
            }
            (Some(InboxCall::Report(report)), InboxReply::Reported { .. }) => {
                cx.oracle.report_confirmed(self.terminal, &report.delivered);
                self.unreported.delivered.drain(..report.delivered.len());
                self.unreported.displayed.drain(..report.displayed.len());
                self.unreported.opened.drain(..report.opened.len());
            }
            (call, reply) => {
                cx.oracle.fail("inbox", format!("{reply:?} is not a valid response to {call:?}"))
            }
        }
    }

    fn call_next(&mut self, cx: &mut Context) {
        let Some(request) = self.next_request(cx) else { return };
        let terminal = self.terminal;
        cx.note(|| format!("{} calls its inbox: {}", message::name(terminal), brief(&request.call)));
        if let InboxCall::Report(report) = &request.call {
            cx.oracle.reporting(cx.time.now(), terminal, &report.delivered);
        }
        (self.calls, self.call) = (self.calls + 1, Some(request.call.clone()));
        let call = PhoneCall { terminal, number: self.calls };
        cx.time.after(cx.network_delay(("inbox", terminal)), Event::Inbox(call, request));
        cx.time.after(RETRY_AFTER, Event::Phone(terminal, PhoneEvent::Timeout(self.calls)));
    }

    fn next_request(&self, cx: &Context) -> Option<InboxRequest> {
        let no = cx.oracle.number_of(self.terminal).filter(|_| self.call.is_none())?;
        let (caller, call) = match (self.secret_hash, self.next_call(), self.must_register) {
            (_, None, false) => return None,
            (Some(secret_hash), Some(call), false) => {
                (InboxCaller::Secret(InboxAccess { no, secret_hash }), call)
            }
            _ => {
                let (terminal, issued_at) = (message::id(self.terminal), cx.time.wall_ms() / 1_000);
                let caller = InboxCaller::Credential {
                    app: AppId::DEFAULT,
                    terminal,
                    no,
                    issued_at,
                    kid: String::new(),
                };
                (caller, self.registration(cx))
            }
        };
        Some(InboxRequest { caller, origin: None, call })
    }

    fn next_call(&self) -> Option<InboxCall> {
        if self.unreported == InboxReport::default() {
            let shown = self.shown.iter().rev().take(INBOX_IDS_MAX).copied().collect();
            return Some(InboxCall::Fetch { after: self.fetch_after?, shown });
        }
        let InboxReport { delivered, displayed, opened } = &self.unreported;
        let [delivered, displayed, opened] =
            [delivered, displayed, opened].map(|ids| ids.iter().take(INBOX_IDS_MAX).copied().collect());
        Some(InboxCall::Report(InboxReport { delivered, displayed, opened }))
    }

    /// Each registration has a new address and a new secret.
    fn registration(&self, cx: &Context) -> InboxCall {
        let token = format!("{}-{}", self.terminal, self.calls);
        let mut secret_hash = [0; 32];
        secret_hash[..token.len()].copy_from_slice(token.as_bytes());
        let key = Some(TerminalKey { p256dh: Vec::new(), auth: Secret(Vec::new()) });
        // Most use FCM, because a service pauses only when several of its addresses fail.
        let address = match cx.time.below(6, ("address", self.terminal)) {
            0 => Address { target: Target::WebPush(format!("https://push.example/{token}")), key },
            1 => Address { target: Target::Apns(token), key },
            3 | 4 if cx.profile.has_imports => {
                Address { target: Target::Webhook(format!("{}:{token}", message::CHANNEL)), key }
            }
            2 => Address { target: Target::FcmToken(token), key: None },
            _ => Address { target: Target::FcmToken(token), key },
        };
        InboxCall::SetAddress(address, Some(secret_hash))
    }
}
