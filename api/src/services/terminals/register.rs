//! Registering terminals: in commands of bounded size, so that pushes behind them do not wait long.

use std::{collections::VecDeque, pin::Pin};

use cluster_proto::{
    AppId, TerminalNo,
    admin::{self, RegisterStreamResponse, Stop},
    command::NewTerminal,
};
use futures_util::{
    FutureExt as _, StreamExt as _,
    stream::{FuturesOrdered, Stream},
};
use raft_store::{Applied, CommandBody};
use tonic::Status;
use tonic_types::ErrorInfo;

use crate::{
    auth::LastingCaller,
    reason::{self, Reason},
    services::{
        Services,
        validate::{self, invalid, too_much},
    },
    status,
};

/// Terminals in one command, and their bytes.
const CHUNK: usize = 5_000;
const CHUNK_BYTES: usize = 512 * 1024;
/// Commands of one stream under way.
const IN_FLIGHT_MAX: usize = 8;
/// Most terminals in one message of a stream.
const MESSAGE_MAX: usize = 100_000;

impl Services {
    /// Registers in chunks: their numbers in order, and how many are new. Registering is repeatable, so a call
    /// that was lost half-way is simply made again.
    pub(super) async fn register_all(
        &self,
        app: AppId,
        terminals: Vec<NewTerminal>,
    ) -> Result<(Vec<TerminalNo>, u64), Status> {
        if self.group().disk_full() {
            return Err(status::disk_full());
        }
        self.refuse_bridges(app, terminals.iter().map(|terminal| &terminal.id))?;
        let (mut all, mut registered, len) = (Vec::with_capacity(terminals.len()), 0, terminals.len());
        let mut rest = VecDeque::from(terminals);
        while !rest.is_empty() {
            let body = CommandBody::RegisterTerminals { app, terminals: chunk(&mut rest) };
            let failed = match self.propose(body).await {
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
        Ok((all, registered))
    }

    /// Registers what a stream brings. Only a wrong beginning is an error: once something is done, the answer says how
    /// much, and where it stopped.
    pub(super) async fn register_from(
        &self,
        mut caller: LastingCaller,
        mut messages: impl Stream<Item = Result<admin::RegisterRequest, Status>> + Unpin,
    ) -> Result<RegisterStreamResponse, Status> {
        let Some(mut message) = caller.next(&mut messages).await? else {
            let why = "the stream has no message: send the terminals to register";
            return Err(invalid(Reason::FieldMissing, "terminals", why));
        };
        let name = validate::app_name(&message.app).to_owned();
        caller.known().in_app(&name)?;
        let app = self.app(&name).await?;
        let mut run = Run::new(self.clone(), app);
        loop {
            let added = match check_message(&message, &name) {
                Ok(()) => run.add(message.terminals).await,
                Err(wrong) => Err(run.stop_here(&wrong)),
            };
            let stopped = match added {
                Err(stop) => Some(stop),
                Ok(()) => match caller.next(&mut messages).await {
                    Ok(None) => None,
                    Ok(Some(next)) => {
                        message = next;
                        continue;
                    }
                    Err(ended) => Some(run.stop_here(&ended)),
                },
            };
            let answer = run.finish(stopped).await;
            let RegisterStreamResponse { registered, updated, ref stopped } = answer;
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

/// What a message of a stream for the app `name` may be.
fn check_message(message: &admin::RegisterRequest, name: &str) -> Result<(), Status> {
    if !message.app.is_empty() && message.app != name {
        let why = format!("a message is for app {:?}: one stream is for one app, here {name:?}", message.app);
        return Err(invalid(Reason::FieldInvalid, "app", why));
    }
    match message.terminals.len() {
        len if len > MESSAGE_MAX => {
            Err(too_much("terminals", len, MESSAGE_MAX, "in a message; send more of them"))
        }
        _ => Ok(()),
    }
}

/// The next command's terminals; at least one, if there is one.
fn chunk(rest: &mut VecDeque<NewTerminal>) -> Vec<NewTerminal> {
    let mut bytes = 0;
    let fits = rest.iter().take(CHUNK).take_while(|new| {
        bytes += size(new);
        bytes <= CHUNK_BYTES
    });
    let len = fits.count().max(1).min(rest.len());
    rest.drain(..len).collect()
}

fn size(new: &NewTerminal) -> usize {
    let tags = new.tags.iter().flatten().map(|(key, value)| key.len() + value.len()).sum::<usize>();
    new.id.as_str().len() + tags + new.alias.as_ref().map_or(0, String::len)
}

/// What became of a command: its first item, how many, and the answer.
type Answer = (u64, u64, Result<Applied, Status>);

/// A stream being registered.
struct Run {
    services: Services,
    app: AppId,
    /// Not proposed yet; less than a command has.
    gathered: Vec<NewTerminal>,
    bytes: usize,
    /// Items taken from the stream.
    items: u64,
    in_flight: FuturesOrdered<Pin<Box<dyn Future<Output = Answer> + Send>>>,
    registered: u64,
    updated: u64,
}

impl Run {
    fn new(services: Services, app: AppId) -> Self {
        let (gathered, in_flight) = (Vec::new(), FuturesOrdered::new());
        Self { services, app, gathered, bytes: 0, items: 0, in_flight, registered: 0, updated: 0 }
    }

    async fn add(&mut self, terminals: Vec<admin::NewTerminal>) -> Result<(), Box<Stop>> {
        for terminal in terminals {
            let item = usize::try_from(self.items).unwrap_or(usize::MAX);
            let terminal = validate::new_terminal(item, terminal).map_err(|wrong| self.stop_here(&wrong))?;
            self.bytes += size(&terminal);
            self.gathered.push(terminal);
            self.items += 1;
            if self.gathered.len() >= CHUNK || self.bytes >= CHUNK_BYTES {
                self.propose_gathered().await?;
            }
        }
        Ok(())
    }

    /// Waits for room: the caller's stream is read no faster than the log takes it.
    async fn propose_gathered(&mut self) -> Result<(), Box<Stop>> {
        let terminals = std::mem::take(&mut self.gathered);
        self.bytes = 0;
        if terminals.is_empty() {
            return Ok(());
        }
        let len = terminals.len() as u64;
        let first = self.items - len;
        if self.services.group().disk_full() {
            return Err(stop(first, &status::disk_full()));
        }
        while self.in_flight.len() >= IN_FLIGHT_MAX {
            if let Some(answer) = self.in_flight.next().await {
                self.take(answer)?;
            }
        }
        let (services, app) = (self.services.clone(), self.app);
        self.in_flight.push_back(Box::pin(async move {
            let body = CommandBody::RegisterTerminals { app, terminals };
            (first, len, services.propose(body).await)
        }));
        // The first poll proposes it: the stream may bring nothing for long.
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
        RegisterStreamResponse { registered: self.registered, updated: self.updated, stopped }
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
