//! `Apps/Import`: imports the terminals, sessions and retained messages of another broker.

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Feature, Message, PushKind, TerminalId,
    command::{ImportChange, ImportedSession},
    limits::{MQTT_PACKET_LEN_MAX, SESSION_EXPIRY_MAX, subscriptions_per_session_max},
    link::{Subscription, SubscriptionOptions},
    owner::Owner,
};
use fabric_core::subscriptions::filter::{is_own_topic, is_sys_topic, validate_filter};
use raft_store::CommandBody;
use tables::Applied;
use tonic::Status;

use super::{
    Services, page,
    pushes::request,
    terminals::owner,
    validate::{self, too_much, wrong},
};
use crate::{auth::Caller, reason::Reason, status};

/// Of one call, which is one entry of the log.
const LEN_MAX: usize = 2 * 1024 * 1024;
/// The same for a call with a single retained message, whose payload may be as large as a terminal's.
const SINGLE_LEN_MAX: usize = MQTT_PACKET_LEN_MAX + 64 * 1024;
/// The largest Subscription Identifier of MQTT.
const IDENTIFIER_MAX: u32 = (1 << 28) - 1;

impl Services {
    pub(super) async fn take_over(
        &self,
        caller: &Caller,
        asked: admin::ImportRequest,
    ) -> Result<admin::ImportResponse, Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        check_size(&asked)?;
        self.upgraded().await?;
        let mut answer = admin::ImportResponse::default();
        let mut retained = Vec::new();
        if asked.resubscribe || asked.drop_denied_publishes {
            self.require(Feature::ImportOptions)?;
        }
        for (at, asked) in asked.retained.into_iter().enumerate() {
            let (message, ttl_ms) = message(&format!("retained[{at}]"), app, asked)?;
            if !message.payload.is_empty() && !self.tables.retains(app, &message.topic) {
                retained.push((message, ttl_ms));
            }
        }
        answer.retained = retained.len() as u64;
        answer.has_bridges = Some(self.tables.bridges().iter().flatten().any(|bridge| bridge.app == app));
        let terminals = self.terminals_to_import(app, asked.terminals, asked.dry_run, &mut answer).await?;
        if asked.drop_denied_publishes && !asked.dry_run && !self.tables.drops_denied(app) {
            let act = caller.act("app.update", name, "denied_publish=drop");
            self.commit_as(act, CommandBody::SetDeniedPublish { app, drops: true }).await?;
        }
        if asked.dry_run || (terminals.is_empty() && retained.is_empty()) {
            return Ok(answer);
        }
        let what = format!(
            "{} terminals, {} sessions, {} retained",
            answer.registered, answer.sessions, answer.retained
        );
        let sessions = terminals.iter().filter(|(_, session)| asked.resubscribe && session.is_some());
        let resubscribing: Vec<_> = sessions.map(|(id, _)| id.clone()).collect();
        let body = CommandBody::Import(ImportChange::Add { app, terminals, retained });
        let applied = self.propose_as(caller.routine("app.import", name, what), body).await?;
        if !resubscribing.is_empty() {
            self.commit(CommandBody::Import(ImportChange::Resubscribe(app, resubscribing))).await?;
        }
        match applied {
            Applied::Changed { full: 0, .. } => Ok(answer),
            Applied::Changed { full, .. } => Err(Reason::QuotaExceeded.status_with(
                [("quota", "retained".to_owned())],
                format!(
                    "{full} retained messages exceed a quota, and everything else was imported: raise the app's \
                     quota, or --retained-max or --retained-bytes-max of `carillon cluster settings`, and import again"
                ),
            )),
            other => Err(status::unexpected(&other)),
        }
    }

    /// Records the owners first, so that no other user can log in to a session after it is made.
    async fn terminals_to_import(
        &self,
        app: AppId,
        asked: Vec<admin::ImportedTerminal>,
        is_dry_run: bool,
        answer: &mut admin::ImportResponse,
    ) -> Result<Vec<(TerminalId, Option<ImportedSession>)>, Status> {
        let mut checked = Vec::new();
        let mut terminals = Vec::new();
        for (at, mut asked) in asked.into_iter().enumerate() {
            let user = Some(std::mem::take(&mut asked.user)).filter(|user| !user.is_empty());
            let owner = user
                .map(|user| owner::user(&self.tables, app, &format!("terminals[{at}].user"), user))
                .transpose()?;
            let (id, session) = self.terminal(&format!("terminals[{at}]"), asked)?;
            self.refuse_bridges(app, [&id].into_iter())?;
            let here = self.tables.terminal_no(app, &id).and_then(|no| self.tables.session(no));
            match here.is_some_and(|here| !here.is_imported())
                || self.control.where_is(app, &id).await.is_some()
            {
                true if self.has_other_owner(app, &id, owner.as_ref()) => answer.other_owner.push(id.into()),
                true => answer.moved.push(id.into()),
                false => checked.push((id, session, owner)),
            }
        }
        if !is_dry_run {
            let owners = checked.iter().filter_map(|(id, _, owner)| Some((id.clone(), owner.clone()?)));
            self.add_owners(app, owners.collect()).await?;
        }
        for (id, session, theirs) in checked {
            let no = self.tables.terminal_no(app, &id);
            let here = no.and_then(|no| self.tables.session(no));
            let is_new = no.is_none_or(|no| !no.is_registered());
            let ours = self.tables.owner(app, &id).map(|row| row.owner);
            answer.closed_to_users += u64::from(theirs.is_some() && ours == Some(Owner::Proven));
            if self.has_other_owner(app, &id, theirs.as_ref()) {
                answer.other_owner.push(id.into());
            } else if is_new || session.is_some() {
                answer.registered += u64::from(is_new);
                answer.sessions += u64::from(session.is_some() && here.is_none());
                terminals.push((id, session));
            }
        }
        Ok(terminals)
    }

    /// Whether the terminal belongs to another user here than at the other broker.
    fn has_other_owner(&self, app: AppId, id: &TerminalId, theirs: Option<&Owner>) -> bool {
        match (theirs, self.tables.owner(app, id).map(|row| row.owner)) {
            (Some(Owner::User { name: theirs, .. }), Some(Owner::User { name: ours, .. })) => *theirs != ours,
            _ => false,
        }
    }

    fn terminal(
        &self,
        path: &str,
        asked: admin::ImportedTerminal,
    ) -> Result<(TerminalId, Option<ImportedSession>), Status> {
        let path_of_all = format!("{path}.subscriptions");
        let most = subscriptions_per_session_max(self.tables.level());
        if asked.subscriptions.len() > most {
            return Err(too_much(&path_of_all, asked.subscriptions.len(), most, "subscriptions"));
        }
        let read = |(at, asked)| subscription(&format!("{path_of_all}[{at}]"), asked);
        let subscriptions =
            asked.subscriptions.into_iter().enumerate().map(read).collect::<Result<_, _>>()?;
        let expiry_s = asked.session_expiry_s.min(SESSION_EXPIRY_MAX.as_secs() as u32);
        let session = (expiry_s > 0).then_some(ImportedSession { expiry_s, subscriptions });
        Ok((validate::id(&format!("{path}.id"), asked.id)?, session))
    }
}

fn check_size(asked: &admin::ImportRequest) -> Result<(), Status> {
    let count = asked.terminals.len() + asked.retained.len();
    if count > page::ITEMS_MAX {
        return Err(too_much(
            "terminals",
            count,
            page::ITEMS_MAX,
            "terminals and retained messages together; split the call",
        ));
    }
    let max = if count == 1 && asked.terminals.is_empty() { SINGLE_LEN_MAX } else { LEN_MAX };
    if prost::Message::encoded_len(asked) > max { Err(status::too_large(max)) } else { Ok(()) }
}

fn subscription(path: &str, asked: admin::ImportedSubscription) -> Result<Subscription, Status> {
    let admin::ImportedSubscription {
        filter,
        qos,
        no_local,
        retain_as_published,
        retain_handling,
        identifier,
    } = asked;
    validate_filter(&filter)
        .map_err(|error| wrong(Reason::FieldInvalid, &format!("{path}.filter"), error))?;
    if is_sys_topic(&filter) || retain_handling > 2 || identifier > IDENTIFIER_MAX {
        return Err(wrong(
            Reason::FieldInvalid,
            path,
            "the subscription is to $SYS, or its retain_handling or identifier is out of range",
        ));
    }
    let retain_handling = retain_handling as u8;
    let identifier = Some(identifier).filter(|it| *it > 0);
    let options = SubscriptionOptions { no_local, retain_as_published, retain_handling, identifier };
    Ok(Subscription { filter, qos: request::qos(qos)?, options })
}

fn message(path: &str, app: AppId, asked: admin::ImportedMessage) -> Result<(Message, Option<u64>), Status> {
    let path_of_topic = format!("{path}.topic");
    request::check_topic(&path_of_topic, &asked.topic)?;
    if is_sys_topic(&asked.topic) || is_own_topic(&asked.topic) {
        return Err(wrong(Reason::TopicInvalid, &path_of_topic, "the topic is reserved for Carillon"));
    }
    request::check_payload(&asked.payload, MQTT_PACKET_LEN_MAX)?;
    let message = Message {
        app,
        kind: PushKind::Topic,
        topic: asked.topic,
        qos: request::qos(asked.qos)?,
        payload: asked.payload.into(),
        properties: request::properties(asked.properties.unwrap_or_default())?,
        publisher: None,
        retain: true,
        tells_expiry: asked.ttl_ms > 0,
    };
    Ok((message, Some(asked.ttl_ms).filter(|ttl_ms| *ttl_ms > 0)))
}
