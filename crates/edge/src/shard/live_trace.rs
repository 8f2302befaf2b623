//! Emits a shard's events for live traces of a terminal or a push. This code runs only while a trace is open.

use std::borrow::Borrow;

use cluster_proto::{AppId, Outcome, TerminalId, link::UnbindReason};
use fabric_core::mqtt::{
    Action, AuthRefusal, CloseCause, Delivery, Grant, Malformed, MessageHandle as _, Packet, ProtocolVersion,
    Reason, packet::Connect,
};
use login::StepRefusal;
use net::live_trace::{About, Target};

use super::{Shard, Transport};
use crate::{codec::Outgoing, messages::Attribution};

/// The maximum number of characters of a topic, filter or error text in an event.
const TEXT_LEN_MAX: usize = 256;
/// The maximum number of one packet's filters in an event.
const FILTERS_MAX: usize = 8;

/// The identity that the last traced CONNECT claims. Its session has no identity until it is authenticated.
#[derive(Debug)]
pub(super) struct Claimed {
    serial: u64,
    app: AppId,
    terminal: TerminalId,
}

/// The details of a CONNECT for its trace event, which may have to wait until the login steps have determined the app.
#[derive(Debug)]
pub(super) struct HeldConnect {
    serial: u64,
    /// A description of the peer's address and the CONNECT's options.
    summary: String,
    /// The result of checking the password or Authentication Data as a credential of this cluster, as text.
    credential: String,
    /// The terminal that the client id, credential or certificate names.
    terminal: Option<TerminalId>,
    /// The traced app that the user name selects. If no login step applies, a missing user name counts as `default`.
    named_app: Option<AppId>,
}

/// Replaces the description of the credential in the `connect` event, if a login step has judged the client.
const BY_STEP: &str = "checked by a login step";

impl<T: Transport> Shard<T> {
    /// Traces a received packet, before its session handles it.
    #[cold]
    pub(super) fn trace_packet(&mut self, slot: u32, packet: &Packet) {
        if let Packet::Connect(connect) = packet {
            return self.trace_connect(slot, connect);
        }
        let Some(about) = self.about(slot) else { return };
        let tell = |kind, detail: &dyn Fn() -> String| self.shared.live_traces.tell(about, kind, detail);
        match packet {
            Packet::Publish(publish) => tell("publish", &|| {
                let topic = quoted(&publish.topic);
                let qos = publish.qos as u8;
                let len = publish.payload.len();
                let alias = publish.topic_alias.map(|alias| format!(", alias {alias}")).unwrap_or_default();
                let flags = flags(publish.packet_id, publish.dup, publish.retain);
                format!("{topic}{alias}, QoS {qos}, {len} bytes{flags}")
            }),
            Packet::Subscribe(subscribe) => tell("subscribe", &|| {
                join_first(
                    subscribe
                        .filters
                        .iter()
                        .map(|one| format!("{} QoS {}", quoted(&one.filter), one.qos as u8)),
                )
            }),
            Packet::Unsubscribe(unsubscribe) => {
                tell("unsubscribe", &|| join_first(unsubscribe.filters.iter().map(|filter| quoted(filter))));
            }
            Packet::PingReq => tell("ping", &String::new),
            Packet::Auth(_) => tell("auth", &|| "the terminal sent a new credential".to_owned()),
            Packet::Disconnect(disconnect) => tell("disconnect", &|| format!("{:?}", disconnect.reason)),
            // Acknowledgements are traced as the receipts of their pushes.
            _ => {}
        }
    }

    #[cold]
    pub(super) fn trace_malformed(&self, slot: u32, malformed: &Malformed) {
        if let Some(about) = self.about(slot) {
            self.shared.live_traces.tell(about, "malformed", || malformed.to_string());
        }
    }

    #[cold]
    pub(super) fn trace_actions(&mut self, slot: u32, actions: &[Action<Outgoing>]) {
        // The connection closes while its `connect` event still waits for the login steps. Only its user name
        // can tell the app now.
        if actions.iter().any(|action| matches!(action, Action::Close(_)))
            && let Some(held) = self.take_held(slot)
            && let (Some(app), Some(terminal)) = (held.named_app, held.terminal.clone())
        {
            self.show_held(&held, app, terminal, &held.credential);
        }
        let Some(about) = self.about(slot) else { return };
        let live_traces = &self.shared.live_traces;
        for action in actions {
            match action {
                Action::Send(packet) => self.trace_answer(about, packet),
                Action::Deliver(delivery) => {
                    let push = Some(delivery.id).filter(|id| id.0 != 0);
                    live_traces.tell(About { push, ..about }, "written", || written(delivery));
                }
                Action::Receipt { push, outcome, .. } => {
                    let (kind, detail) = match outcome {
                        Outcome::Delivered => ("acknowledged", ""),
                        Outcome::Dropped(reason) => ("dropped", reason.name()),
                        Outcome::NotWritten | Outcome::Returned(_) => {
                            ("not-written", "returned to the leader")
                        }
                        Outcome::Sent | Outcome::Unacknowledged => continue,
                    };
                    live_traces.tell(About { push: Some(*push), ..about }, kind, || detail.to_owned());
                }
                Action::Close(close) => {
                    let kind = if matches!(close.cause, CloseCause::Refused(_) | CloseCause::Denied(_)) {
                        "refused"
                    } else {
                        "closed"
                    };
                    live_traces.tell(about, kind, || why_closed(close.cause));
                }
                _ => {}
            }
        }
    }

    /// Traces the delivery of a message without status.
    #[cold]
    pub(super) fn trace_untracked(&self, slot: u32, delivery: &Delivery<&Outgoing>) {
        if let Some(about) = self.about(slot) {
            self.shared.live_traces.tell(about, "written", || written(delivery));
        }
    }

    /// Traces dropped messages without status. The session does not report why it dropped them.
    #[cold]
    pub(super) fn trace_dropped(&self, slot: u32, dropped: u64) {
        if let Some(about) = self.about(slot) {
            self.shared.live_traces.tell(about, "dropped", || {
                format!(
                    "{dropped} QoS 0 messages: the terminal reads too slowly, or the messages have expired, \
                     are too large for the terminal or are forbidden to it"
                )
            });
        }
    }

    fn trace_answer(&self, about: About<'_>, packet: &Packet) {
        let tell = |kind, detail: &dyn Fn() -> String| self.shared.live_traces.tell(about, kind, detail);
        match packet {
            Packet::ConnAck(ack) if ack.reason == Reason::SUCCESS => {
                tell("bound", &|| {
                    if ack.session_present { "session present" } else { "new session" }.to_owned()
                });
            }
            Packet::SubAck(ack) => {
                tell("subscribed", &|| join_first(ack.codes.iter().map(|code| granted(*code))))
            }
            Packet::UnsubAck(ack) => {
                tell("unsubscribed", &|| join_first(ack.codes.iter().map(Reason::to_string)))
            }
            Packet::PubAck(ack) | Packet::PubRec(ack) => {
                tell("published", &|| format!("packet {}: {}", ack.packet_id, ack.reason));
            }
            _ => {}
        }
    }

    /// Traces a CONNECT, which requires knowing the terminal's app. A correctly signed credential tells the
    /// app, even if it has expired. Without one, the event waits until the login steps have determined the
    /// app. If no step applies, the user name is taken as the app's name.
    fn trace_connect(&mut self, slot: u32, connect: &Connect) {
        let Some(connection) = self.connections.get(slot as usize) else { return };
        let socket = &connection.socket;
        let logins = &self.shared.logins;
        let has_steps = !logins.has_policy()
            || logins.policy().chain.asks(socket.kind(), &connect.client_id)
            || (connect.client_id.is_empty() && logins.policy().chain.ids().next().is_some());
        // With login steps, the CONNECT may belong to any terminal, because a step may take the id from a token.
        let may_be =
            |id: &TerminalId| has_steps || connect.client_id.is_empty() || id.as_str() == connect.client_id;
        let mut subjects = self.shared.live_traces.subjects();
        subjects.retain(|subject| matches!(&subject.target, Target::Terminal(id) if may_be(id)));
        if subjects.is_empty() || connection.session.grant().is_some() {
            return;
        }
        let token = connect.properties.authentication_data.as_ref().or(connect.password.as_ref());
        let claims =
            token.map(|token| self.shared.keyring.verify_terminal(&String::from_utf8_lossy(token), 0));
        let signed = claims.as_ref().and_then(|claims| claims.as_ref().ok());
        let certified = socket.certificate().and_then(|shown| shown.common_name.as_deref());
        let named = Some(connect.client_id.as_str()).filter(|id| !id.is_empty());
        let named = named.or(signed.map(|claims| claims.sub.as_str())).or(certified);
        let user_name = connect.user_name.as_deref().filter(|name| !name.is_empty());
        let app_name = user_name.or((!has_steps).then_some("default"));
        let named_app = subjects.iter().find(|subject| Some(subject.app_name.as_str()) == app_name);
        let credential = match &claims {
            None => "no credential".to_owned(),
            Some(Err(error)) => format!("an invalid credential ({})", shortened(&error.to_string())),
            Some(Ok(claims)) if claims.exp <= self.wall_s => {
                format!("a credential that expired {} s ago", self.wall_s.saturating_sub(claims.exp))
            }
            Some(Ok(claims)) if Some(claims.sub.as_str()) != named => {
                format!("the credential of {:?}", claims.sub)
            }
            Some(Ok(claims)) if connect.user_name.as_ref().is_some_and(|name| *name != claims.app) => {
                format!("a credential, but a user name other than {:?}", claims.app)
            }
            Some(Ok(_)) => "a credential".to_owned(),
        };
        let held = HeldConnect {
            serial: connection.serial,
            summary: format!(
                "from {} over {}, {}",
                socket.peer(),
                socket.kind().name(),
                describe_connect(connect)
            ),
            credential,
            terminal: named.and_then(|id| TerminalId::new(id).ok()),
            named_app: named_app.map(|subject| subject.app),
        };
        let app = signed.map(|claims| AppId(claims.app_id));
        if has_steps && app.is_none() {
            self.held_connects.insert(slot, held);
        } else if let (Some(app), Some(terminal)) = (app.or(held.named_app), held.terminal.clone()) {
            self.show_held(&held, app, terminal, &held.credential);
        }
    }

    /// Traces the result of the login steps for a CONNECT.
    #[cold]
    pub(super) fn trace_decided(
        &mut self,
        slot: u32,
        attribution: Attribution,
        refusal: Option<AuthRefusal>,
    ) {
        match (attribution, refusal) {
            (Attribution::Identified(app, terminal), _) => {
                if let Some(held) = self.take_held(slot) {
                    self.show_held(&held, app, terminal, BY_STEP);
                }
            }
            (Attribution::Refused(refusals), Some(refusal)) => {
                if let Some(held) = self.take_held(slot) {
                    self.show_refusals(&held, &refusals, refusal.reason());
                }
            }
            _ => {}
        }
    }

    /// Emits the waiting `connect` event of a terminal that was accepted without being identified by a login
    /// step.
    #[cold]
    pub(super) fn trace_granted(&mut self, slot: u32, grant: &Grant) {
        if let Some(held) = self.take_held(slot) {
            self.show_held(&held, grant.app, grant.terminal.clone(), &held.credential);
        }
    }

    /// Traces each login step's refusal under that step's app. The `connect` event reveals the client's
    /// address and will, so it is emitted only if the device cannot belong to another app: all refusing steps
    /// belong to one app, and the first of them has checked the password.
    fn show_refusals(&self, held: &HeldConnect, refusals: &[StepRefusal], code: Reason) {
        let is_one_app = refusals.windows(2).all(|pair| pair[0].app == pair[1].app);
        for (index, refusal) in refusals.iter().enumerate() {
            let terminal = refusal.terminal.as_ref().or(held.terminal.as_ref());
            let Some(app) = refusal.app else { continue };
            let about = About { app, terminal, push: None };
            if index == 0 && is_one_app && refusal.is_judged {
                self.shared.live_traces.tell(about, "connect", || format!("{}, {BY_STEP}", held.summary));
            }
            self.shared.live_traces.tell(about, "refused", || format!("{code:?}, {}", quoted(&refusal.why)));
        }
    }

    fn show_held(&mut self, held: &HeldConnect, app: AppId, terminal: TerminalId, credential: &str) {
        let about = About { app, terminal: Some(&terminal), push: None };
        self.shared.live_traces.tell(about, "connect", || format!("{}, {credential}", held.summary));
        self.claimed = Some(Claimed { serial: held.serial, app, terminal });
    }

    fn take_held(&mut self, slot: u32) -> Option<HeldConnect> {
        let held = self.held_connects.remove(&slot)?;
        (self.connections.get(slot as usize)?.serial == held.serial).then_some(held)
    }

    fn about(&self, slot: u32) -> Option<About<'_>> {
        let connection = self.connections.get(slot as usize)?;
        let granted = connection.session.grant().map(|grant| (grant.app, &grant.terminal));
        let claimed = self.claimed.as_ref().filter(|claimed| claimed.serial == connection.serial);
        let (app, terminal) = granted.or(claimed.map(|claimed| (claimed.app, &claimed.terminal)))?;
        Some(About { app, terminal: Some(terminal), push: None })
    }
}

fn describe_connect(connect: &Connect) -> String {
    let version = match connect.version {
        ProtocolVersion::V31 => "3.1",
        ProtocolVersion::V311 => "3.1.1",
        ProtocolVersion::V5 => "5",
    };
    let start = if connect.clean_start { "clean start" } else { "no clean start" };
    let will =
        connect.will.as_ref().map(|will| format!(", will on {}", quoted(&will.topic))).unwrap_or_default();
    format!("MQTT {version}, {start}, keep alive {} s{will}", connect.keep_alive_s)
}

fn written(delivery: &Delivery<impl Borrow<Outgoing>>) -> String {
    let message = delivery.message.borrow().message();
    let flags = flags(delivery.packet_id, delivery.dup, delivery.retain);
    format!("{}, QoS {}, {} bytes{flags}", quoted(&message.topic), delivery.qos as u8, message.payload.len())
}

fn flags(packet_id: u16, dup: bool, retain: bool) -> String {
    let packet = if packet_id == 0 { String::new() } else { format!(", packet {packet_id}") };
    format!("{packet}{}{}", if dup { ", DUP" } else { "" }, if retain { ", retained" } else { "" })
}

fn granted(code: Reason) -> String {
    if code.0 < 0x80 { format!("QoS {}", code.0) } else { format!("{code:?}") }
}

fn why_closed(cause: CloseCause) -> String {
    match cause {
        CloseCause::Refused(reason) => return format!("{reason:?}"),
        CloseCause::Denied(_) => return format!("{:?}", Reason::NOT_AUTHORIZED),
        CloseCause::Peer(reason) => {
            return format!("the terminal violated the protocol or a limit: {reason:?}");
        }
        CloseCause::Disconnected => "the terminal sent DISCONNECT",
        CloseCause::ConnectionLost => "the connection ended without DISCONNECT",
        CloseCause::ConnectTimeout => "no CONNECT in time",
        CloseCause::KeepAliveTimeout => "the terminal sent nothing within its keep alive",
        CloseCause::CredentialExpired => "the terminal's credential expired",
        CloseCause::Unbound(UnbindReason::TakenOver) => "taken over by another connection",
        CloseCause::Unbound(UnbindReason::Kicked) => "kicked",
        CloseCause::Unbound(UnbindReason::Revoked) => "the terminal's credential is revoked",
        CloseCause::Unbound(UnbindReason::Deleted) => "the terminal is deleted",
        CloseCause::ServerShuttingDown => "the edge is shutting down",
        CloseCause::ServerUnavailable => "the edge has no leader",
        CloseCause::TooSlow => "the terminal reads too slowly",
        CloseCause::UseAnotherServer | CloseCause::ServerMoved => "redirected to another edge",
    }
    .to_owned()
}

/// Joins the first `FILTERS_MAX` items, followed by the number of omitted ones.
fn join_first(all: impl ExactSizeIterator<Item = String>) -> String {
    let more = all.len().checked_sub(FILTERS_MAX).filter(|more| *more > 0).map(|more| format!("{more} more"));
    all.take(FILTERS_MAX).chain(more).collect::<Vec<_>>().join(", ")
}

/// Shortens and quotes text from a terminal, and escapes its control characters.
fn quoted(text: &str) -> String {
    format!("{:?}", shortened(text))
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(TEXT_LEN_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_from_a_terminal_is_escaped_and_shortened() {
        assert_eq!(quoted("a\n\u{1b}[2J\"b"), r#""a\n\u{1b}[2J\"b""#);
        assert_eq!(quoted(&"é".repeat(9_000)).chars().count(), TEXT_LEN_MAX + 3);
        assert_eq!(join_first((0..10).map(|n| n.to_string())), "0, 1, 2, 3, 4, 5, 6, 7, 2 more");
    }
}
