//! Runs the cluster's login steps in order for one login attempt, and combines their verdicts.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use cluster_proto::{
    AppId, TerminalId,
    link::ListenerKind,
    login::{LoginApp, LoginMethod, LoginStep, OptionsByStep, StepOptions},
};
use futures_util::future::{join, join_all};
use health::{Checks, Kind};
use tokio::time::timeout;

use crate::{
    Attempt, Decision, StepRefusal, Tally, Users, Verdict,
    account::{Waiting, account},
    certificate::Certificate,
    claims::{self, Proof},
    hook::Hook,
    jwt::{self, Jwt},
    passwd::{self, Hasher},
    required,
    turns::{PATIENCE, Turns},
};

const ENDED: &str = "an earlier step has ended the login for its app";
const SLOWED: &str = "the login is rate limited after too many wrong passwords; retry later";

/// The login steps of a cluster in their order, with their caches. The default has no steps.
#[derive(Debug, Default)]
pub struct Chain {
    steps: Vec<Arc<Ready>>,
    apps: HashMap<String, AppId>,
    hasher: Arc<Hasher>,
    waiting: Arc<Waiting>,
    /// Whether the steps are of several accounts. Otherwise no room is kept for others.
    is_shared: bool,
}

/// A step, with what it has fetched and remembers.
#[derive(Debug)]
struct Ready {
    step: LoginStep,
    options: StepOptions,
    method: Result<Method, String>,
}

#[derive(Debug)]
enum Method {
    Passwd(AppId, bool),
    Jwt(Jwt),
    Hook(Box<Hook>),
    Certificate(Certificate),
}

/// Why a step could never let anybody in.
pub fn check(step: &LoginStep, options: &StepOptions) -> Result<(), String> {
    options.required.iter().try_for_each(|(_, value)| required::check(value))?;
    method(step).map(drop)
}

fn method(step: &LoginStep) -> Result<Method, String> {
    Ok(match (&step.method, &step.app) {
        (LoginMethod::Passwd { by_client_id }, LoginApp::Fixed(app)) => Method::Passwd(*app, *by_client_id),
        (LoginMethod::Passwd { .. }, _) => {
            return Err(
                "a passwd step needs a fixed app: its users belong to one app and have no claims".to_owned()
            );
        }
        (LoginMethod::Jwt { keys, issuer, audiences }, _) => {
            Method::Jwt(Jwt::new(keys, issuer, audiences, &step.trust)?)
        }
        (LoginMethod::Hook(hook), _) => Method::Hook(Box::new(Hook::new(hook, &step.trust)?)),
        (LoginMethod::Certificate, _) => Method::Certificate(Certificate::new(&step.trust)?),
    })
}

impl Chain {
    /// The chain of these steps. Those that this one has too keep what they remember.
    pub fn with(&self, steps: Vec<LoginStep>, options: &OptionsByStep, apps: Vec<(AppId, String)>) -> Self {
        let ready = |step: LoginStep| {
            let options = options.of(step.id).cloned().unwrap_or_default();
            match self.steps.iter().find(|ready| ready.step == step && ready.options == options) {
                Some(ready) => Arc::clone(ready),
                None => Arc::new(Ready { method: method(&step), step, options }),
            }
        };
        Self {
            is_shared: steps.windows(2).any(|pair| account(&pair[0]) != account(&pair[1])),
            waiting: Arc::clone(&self.waiting),
            steps: steps.into_iter().map(ready).collect(),
            apps: apps.into_iter().map(|(app, name)| (name, app)).collect(),
            hasher: Arc::clone(&self.hasher),
        }
    }

    /// Whether any step would be asked.
    pub fn asks(&self, listener: ListenerKind, client_id: &str) -> bool {
        self.steps.iter().any(|ready| is_not_for(&ready.step, listener, client_id).is_none())
    }

    /// Of its steps.
    pub fn ids(&self) -> impl Iterator<Item = u64> {
        self.steps.iter().map(|ready| ready.step.id)
    }

    /// Runs one round of `checks` over the hooks and key sets. With `probes`, idle servers are contacted too.
    pub async fn report_health(&self, checks: &mut Checks, probes: bool) {
        let (mut hooks, mut key_sets) = (Vec::new(), Vec::new());
        for ready in self.steps.iter() {
            let app = self.apps.iter().find(|(_, app)| ready.step.app == LoginApp::Fixed(**app));
            let app = app.map_or("", |(name, _)| name.as_str());
            match &ready.method {
                Ok(Method::Hook(hook)) => {
                    let check = checks.get(Kind::LoginHook, app, &ready.step.name).clone();
                    hooks.push(async move { hook.report_health(&check, probes).await });
                }
                Ok(Method::Jwt(jwt)) => {
                    let Some(key_set) = jwt.key_set() else { continue };
                    let check = checks.get(Kind::KeySet, app, &ready.step.name).clone();
                    key_sets.push(async move { check.record(&key_set.health(probes).await) });
                }
                // An unusable step, as during the pause after a restore, calls no server either.
                Ok(Method::Passwd(..) | Method::Certificate(_)) | Err(_) => {}
            }
        }
        join(join_all(hooks), join_all(key_sets)).await;
        checks.sweep();
    }

    /// The first yes; else the weightiest no. `tell` hears what each step says, or why it is not asked.
    ///
    /// A no ends the steps of its app only: no app can keep out the terminals of another. A step that takes the app from
    /// a claim is one of every app.
    ///
    /// With a `tally`, guesses are counted, and the steps of an app that had too many are busy.
    pub async fn decide(
        &self,
        attempt: &Attempt,
        users: &impl Users,
        now_s: u64,
        mut tally: Option<&mut Tally<'_>>,
        mut tell: impl FnMut(&LoginStep, Result<&Verdict, &str>) + Send,
    ) -> Decision {
        let mut ended = Vec::new();
        let mut refusals = Vec::new();
        let mut all = Verdict::Pass("no login step knows the client".to_owned());
        let mut turns = Turns::new(self.steps.iter().map(Arc::as_ref));
        while let Some(ready) = turns.take() {
            let step = &ready.step;
            if let Some(why) = ready.skips(attempt).or(has_ended(&ended, &step.app).then_some(ENDED)) {
                tell(step, Err(why));
                continue;
            }
            let may_put_off = turns.may_put_off(step) && self.is_contested(ready, attempt);
            let patience = if may_put_off { PATIENCE } else { Duration::MAX };
            let asked = self.ask_unless_slowed(ready, attempt, users, now_s, tally.as_deref_mut());
            let Ok(said) = timeout(patience, asked).await else {
                turns.put_off(ready);
                continue;
            };
            let (app, terminal) = match (&said, &step.app) {
                (Some(Verdict::Allow(proof)), _) => claims::named(step, attempt, &self.apps, proof),
                (_, LoginApp::Fixed(app)) => (Some(*app), None),
                (_, LoginApp::Claim(_)) => (None, None),
            };
            let said =
                said.map(|said| said.and_then(|proof| self.judge(ready, attempt, proof, &ended, now_s)));
            tell(step, said.as_ref().ok_or(SLOWED));
            let verdict = said.unwrap_or_else(|| Verdict::Busy(SLOWED.to_owned()));
            match verdict {
                Verdict::Allow(_) => {
                    all = verdict;
                    break;
                }
                Verdict::Pass(_) => continue,
                _ => ended.push(step.app.clone()),
            }
            let is_judged = matches!(verdict, Verdict::Wrong(_) | Verdict::Deny(_) | Verdict::Expired(_));
            let why = format!("step {}: {}", step.name, verdict.why());
            refusals.push(StepRefusal { app, terminal, is_judged, why });
            // Whoever might have been let in is to try again.
            if !matches!(all, Verdict::Failed(_) | Verdict::Busy(_)) {
                all = verdict;
            }
        }
        if let Some(tally) = tally {
            tally.finish(&all);
        }
        let unable = refusals.iter().filter(|refusal| !refusal.is_judged).filter_map(|refusal| refusal.app);
        let undecided =
            unable.chain(turns.overtaken()).flat_map(|app| self.ids_in(app, attempt, &all)).collect();
        Decision { verdict: all, undecided, refusals }
    }

    /// The ids that an admitted device may have in `app`, as far as they are known without the proof of a step.
    ///
    /// An earlier app "knows" the device if it knows a terminal with the admitted id, with the client id, or with the
    /// id that its step takes from CONNECT by `--terminal` or `--require`.
    fn ids_in(&self, app: AppId, attempt: &Attempt, verdict: &Verdict) -> BTreeSet<(AppId, TerminalId)> {
        let Verdict::Allow(admitted) = verdict else { return BTreeSet::new() };
        let steps = self
            .steps
            .iter()
            .filter(|ready| ready.step.app == LoginApp::Fixed(app) && ready.skips(attempt).is_none());
        let named = steps.filter_map(|ready| claims::unproven_id((&ready.step, &ready.options), attempt));
        let client_id = TerminalId::new(attempt.client_id.clone()).ok();
        named.chain(client_id).chain([admitted.terminal.id.clone()]).map(|id| (app, id)).collect()
    }

    fn is_contested(&self, ready: &Ready, attempt: &Attempt) -> bool {
        matches!(ready.method, Ok(Method::Passwd(app, by_client_id)) if self.hasher.is_contested((app, by_client_id), attempt))
    }

    /// Whom a step's proof admits.
    fn judge(
        &self,
        ready: &Ready,
        attempt: &Attempt,
        proof: Proof,
        ended: &[LoginApp],
        now_s: u64,
    ) -> Verdict {
        if let Some(at_s) = proof.expires_at.filter(|at_s| *at_s <= now_s) {
            return Verdict::Expired(format!("the client's login expired {} s ago", now_s - at_s));
        }
        match claims::identity((&ready.step, &ready.options), attempt, &self.apps, proof) {
            Ok(who) if ended.contains(&LoginApp::Fixed(who.app)) => Verdict::Deny(ENDED.to_owned()),
            Ok(who) => Verdict::Allow(Box::new(who)),
            Err(why) => Verdict::Deny(why),
        }
    }

    async fn ask_unless_slowed(
        &self,
        ready @ Ready { step, .. }: &Ready,
        attempt: &Attempt,
        users: &impl Users,
        now_s: u64,
        tally: Option<&mut Tally<'_>>,
    ) -> Option<Verdict<Proof>> {
        let Some(tally) = tally else { return Some(self.ask(ready, attempt, users, now_s).await) };
        if tally.is_slowed(step) {
            return None;
        }
        let verdict = self.ask(ready, attempt, users, now_s).await;
        // Again, or many guesses at once would all be answered.
        if tally.is_slowed(step) {
            return None;
        }
        tally.note(step, &verdict);
        Some(verdict)
    }

    async fn ask(
        &self,
        Ready { step, method, .. }: &Ready,
        attempt: &Attempt,
        users: &impl Users,
        now_s: u64,
    ) -> Verdict<Proof> {
        let may_wait = match method {
            Ok(Method::Passwd(..)) => attempt.password.is_some(),
            Ok(Method::Jwt(_)) => attempt.password.as_deref().is_some_and(jwt::is_token),
            Ok(Method::Hook(_)) => true,
            Ok(Method::Certificate(_)) | Err(_) => false,
        };
        let place = (may_wait && self.is_shared).then(|| self.waiting.enter(account(step)));
        if matches!(place, Some(None)) {
            return Verdict::Busy("too many logins are waiting for the steps of this app".to_owned());
        }
        match method {
            Ok(Method::Passwd(app, by_client_id)) => {
                passwd::check(&self.hasher, users, (*app, *by_client_id), attempt).await
            }
            Ok(Method::Jwt(jwt)) => jwt.check(attempt, now_s).await,
            Ok(Method::Hook(hook)) => hook.check(attempt, now_s).await,
            Ok(Method::Certificate(certificate)) => certificate.check(attempt, now_s),
            Err(why) => Verdict::Failed(why.clone()),
        }
    }
}

impl AsRef<LoginStep> for Ready {
    fn as_ref(&self) -> &LoginStep {
        &self.step
    }
}

impl Ready {
    /// Why the step is not for this attempt.
    fn skips(&self, attempt: &Attempt) -> Option<&'static str> {
        is_not_for(&self.step, attempt.listener, &attempt.client_id).or_else(|| {
            let user = attempt.user.as_deref().unwrap_or_default();
            (!user.starts_with(&self.options.user_prefix)).then_some("the step is for other user names")
        })
    }
}

fn has_ended(ended: &[LoginApp], app: &LoginApp) -> bool {
    ended.iter().any(|ended| ended == app || matches!(ended, LoginApp::Claim(_)))
}

fn is_not_for(step: &LoginStep, listener: ListenerKind, client_id: &str) -> Option<&'static str> {
    if !step.listeners.is_empty() && !step.listeners.contains(&listener) {
        return Some("the step is for other listeners");
    }
    (!client_id.starts_with(&step.client_id_prefix)).then_some("the step is for other client ids")
}
