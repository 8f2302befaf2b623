//! The leader's task that obtains and renews the public certificate by ACME (RFC 8555).
//!
//! All its state is replicated, so a new leader continues with the same account and the same delays. `order` runs one
//! order, `http` carries its requests, and `schedule` computes the times.

mod http;
mod order;
mod schedule;

use std::{
    convert::Infallible,
    future::pending,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use cluster_proto::{
    Feature,
    acme::{AcmeCertificate, AcmeChange, AcmeState, AcmeTarget},
    audit::{Act, Actor, Shelf},
};
use control::ControlHandle;
use health::{Check, Kind};
use net::{Live, pem::CaSource};
use raft_store::{Command, CommandBody};
use tokio::time::{Instant, sleep};

use self::http::Http;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The pause after a failed write to the log, which could not record a delay.
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(30);
/// Between orders, the directory is fetched this often, so that an unreachable CA is found before a renewal.
const PROBE_EVERY: Duration = Duration::from_secs(3_600);
const PROBE_AFTER_FAILURE: Duration = Duration::from_secs(30);
/// The most characters of an error that are stored. It may quote the CA.
const ERROR_CHARS_MAX: usize = 600;

/// The settings of ACME.
#[derive(Clone, Debug, PartialEq)]
pub struct AcmeOptions {
    /// The certificate to obtain.
    pub target: AcmeTarget,
    /// The email address for the CA.
    pub contact: Option<String>,
    /// CAs to trust for the CA's server, in addition to those of the system.
    pub ca: Option<CaSource>,
    /// The port of the challenges. It only matters here because a change ends the delay after a failure.
    pub port: u16,
    /// Whether the directory is fetched between orders.
    pub probes: bool,
}

/// Keeps the public certificate current whenever this node leads.
pub async fn run(control: ControlHandle, mut options: Live<AcmeOptions>) {
    let mut leadership = control.group().leadership();
    loop {
        let now = *leadership.borrow_and_update();
        let goes_on = tokio::select! {
            goes_on = async { leadership.wait_for(|next| *next != now).await.is_ok() } => goes_on,
            never = Box::pin(lead(&control, &mut options)), if now.is_leader => match never {},
        };
        if !goes_on {
            return pending().await;
        }
    }
}

/// A change of the settings abandons the order in progress.
async fn lead(control: &ControlHandle, options: &mut Live<AcmeOptions>) -> Infallible {
    // A rehearsal has production's domains, and must neither call the CA nor send terminals there.
    if control.group().tables().is_rehearsal() {
        pending::<()>().await;
    }
    let check = Check::new(Kind::Acme, "");
    let (mut current, mut are_new) = (options.get(), false);
    loop {
        let keeper = Keeper { control, options: &current, check: &check, are_new, probed: None };
        let next = tokio::select! {
            next = options.changed_from(&current) => next,
            never = Box::pin(keeper.run()) => match never {},
        };
        (current, are_new) = (next, true);
    }
}

struct Keeper<'a> {
    control: &'a ControlHandle,
    options: &'a AcmeOptions,
    check: &'a Check,
    /// Whether the options have changed in this term, and the log does not record that yet.
    are_new: bool,
    /// When the next probe is due, and the result of the last.
    probed: Option<(Instant, Result<(), String>)>,
}

impl Keeper<'_> {
    async fn run(mut self) -> Infallible {
        loop {
            match self.step().await {
                Ok(()) if self.options.target.domains.is_empty() => pending().await,
                Ok(()) => sleep(LOOK_EVERY).await,
                Err(error) => {
                    self.check.warning(error);
                    sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        }
    }

    /// Does what is due, and records the health. Returns an error only if the log refuses a write.
    async fn step(&mut self) -> anyhow::Result<()> {
        let (tables, target) = (self.control.group().tables(), &self.options.target);
        let is_on = !target.domains.is_empty();
        if is_on && !tables.has(Feature::Acme) {
            self.check.warning("ACME needs level 9: finish the upgrade, and do not hold the level");
            return Ok(());
        }
        let mut state = tables.acme().unwrap_or_default();
        if state.target != *target || (self.are_new && is_on) {
            let change = AcmeChange::Configure(target.clone());
            commit(self.control, change.clone(), None).await?;
            state.change(change);
            self.are_new = false;
        }
        let is_due = schedule::is_due(&state, now_ms());
        if !is_on || tables.is_outbound_paused() {
            match is_due {
                true => self.check.warning("an order waits for `carillon cluster resume`"),
                false => self.check.ok(),
            }
        } else if is_due {
            self.attempt(&state).await?;
        } else if !state.attempts.error.is_empty() {
            match state.served().is_some_and(|certificate| now_ms() < certificate.until_ms) {
                true => self.check.warning(&state.attempts.error),
                false => self.check.problem(&state.attempts.error),
            }
        } else {
            let probed = self.probe().await;
            self.check.record(&probed);
        }
        Ok(())
    }

    async fn attempt(&mut self, state: &AcmeState) -> anyhow::Result<()> {
        let (ordered, retry_after) = match Http::new(self.options.ca.as_ref()) {
            Ok(http) => (order::run(self.control, self.options, state, &http).await, http.retry_after()),
            Err(error) => (Err(error), None),
        };
        match ordered {
            Ok(certificate) => {
                let act = self.act(&certificate);
                tracing::info!(target: "api::acme", names = act.what, "obtained a public certificate");
                self.probed = Some((Instant::now() + PROBE_EVERY, Ok(())));
                commit(self.control, AcmeChange::Issued(certificate), Some(act)).await
            }
            Err(error) => {
                let printable = |c: char| if c.is_control() { ' ' } else { c };
                let error: String =
                    format!("{error:#}").chars().take(ERROR_CHARS_MAX).map(printable).collect();
                tracing::warn!(target: "api::acme", "cannot obtain the public certificate: {error}");
                let not_before_ms = schedule::after_failure(&state.attempts, retry_after, now_ms());
                commit(self.control, AcmeChange::Failed { error, not_before_ms }, None).await
            }
        }
    }

    /// Returns the result of the last probe, after repeating it if that is due.
    async fn probe(&mut self) -> Result<(), String> {
        match &self.probed {
            _ if !self.options.probes => return Ok(()),
            Some((due, result)) if Instant::now() < *due => return result.clone(),
            _ => {}
        }
        let AcmeOptions { target, ca, .. } = self.options;
        let fetched = async { Http::new(ca.as_ref())?.fetch_directory(&target.directory).await };
        let result = fetched.await.map_err(|error| format!("{error:#}"));
        let pause = if result.is_ok() { PROBE_EVERY } else { PROBE_AFTER_FAILURE };
        self.probed = Some((Instant::now() + pause, result.clone()));
        result
    }

    fn act(&self, certificate: &AcmeCertificate) -> Act {
        Act {
            actor: Actor { name: format!("node {}", self.control.group().own().0), ..Actor::default() },
            action: "certificate.obtain".to_owned(),
            app: String::new(),
            what: certificate.names.join(","),
            shelf: Shelf::Administration,
        }
    }
}

async fn commit(control: &ControlHandle, change: AcmeChange, act: Option<Act>) -> anyhow::Result<()> {
    let body = CommandBody::Acme(Box::new(change)).audited(act);
    match control.group().propose(Command::own(body)).await {
        Ok(_) => Ok(()),
        Err(error) => anyhow::bail!("cannot write to the log: {error}"),
    }
}

/// Certificates have real dates, so this is not log time.
fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
