//! Enhanced authentication, which lets a terminal present a new credential without reconnecting (MQTT 5, section 4.12).

use bytes::Bytes;
use cluster_proto::{
    link::{UnbindReason, WillFate},
    login::WillRight,
};

use super::{Context, Farewell, Live, Session, Stage, live::Renewal};
use crate::mqtt::{
    action::{Action, Grant, MessageHandle, Moment},
    packet::{Auth, Connect, Packet},
    permissions::Permissions,
    reason::{self, AuthRefusal, CloseCause, Denial, Reason},
};

/// The only supported Authentication Method. Its Authentication Data is a credential or a secret for a login step.
pub const AUTH_METHOD: &str = "JWT";

/// Takes the credential out of a CONNECT: the Authentication Data if an Authentication Method is set, and otherwise the
/// password. Fails if the method is not `AUTH_METHOD`, or has no data.
pub(super) fn credential(connect: &mut Connect) -> Result<Option<Bytes>, Reason> {
    let properties = &mut connect.properties;
    match properties.authentication_method.as_deref() {
        None => Ok(connect.password.take()),
        // [MQTT-4.12.0-1].
        Some(method) if method != AUTH_METHOD => Err(Reason::BAD_AUTHENTICATION_METHOD),
        Some(_) => match properties.authentication_data.take() {
            Some(data) => Ok(Some(data)),
            None => Err(Reason::NOT_AUTHORIZED),
        },
    }
}

impl<M: MessageHandle> Session<M> {
    /// Suspends deliveries after a change of the rules, until [`Self::set_permissions`] is called.
    pub fn await_permissions(&mut self) {
        self.cx.awaits_permissions = true;
    }

    /// Replaces the permissions, removes the subscriptions that they forbid, and resumes deliveries.
    pub fn set_permissions(&mut self, at: Moment, permissions: Permissions, out: &mut Vec<Action<M>>) {
        let Some(grant) = &mut self.cx.grant else { return };
        grant.permissions = permissions;
        self.cx.awaits_permissions = false;
        if let Some((cx, live)) = self.live_mut() {
            live.remove_forbidden(cx, out);
            live.flush(cx, at, out);
        }
    }

    pub fn close_revoked(&mut self, denial: Denial, out: &mut Vec<Action<M>>) {
        self.end_with(CloseCause::Unbound(UnbindReason::Revoked), Farewell::because(denial.text()), out);
    }

    /// Handles the response to [`Action::Reauthenticate`].
    pub fn handle_reauthenticated(
        &mut self,
        at: Moment,
        result: Result<Grant, AuthRefusal>,
        out: &mut Vec<Action<M>>,
    ) {
        let Stage::Live(live) = &mut self.stage else { return };
        if live.renewal != Renewal::Checking {
            return;
        }
        let before = live.will_right(&self.cx);
        let ended = match result {
            Ok(grant) => self.cx.renew(at, grant),
            Err(AuthRefusal::Denied(denial)) => {
                let cause = CloseCause::Peer(Reason::NOT_AUTHORIZED);
                return self.end_with(cause, Farewell::because(denial.text()), out);
            }
            Err(refused) => Err(CloseCause::Peer(reason::refused_reauthentication(refused))),
        };
        if let Err(cause) = ended {
            return self.end(cause, out);
        }
        live.remove_forbidden(&self.cx, out);
        live.renewal = Renewal::Committing;
        let right = live.will_right(&self.cx);
        // `Refused` is committed even if it is unchanged. If changed ACL rules had already forbidden the will, only
        // this edge knows that. Without the commit, the leader would publish the will if the rules changed back.
        let is_news = |right: &WillRight| *right == WillRight::Refused || before.as_ref() != Some(right);
        match right.filter(|right| live.sequence.is_supported && is_news(right)) {
            Some(right) => out.push(Action::RenewWill(Box::new(right))),
            None => self.handle_will_renewed(out),
        }
    }

    /// Handles the response to [`Action::RenewWill`].
    pub fn handle_will_renewed(&mut self, out: &mut Vec<Action<M>>) {
        if let Some((_, live)) = self.live_mut().filter(|(_, live)| live.renewal == Renewal::Committing) {
            live.renewal = Renewal::None;
            let method = Some(AUTH_METHOD.to_owned());
            let auth = Auth { reason: Reason::SUCCESS, method, ..Auth::default() };
            out.push(Action::Send(Packet::Auth(Box::new(auth))));
        }
    }
}

impl<M: MessageHandle> Live<M> {
    /// Returns whether the will may be published, or `None` if the session has accepted no will.
    fn will_right(&self, cx: &Context) -> Option<WillRight> {
        let grant = cx.will_topic.as_ref().and(cx.grant.as_ref())?;
        Some(match self.will {
            WillFate::Discard => WillRight::Refused,
            WillFate::Publish => grant.own_rules().map_or(WillRight::Allowed, WillRight::ByRules),
        })
    }

    pub(super) fn handle_auth(
        &mut self,
        cx: &Context,
        auth: Auth,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        // AUTH must have CONNECT's method and the reason code Re-authenticate ([MQTT-4.12.0-7], [MQTT-4.12.1-1]).
        if !cx.enhanced || auth.reason != Reason::REAUTHENTICATE || self.renewal != Renewal::None {
            return Err(CloseCause::Peer(Reason::PROTOCOL_ERROR));
        }
        match (auth.method.as_deref(), auth.data) {
            (None, _) => Err(CloseCause::Peer(Reason::PROTOCOL_ERROR)),
            (Some(method), _) if method != AUTH_METHOD => {
                Err(CloseCause::Peer(Reason::BAD_AUTHENTICATION_METHOD))
            }
            (Some(_), None) => Err(CloseCause::Peer(Reason::NOT_AUTHORIZED)),
            (Some(_), Some(data)) => {
                self.renewal = Renewal::Checking;
                out.push(Action::Reauthenticate(data));
                Ok(())
            }
        }
    }
}

impl Context {
    /// Returns the Reason String if `cause` is an invalid credential. A client admitted anonymously gets none.
    pub(super) fn denial_text(&self, cause: CloseCause) -> Option<&'static str> {
        let has_proven = matches!(cause, CloseCause::Denied(_))
            || self.grant.as_ref().is_some_and(|grant| grant.credential_issued_at != 0);
        cause.denial().filter(|_| has_proven).map(Denial::text)
    }

    /// Replaces the grant with that of a new credential, which must be for the same terminal.
    fn renew(&mut self, at: Moment, grant: Grant) -> Result<(), CloseCause> {
        let same = self
            .grant
            .as_ref()
            .is_some_and(|old| (old.app, &old.terminal, old.no) == (grant.app, &grant.terminal, grant.no));
        if !same {
            return Err(CloseCause::Peer(Reason::NOT_AUTHORIZED));
        }
        self.grant = Some(Box::new(grant));
        if self.credential_expired(at.ms) { Err(CloseCause::CredentialExpired) } else { Ok(()) }
    }
}
