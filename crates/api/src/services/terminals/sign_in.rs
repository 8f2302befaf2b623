//! `Terminals/SignIn`, `SignOut` and `RenewCredential`. Each is one command, and apply dates the credential.

use std::slice;

use cluster_grpc::admin;
use cluster_proto::{
    AppId, TerminalId, TerminalNo, TerminalSet,
    audience::check_alias,
    audit::Act,
    command::{NewTerminal, TerminalChange},
    rows::QueueId,
    sign_in::{SignIn, SignInChange, SignOut},
};
use raft_store::CommandBody;
use tables::Applied;
use tonic::Status;

use super::credentials::Grant;
use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, deferred::DeferredWork, profile, spelling, validate},
    status,
};

impl Services {
    pub(super) async fn sign_user_in(
        &self,
        caller: &Caller,
        asked: admin::SignInRequest,
    ) -> Result<admin::SignInResponse, Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        let id = validate::id("id", asked.id)?;
        let user = read_user(asked.user)?;
        let grant = Grant::read(caller, slice::from_ref(&id), asked.ttl_s, asked.publish, asked.subscribe)?;
        let profile = profile::change(
            "",
            asked.language.as_deref(),
            asked.time_zone.as_deref(),
            asked.quiet_hours.as_deref(),
        )?;
        let mut tags = validate::pairs("tag_lists", asked.tag_lists)?;
        tags.extend(asked.tags);
        tags.sort();
        tags.dedup();
        validate::check_tags("tags", &tags)?;
        self.refuse_bridges(app, [&id].into_iter())?;
        if self.group().disk_full() && self.tables.terminal_no(app, &id).is_none_or(|no| !no.is_registered())
        {
            return Err(status::disk_full());
        }
        let named = NewTerminal { id: id.clone(), tags: Some(tags.clone()), alias: Some(user.clone()) };
        let warnings = spelling::of_terminal(&named).into_iter().collect();

        let changed: TerminalSet = self.with_other_alias(app, &id, &user).into_iter().collect();
        let is_same_user = changed.is_empty();
        // A change of user dates the credential after every logout.
        if is_same_user {
            self.outwait_logout(app, &id).await?;
        }
        let body = command(SignInChange::In(Box::new(SignIn {
            app,
            terminal: id.clone(),
            user,
            tags,
            profile,
            requested_at_ms: Some(asked.requested_at_ms).filter(|at_ms| *at_ms > 0),
        })));
        let act = self.kept(caller.routine("terminal.sign-in", name, &id));
        let applied = self.change_users(QueueId::SignOuts(app), changed, body.audited(act)).await?;
        let Applied::SignedIn { no, issued_at, previous, taken } = applied else {
            return Err(status::unexpected(&applied));
        };
        let taken =
            if is_same_user { taken } else { self.tables.settled_by_deferred_sign_out(no).unwrap_or(taken) };
        let issuer = self.credential_issuer(app, name, grant).await?;
        let credential = Some(issuer.credential(id, no, issued_at).map_err(|error| status::issue(&error))?);
        Ok(admin::SignInResponse { credential, previous_user: previous.unwrap_or_default(), taken, warnings })
    }

    pub(super) async fn sign_user_out(
        &self,
        caller: &Caller,
        asked: admin::SignOutRequest,
    ) -> Result<admin::SignOutResponse, Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        let id = validate::id("id", asked.id)?;
        let act = caller.routine("terminal.sign-out", name, &id);
        self.commit_sign_out(act, app, id, asked.user, asked.requested_at_ms).await
    }

    /// `user` and `requested_at_ms` are as in the request.
    pub(super) async fn commit_sign_out(
        &self,
        act: Act,
        app: AppId,
        id: TerminalId,
        user: String,
        requested_at_ms: u64,
    ) -> Result<admin::SignOutResponse, Status> {
        let user = Some(user).filter(|user| !user.is_empty()).map(read_user).transpose()?;
        self.refuse_bridges(app, [&id].into_iter())?;
        let body = command(SignInChange::Out(SignOut {
            app,
            user,
            requested_at_ms: Some(requested_at_ms).filter(|at_ms| *at_ms > 0),
            terminal: id.clone(),
        }));
        // A deleted terminal keeps its revocation, which tells it from a misspelt id.
        let is_known =
            || self.tables.terminal_no(app, &id).is_some() || self.tables.revoked_until(app, &id) > 0;
        let no = self.tables.terminal_no(app, &id);
        let body = body.audited(self.kept(act));
        match self.change_users(QueueId::SignOuts(app), no.into_iter().collect(), body).await? {
            Applied::SignedOut { taken } => {
                let taken = no.and_then(|no| self.tables.settled_by_deferred_sign_out(no)).unwrap_or(taken);
                Ok(admin::SignOutResponse { signed_out: true, taken })
            }
            Applied::Done if is_known() => Ok(admin::SignOutResponse::default()),
            Applied::Done => Err(status::no_terminal(&id)),
            other => Err(status::unexpected(&other)),
        }
    }

    pub(super) async fn renew_for_user(
        &self,
        caller: &Caller,
        asked: admin::RenewCredentialRequest,
    ) -> Result<admin::Credential, Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        let id = validate::id("id", asked.id)?;
        let user = read_user(asked.user)?;
        let grant = Grant::read(caller, slice::from_ref(&id), asked.ttl_s, asked.publish, asked.subscribe)?;
        self.outwait_logout(app, &id).await?;
        let applied = self.propose(command(SignInChange::Renew { app, terminal: id.clone(), user })).await?;
        let Applied::SignedIn { no, issued_at, .. } = applied else {
            return Err(status::unexpected(&applied));
        };
        let issuer = self.credential_issuer(app, name, grant).await?;
        issuer.credential(id, no, issued_at).map_err(|error| status::issue(&error))
    }

    /// Proposes a command that may take the pushes of these terminals, and waits for what it defers to `queue`.
    pub(in crate::services) async fn change_users(
        &self,
        queue: QueueId,
        terminals: TerminalSet,
        body: CommandBody,
    ) -> Result<Applied, Status> {
        let deferred = DeferredWork::from_now(&self.tables, queue);
        let applied =
            self.control.change_users(terminals, body).await.one().await.map_err(status::propose)?;
        deferred.finished().await;
        Ok(applied)
    }

    /// Returns the number of a terminal, unless it has this alias already.
    pub(in crate::services) fn with_other_alias(
        &self,
        app: AppId,
        id: &TerminalId,
        alias: &str,
    ) -> Option<TerminalNo> {
        let terminal = self.tables.terminal_by_id(app, id)?;
        (terminal.alias.unwrap_or_default() != alias).then_some(terminal.no)
    }

    async fn outwait_logout(&self, app: AppId, id: &TerminalId) -> Result<(), Status> {
        let Some(no) = self.tables.terminal_no(app, id) else { return Ok(()) };
        self.outwait_logouts(app, &[(id.clone(), no)]).await
    }
}

fn command(change: SignInChange) -> CommandBody {
    CommandBody::Terminal(TerminalChange::SignIn(change))
}

pub(super) fn read_user(user: String) -> Result<String, Status> {
    if user.is_empty() {
        return Err(validate::invalid(
            Reason::FieldMissing,
            "user",
            "user is empty: name one, such as user-7",
        ));
    }
    check_alias(&user).map_err(|error| validate::wrong(Reason::LabelInvalid, "user", error))?;
    Ok(user)
}
