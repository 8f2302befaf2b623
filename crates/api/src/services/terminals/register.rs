//! Registers terminals from a request or a stream. The commands have a bounded size, so that pushes behind them in the
//! log do not wait long.

use std::{collections::BTreeSet, pin::Pin};

use bytes::Bytes;
use cluster_grpc::admin::{self, RegisterStreamResponse, Stop};
use cluster_proto::{
    AppId, Feature, TerminalId, TerminalNo, TerminalSet, command::TerminalChange, profile::Registration,
    rows::QueueId,
};
use futures_util::{
    FutureExt as _, StreamExt as _,
    stream::{FuturesOrdered, Stream},
};
use raft_store::CommandBody;
use tables::{Applied, Refusal};
use tonic::Status;
use tonic_types::ErrorInfo;

use super::{
    encoded::{Chunk, EncodedRequest},
    requested::Requested,
};
use crate::{
    auth::{Caller, StreamCaller},
    intake::{Handed, Handover, Intake, Reserved},
    reason::{self, Reason},
    services::{
        Services,
        deferred::DeferredWork,
        spelling,
        validate::{self, invalid, too_much},
    },
    status,
};

/// Commands of one stream under way. Other calls wait behind them.
const IN_FLIGHT_MAX: usize = 3;
/// Most terminals in one message of a stream.
const MESSAGE_MAX: usize = 100_000;

/// A call with up to this many terminals registers none if they exceed the quota, although it takes several commands.
const REFUSED_WHOLE_MAX: usize = 5_000;

/// The most terminals that get another alias or lose a connected session in one command. That costs several times as much
/// as a registration.
const COSTLY_CHANGES_MAX: u64 = 64;

impl Services {
    /// Checks all terminals before it registers any. Each is read again when its turn comes.
    pub(super) async fn register_request(
        &self,
        caller: &Caller,
        handover: &Handover,
    ) -> Result<admin::RegisterResponse, Status> {
        let encoded = handover.take().encoded;
        let encoded_len = encoded.len();
        let request = EncodedRequest::read(encoded)?;
        let (app, _) = self.app_for(caller, &request.app).await?;
        let services = self.clone();
        let all = request.terminals;
        validate::some("terminals", all.len())?;
        let check = move || services.check_all(app, &all).map(|()| all);
        let all = handover.intake.parse(encoded_len, check).await?;
        let ids = all.iter().enumerate().map(|(at, encoded)| Ok(Requested::read(at, encoded)?.id));
        self.check_quota(app, ids).await?;
        let mut warning = None;
        let terminals = all.iter().enumerate().map(|(at, encoded)| {
            let terminal = Requested::read(at, encoded)?.into_owned();
            warning = warning.take().or_else(|| spelling::of_terminal(&terminal.terminal));
            Ok((terminal, encoded.len()))
        });
        let (_, registered) = self.register_all(app, all.len(), terminals).await?;
        let updated = (all.len() as u64).saturating_sub(registered);
        Ok(admin::RegisterResponse { registered, updated, warnings: warning.into_iter().collect() })
    }

    fn check_all(&self, app: AppId, all: &[Bytes]) -> Result<(), Status> {
        all.iter().enumerate().try_for_each(|(at, encoded)| self.checked_terminal(app, at, encoded).map(drop))
    }

    /// Refuses a call whose new terminals exceed the app's quota together. Apply checks each command again.
    pub(super) async fn check_quota(
        &self,
        app: AppId,
        ids: impl ExactSizeIterator<Item = Result<TerminalId, Status>>,
    ) -> Result<(), Status> {
        let exceeded_by = |new: usize| {
            let record = self.tables.app_record(app)?;
            let max = record.quotas.terminals;
            (max != 0 && new > 0 && record.terminals + new as u64 > max).then_some(max)
        };
        if ids.len() > REFUSED_WHOLE_MAX || exceeded_by(ids.len()).is_none() {
            return Ok(());
        }
        self.linearize().await?;
        let mut new = ids.collect::<Result<BTreeSet<_>, _>>()?;
        new.retain(|id| self.tables.terminal_no(app, id).is_none_or(|no| !no.is_registered()));
        exceeded_by(new.len()).map_or(Ok(()), |max| Err(status::refusal(&Refusal::TerminalQuota(max))))
    }

    fn checked_terminal<'a>(
        &self,
        app: AppId,
        at: usize,
        encoded: &'a [u8],
    ) -> Result<Requested<'a>, Status> {
        let terminal = Requested::read(at, encoded)?;
        self.refuse_bridges(app, [&terminal.id].into_iter())?;
        Ok(terminal)
    }

    /// Registers `len` terminals in chunks: their numbers in order, and how many are new. Registering is repeatable, so a
    /// call that was lost half-way is simply made again.
    pub(super) async fn register_all(
        &self,
        app: AppId,
        len: usize,
        mut rest: impl Iterator<Item = Result<(Registration, usize), Status>>,
    ) -> Result<(Vec<TerminalNo>, u64), Status> {
        if self.group().disk_full() {
            return Err(status::disk_full());
        }
        let mut all = Vec::with_capacity(len);
        let mut registered = 0;
        let mut chunk = Vec::new();
        loop {
            if chunk.is_empty() {
                chunk = Chunk::next_of(&mut rest)?;
            }
            if chunk.is_empty() {
                return Ok((all, registered));
            }
            let (terminals, leaving) = self.next_command(app, &mut chunk);
            let failed =
                match self.change_users(QueueId::SignOuts(app), leaving, command(app, terminals)).await {
                    Ok(Applied::Registered { nos, new }) => {
                        all.extend(nos);
                        registered += new;
                        continue;
                    }
                    Ok(other) => status::unexpected(&other),
                    Err(failed) => failed,
                };
            return Err(match all.len() {
                0 => failed,
                n => status::after(&format!("the first {n} of {len} terminals are registered"), &failed),
            });
        }
    }

    /// Takes the registrations of one command from the front of a chunk. Also returns the terminals whose users they may
    /// sign out, or whose sessions they may end.
    fn next_command(&self, app: AppId, chunk: &mut Vec<Registration>) -> (Vec<Registration>, TerminalSet) {
        let (mut len, mut changed) = (0, TerminalSet::new());
        let (mut ending, lists_endings) = (TerminalSet::new(), self.tables.has(Feature::LiveRegistration));
        for Registration { terminal, .. } in &*chunk {
            if changed.len() == COSTLY_CHANGES_MAX {
                break;
            }
            len += 1;
            if lists_endings && let Some(no) = self.connected_unregistered(app, &terminal.id) {
                changed.insert(no);
                ending.insert(no);
            }
            if let Some(no) =
                terminal.alias.as_deref().and_then(|alias| self.with_other_alias(app, &terminal.id, alias))
            {
                changed.insert(no);
            }
        }
        let rest = chunk.split_off(len);
        let leaving = if self.tables.alias_change_logs_out(app) { changed } else { ending };
        (std::mem::replace(chunk, rest), leaving)
    }

    /// Returns the temporary number of a client whose session has a connection.
    fn connected_unregistered(&self, app: AppId, id: &TerminalId) -> Option<TerminalNo> {
        let no = self.tables.terminal_no(app, id).filter(|no| !no.is_registered())?;
        self.tables.session(no)?.detached_at_ms.is_none().then_some(no)
    }

    /// Registers what a stream brings. Only a wrong beginning is an error: once something is done, the answer says how
    /// much, and where it stopped.
    pub(super) async fn register_from(
        &self,
        mut caller: StreamCaller,
        mut messages: impl Stream<Item = Result<admin::RegisterRequest, Status>> + Unpin,
        handover: Handover,
    ) -> Result<RegisterStreamResponse, Status> {
        let Some(mut message) = read(caller.next(&mut messages).await, &handover)? else {
            let why = "the stream has no message: send the terminals to register";
            return Err(invalid(Reason::FieldMissing, "terminals", why));
        };
        let name = validate::app_name(&message.0.app).to_owned();
        caller.known().in_app(&name)?;
        let app = self.app(&name).await?;
        let mut run = Run::new(self.clone(), app, handover.intake.clone());
        loop {
            let (request, reserved) = message;
            let added = match check_message(&request, &name) {
                Ok(()) => run.add(request.terminals).await,
                Err(wrong) => Err(run.stop_here(&wrong)),
            };
            drop((request.app, reserved));
            let stopped = match added {
                Err(stop) => Some(stop),
                Ok(()) => match read(caller.next(&mut messages).await, &handover) {
                    Ok(None) => None,
                    Ok(Some(next)) => {
                        message = next;
                        continue;
                    }
                    Err(ended) => Some(run.stop_here(&ended)),
                },
            };
            let answer = run.finish(stopped).await;
            let RegisterStreamResponse { registered, updated, ref stopped, .. } = answer;
            tracing::info!(
                app = name,
                registered,
                updated,
                ?stopped,
                caller = caller.known().name,
                "terminals registered"
            );
            return Ok(answer);
        }
    }
}

/// Uses the command that every level has, if that can express the registrations.
fn command(app: AppId, all: Vec<Registration>) -> CommandBody {
    if all.iter().any(|one| one.merges_tags || !one.profile.is_empty()) {
        return CommandBody::Terminal(TerminalChange::Register(app, all));
    }
    CommandBody::RegisterTerminals { app, terminals: all.into_iter().map(|one| one.terminal).collect() }
}

/// The message that the server has just announced with an empty one, and its memory.
fn read(
    announced: Result<Option<admin::RegisterRequest>, Status>,
    handover: &Handover,
) -> Result<Option<(EncodedRequest, Reserved)>, Status> {
    let Handed { encoded, reserved } = handover.take();
    announced?.map(|_| Ok((EncodedRequest::read(encoded)?, reserved))).transpose()
}

/// What a message of a stream for the app `name` may be.
fn check_message(message: &EncodedRequest, name: &str) -> Result<(), Status> {
    if !message.app.is_empty() && message.app != name {
        let why = format!(
            "a message is for app {:?}, but the stream is for app {name:?}: use one stream for \
             each app",
            message.app
        );
        return Err(invalid(Reason::FieldInvalid, "app", why));
    }
    match message.terminals.len() {
        len if len > MESSAGE_MAX => Err(too_much(
            "terminals",
            len,
            MESSAGE_MAX,
            "terminals per message; split them into more messages",
        )),
        _ => Ok(()),
    }
}

/// What became of a command: its first item, how many, and the answer.
type Answer = (u64, u64, Result<Applied, Status>);

/// A stream being registered.
struct Run {
    services: Services,
    app: AppId,
    /// Not proposed yet; less than a command has.
    gathered: Chunk,
    intake: Intake,
    /// For `gathered`, while the stream brings nothing.
    kept: Reserved,
    /// Items taken from the stream.
    items: u64,
    in_flight: FuturesOrdered<Pin<Box<dyn Future<Output = Answer> + Send>>>,
    registered: u64,
    updated: u64,
    /// The first one.
    warning: Option<String>,
}

impl Run {
    fn new(services: Services, app: AppId, intake: Intake) -> Self {
        let (gathered, kept, in_flight) = Default::default();
        Self {
            services,
            app,
            gathered,
            intake,
            kept,
            items: 0,
            in_flight,
            registered: 0,
            updated: 0,
            warning: None,
        }
    }

    async fn add(&mut self, terminals: Vec<Bytes>) -> Result<(), Box<Stop>> {
        for encoded in terminals {
            let item = usize::try_from(self.items).unwrap_or(usize::MAX);
            let terminal =
                self.services.checked_terminal(self.app, item, &encoded).map(Requested::into_owned);
            self.gathered.push(terminal.map_err(|wrong| self.stop_here(&wrong))?, encoded.len());
            self.items += 1;
            if self.gathered.is_full() {
                self.propose_gathered().await?;
            }
        }
        self.kept = Reserved::default();
        match self.intake.reserve_received(self.gathered.cost()) {
            Ok(kept) => self.kept = kept,
            Err(_) => self.propose_gathered().await?,
        }
        Ok(())
    }

    /// Waits for room: the caller's stream is read no faster than the log takes it.
    async fn propose_gathered(&mut self) -> Result<(), Box<Stop>> {
        let mut chunk = std::mem::take(&mut self.gathered).terminals;
        while !chunk.is_empty() {
            self.propose_next(&mut chunk).await?;
        }
        Ok(())
    }

    /// Proposes one command from the front of `chunk`, which holds the last items that were taken from the stream.
    async fn propose_next(&mut self, chunk: &mut Vec<Registration>) -> Result<(), Box<Stop>> {
        let first = self.items - chunk.len() as u64;
        if self.services.group().disk_full() {
            return Err(stop(first, &status::disk_full()));
        }
        while self.in_flight.len() >= IN_FLIGHT_MAX {
            if let Some(answer) = self.in_flight.next().await {
                self.take(answer)?;
            }
        }
        let (terminals, leaving) = self.services.next_command(self.app, chunk);
        let len = terminals.len() as u64;
        self.warning = self
            .warning
            .take()
            .or_else(|| terminals.iter().find_map(|one| spelling::of_terminal(&one.terminal)));
        let deferred = DeferredWork::from_now(&self.services.tables, QueueId::SignOuts(self.app));
        // The command is encoded at once, so that no answer holds its terminals.
        let body = command(self.app, terminals);
        let proposed = self.services.control.change_users(leaving, body).await;
        self.in_flight.push_back(Box::pin(async move {
            let answer = proposed.one().await.map_err(status::propose);
            deferred.finished().await;
            (first, len, answer)
        }));
        match self.in_flight.next().now_or_never().flatten() {
            Some(answer) => self.take(answer),
            None => Ok(()),
        }
    }

    fn take(&mut self, (first, len, answer): Answer) -> Result<(), Box<Stop>> {
        match answer {
            Ok(Applied::Registered { new, .. }) => {
                self.registered += new;
                self.updated += len - new;
                Ok(())
            }
            Ok(other) => Err(stop(first, &status::unexpected(&other))),
            Err(failed) => Err(stop(first, &failed)),
        }
    }

    /// The next item is wrong, or there is none though the stream has not ended.
    fn stop_here(&self, why: &Status) -> Box<Stop> {
        stop(self.items, why)
    }

    /// Proposes what is before the stop and waits for everything under way: the first failure counts.
    async fn finish(mut self, stopped: Option<Box<Stop>>) -> RegisterStreamResponse {
        let mut stops = Vec::from_iter(stopped);
        if stops.first().is_none_or(|stop| stop.item == self.items) {
            stops.extend(self.propose_gathered().await.err());
        }
        while let Some(answer) = self.in_flight.next().await {
            stops.extend(self.take(answer).err());
        }
        let stopped = stops.into_iter().min_by_key(|stop| stop.item).map(|stop| *stop);
        let warnings = self.warning.take().into_iter().collect();
        RegisterStreamResponse { registered: self.registered, updated: self.updated, stopped, warnings }
    }
}

fn stop(item: u64, status: &Status) -> Box<Stop> {
    let ErrorInfo { reason, metadata, .. } = reason::info(status);
    Box::new(Stop {
        item,
        code: status::code_name(status.code()).to_owned(),
        message: status.message().to_owned(),
        reason,
        metadata,
    })
}
