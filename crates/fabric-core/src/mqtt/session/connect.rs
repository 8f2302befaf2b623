//! Handles a connection from its CONNECT until CONNACK is sent.

use std::sync::Arc;

use cluster_proto::{
    EdgeMs, TerminalId,
    link::{Bound, RefuseReason},
};

use super::{Context, Farewell, Live, Session, SessionConfig, Stage, auth, bridge, extras::Extras, will};
use crate::mqtt::{
    action::{Action, Close, Credentials, Grant, MessageHandle, Moment, Queued},
    aliases,
    packet::{Connect, Malformed, Packet, ProtocolVersion, Will},
    reason::{self, AuthRefusal, CloseCause, Denial, Reason},
};

/// How many times the timeout for a binding may be restarted. A binding can take longer than one timeout: the
/// leader waits up to 6 s, or 10 s after an election, for the edge of the previous connection, and must then commit
/// that the edge is dead.
const PROLONGATIONS_MAX: u8 = 3;

/// The parameters of a CONNECT, kept until CONNACK is sent.
#[derive(Debug)]
pub(super) struct Opening {
    pub(super) deadline_ms: EdgeMs,
    prolongations: u8,
    /// The client id, or `None` if it was empty and the edge assigns one.
    pub(super) client_id: Option<TerminalId>,
    clean_start: bool,
    will: Option<Box<Will>>,
    /// The requested Session Expiry Interval. CONNACK states the granted one if that differs.
    pub(super) session_expiry_s_asked: u32,
    /// The requested Session Expiry Interval, limited to the configured maximum.
    pub(super) session_expiry_s: u32,
    pub(super) keep_alive_s_asked: u16,
    receive_maximum: u16,
    pub(super) packet_len_max: u32,
    /// The Maximum Packet Size that CONNACK announces, which limits the terminal's packets.
    pub(super) announced_len_max: u32,
    alias_maximum: u16,
    pub(super) extras: Extras,
    pub(super) response_information: bool,
}

impl<M: MessageHandle> Session<M> {
    pub(super) fn handle_connect(
        &mut self,
        at: Moment,
        connect: Connect,
        random: u128,
        out: &mut Vec<Action<M>>,
    ) {
        self.cx.version = connect.version;
        self.cx.is_bridge = connect.is_bridge;
        self.cx.problem_information = connect.properties.request_problem_information.unwrap_or(true);
        self.cx.enhanced = connect.properties.authentication_method.is_some();
        let packet_len_max = connect.properties.packet_len_max.unwrap_or(u32::MAX);
        match self.open(at, connect, random) {
            Ok((opening, credentials)) => {
                self.stage = Stage::Authenticating(Box::new(opening));
                out.push(Action::Authenticate(Box::new(credentials)));
            }
            // Before MQTT 5 no return code describes an invalid packet, so close without CONNACK ([MQTT-3.2.2-6]).
            Err(reason) if !self.cx.version.is_v5() && reason.is_about_the_packet() => {
                self.end(CloseCause::Peer(reason), out);
            }
            Err(reason) => self.refuse(reason, Farewell::default(), packet_len_max, out),
        }
    }

    fn open(&self, at: Moment, mut connect: Connect, random: u128) -> Result<(Opening, Credentials), Reason> {
        let password = auth::credential(&mut connect)?;
        connect.will.as_deref().map_or(Ok(()), will::check)?;
        let client_id = client_id(&connect)?;
        let assigned_id =
            TerminalId::new(format!("auto-{random:032x}")).map_err(|_| Reason::UNSPECIFIED_ERROR)?;
        let properties = &connect.properties;
        let session_expiry_s_asked = session_expiry_asked(&connect, &self.cx);
        let opening = Opening {
            deadline_ms: at.ms.saturating_add(self.cx.config.bind_timeout_ms),
            prolongations: 0,
            client_id: client_id.clone(),
            clean_start: connect.clean_start,
            session_expiry_s_asked,
            session_expiry_s: session_expiry_s_asked.min(self.cx.config.session_expiry_s_max),
            keep_alive_s_asked: connect.keep_alive_s,
            receive_maximum: properties.receive_maximum.unwrap_or(u16::MAX),
            packet_len_max: properties.packet_len_max.unwrap_or(u32::MAX),
            announced_len_max: self.cx.config.packet_len_max,
            alias_maximum: properties.topic_alias_maximum.unwrap_or(0).min(aliases::GIVEN_MAX),
            extras: Extras::asked(&properties.user_properties),
            response_information: properties.request_response_information.unwrap_or(false),
            will: connect.will.filter(|will| !bridge::is_notice(&will.topic)),
        };
        Ok((opening, Credentials { client_id, assigned_id, user_name: connect.user_name, password }))
    }

    /// Handles the response to [`Action::Authenticate`].
    pub fn handle_authenticated(
        &mut self,
        at: Moment,
        result: Result<Grant, AuthRefusal>,
        out: &mut Vec<Action<M>>,
    ) {
        let Stage::Authenticating(opening) = &mut self.stage else { return };
        let packet_len_max = opening.packet_len_max;
        if let Err(AuthRefusal::Denied(denial)) = result {
            return self.end(CloseCause::Denied(denial), out);
        }
        let checked = result.map_err(AuthRefusal::reason).and_then(|grant| {
            if grant.login.is_none() && opening.client_id.as_ref().is_some_and(|id| *id != grant.terminal) {
                return Err(Reason::NOT_AUTHORIZED);
            }
            if self.cx.drops_denied
                && let Some(will) = opening.will.take_if(|will| will::is_denied(will, &grant))
            {
                out.push(Action::PublishDenied { topic: will.topic.into() });
            }
            let will = opening.will.take().map(|will| will::keep(*will, &grant)).transpose()?;
            Ok((grant, will.map(Box::new)))
        });
        let (grant, will) = match checked {
            Ok(checked) => checked,
            Err(reason) => return self.refuse(reason, Farewell::default(), packet_len_max, out),
        };
        self.cx.grant = Some(Box::new(grant));
        self.cx.will_topic = will.as_ref().map(|will| will.message.topic.as_str().into());
        if self.cx.credential_expired(at.ms) {
            return self.end(CloseCause::Denied(Denial::Expired), out);
        }
        if let Stage::Authenticating(opening) = std::mem::replace(&mut self.stage, Stage::Closed) {
            let clean_start = opening.clean_start;
            let session_expiry_s = opening.session_expiry_s;
            self.stage = Stage::Binding(opening);
            out.push(Action::Bind { clean_start, session_expiry_s, will });
        }
    }

    /// Restarts the timeout of an overdue [`Action::Bind`], a limited number of times. Call it before
    /// [`Self::handle_timeout`] if the edge has a leader, because the leader may be waiting for the
    /// terminal's previous connection to end.
    pub fn prolong_binding(&mut self, now_ms: EdgeMs) {
        if let Stage::Binding(opening) = &mut self.stage
            && opening.deadline_ms <= now_ms
            && opening.prolongations < PROLONGATIONS_MAX
        {
            opening.prolongations += 1;
            opening.deadline_ms = now_ms.saturating_add(self.cx.config.bind_timeout_ms);
        }
    }

    /// Replaces the configuration of a connection that waits for its CONNACK. A connection that has its CONNACK keeps
    /// the limits that were announced there.
    pub fn reconfigure(&mut self, config: &Arc<SessionConfig>) {
        match &mut self.stage {
            _ if Arc::ptr_eq(&self.cx.config, config) => return,
            Stage::Authenticating(opening) => {
                opening.session_expiry_s = opening.session_expiry_s_asked.min(config.session_expiry_s_max);
                opening.announced_len_max = config.packet_len_max;
            }
            Stage::Binding(opening) => opening.announced_len_max = config.packet_len_max,
            Stage::AwaitConnect { .. } | Stage::Live(_) | Stage::Closed => return,
        }
        self.cx.config = Arc::clone(config);
    }

    #[inline]
    pub fn packet_len_max(&self) -> u32 {
        self.cx.config.packet_len_max
    }

    /// Caps CONNACK's Maximum Packet Size at `len_max`, the cluster's limit. Call it before [`Self::handle_bound`].
    pub fn limit_packets(&mut self, len_max: u32) {
        if let Stage::Binding(opening) = &mut self.stage {
            opening.announced_len_max = opening.announced_len_max.min(len_max);
        }
    }

    /// Handles the response to [`Action::Bind`]: sends CONNACK and resumes the session. `result` has one
    /// `Queued` for each entry of [`Bound::outbound`], in the same order. A `Queued` without a message waits
    /// for `handle_payload`, unless only its PUBREL is left to send.
    pub fn handle_bound(
        &mut self,
        at: Moment,
        result: Result<(Bound, Vec<Queued<M>>), RefuseReason>,
        out: &mut Vec<Action<M>>,
    ) {
        let Stage::Binding(opening) = &self.stage else { return };
        let (bound, outbound) = match result {
            Ok(bound) => bound,
            Err(refused) if let Some(denial) = Denial::of(refused) => {
                return self.end(CloseCause::Denied(denial), out);
            }
            Err(refused) => {
                let packet_len_max = opening.packet_len_max;
                let reason = reason::refused_bind(refused);
                return self.refuse(reason, Farewell::default(), packet_len_max, out);
            }
        };
        let keep_alive_s = self.cx.keep_alive_s(opening.keep_alive_s_asked);
        let Some(connack) = self.cx.connack(opening, &bound, keep_alive_s) else {
            let packet_len_max = opening.packet_len_max;
            return self.refuse(Reason::PACKET_TOO_LARGE, Farewell::default(), packet_len_max, out);
        };
        let extras = if connack.properties.grants_metadata {
            Extras::Metadata
        } else {
            opening.extras.min(Extras::PushId)
        };
        out.push(Action::Send(Packet::ConnAck(Box::new(connack))));
        let window = opening.receive_maximum.min(self.cx.config.inflight_max);
        let mut live = Live::new(at, keep_alive_s, window, opening.packet_len_max, &bound);
        live.alias_maximum = opening.alias_maximum;
        live.deliveries
            .window
            .widen_for_shares(opening.receive_maximum.min(self.cx.config.shared_inflight_max));
        live.receive_maximum = (opening.receive_maximum < u16::MAX).then_some(window);
        live.extras = extras;
        live.resume(bound, outbound, out);
        if self.cx.sends_copies() || live.deliveries.window.iter().any(|entry| entry.copy.is_some()) {
            live.gather_copies();
            live.end_recalled_copies(out);
        }
        live.remove_forbidden(&self.cx, out);
        live.flush(&self.cx, at, out);
        self.stage = Stage::Live(live);
    }

    pub(super) fn refuse_first_packet(&mut self, malformed: Malformed, out: &mut Vec<Action<M>>) {
        let answered = match malformed.version {
            Some(version) => {
                self.cx.version = version;
                // Before MQTT 5, a malformed CONNECT gets a CONNACK only if its version is unsupported ([MQTT-3.1.2-2],
                // [MQTT-3.1.4-1]).
                version.is_v5() || malformed.reason == Reason::UNSUPPORTED_VERSION
            }
            None => false,
        };
        if answered {
            return self.refuse(malformed.reason, Farewell::because(malformed.what), u32::MAX, out);
        }
        self.end(CloseCause::Peer(malformed.reason), out);
    }

    fn refuse(
        &mut self,
        reason: Reason,
        farewell: Farewell<'_>,
        packet_len_max: u32,
        out: &mut Vec<Action<M>>,
    ) {
        let session_expiry_s = match std::mem::replace(&mut self.stage, Stage::Closed) {
            // The leader may have opened the session already, and reporting an expiry of 0 would end it.
            Stage::Authenticating(opening) | Stage::Binding(opening) => opening.session_expiry_s,
            _ => 0,
        };
        self.push_refusal(reason, farewell, packet_len_max, out);
        out.push(Action::Close(Close::unbound(CloseCause::Refused(reason), session_expiry_s)));
    }
}

/// Validates the client id. Returns `None` if the edge has to assign one.
fn client_id(connect: &Connect) -> Result<Option<TerminalId>, Reason> {
    if !connect.client_id.is_empty() {
        return TerminalId::new(connect.client_id.as_str())
            .map(Some)
            .map_err(|_| Reason::CLIENT_ID_NOT_VALID);
    }
    match connect.version {
        ProtocolVersion::V5 => Ok(None),
        // MQTT 3.1.1 allows an empty id only with Clean Session ([MQTT-3.1.3-7], [MQTT-3.1.3-8]).
        ProtocolVersion::V311 if connect.clean_start => Ok(None),
        ProtocolVersion::V311 | ProtocolVersion::V31 => Err(Reason::CLIENT_ID_NOT_VALID),
    }
}

fn session_expiry_asked(connect: &Connect, cx: &Context) -> u32 {
    match connect.version {
        ProtocolVersion::V5 => connect.properties.session_expiry_s.unwrap_or(0),
        _ if connect.clean_start => 0,
        _ => cx.config.session_expiry_s_max,
    }
}
