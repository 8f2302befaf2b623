//! Runs the login steps for an edge, and applies the ACL rules of apps.
//!
//! ```text
//!  shard ── Job ──► login worker (own thread) ──► hook, issuer; threads for slow hashes
//!    ▲               │   └── hub ──► leader: users, revocations, attributes
//!    └── Decided ────┘
//! ```
//! The only state is the [`Policy`], which the leader sends. A decision is used only if neither the policy nor the
//! login's user has changed since the login began. Existing connections are checked again after every change.

mod generation;
mod leader;
mod servers;
mod voided;
mod worker;

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use arc_swap::{ArcSwap, Guard};
use cluster_proto::{
    AppId,
    login::{Logins as LoginSettings, OptionsByStep, RevocationList, TopicRule},
    rows::Attributes,
};
use fabric_core::mqtt::{Grant, rules};
use login::Chain;
use net::tls::ClientCertificate;
use tokio::sync::watch;

use self::generation::Generation;
pub(crate) use self::{leader::Question, worker::LoginWorker};
use crate::messages::Job;

/// The login state that the shards, the hub and the login worker share.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    policy: ArcSwap<Policy>,
    pub(crate) generation: Generation,
    /// The latest [`cluster_proto::login::LoginCounts::voided`]; `None` until a leader has sent it.
    voided: watch::Sender<Option<u64>>,
    /// Whether a leader has sent the policy. Until then, no client is admitted.
    has_policy: watch::Sender<bool>,
    has_sign_outs: AtomicBool,
    login_worker: OnceLock<LoginWorker>,
}

/// The login steps, ACL rules and certificate revocation lists that the leader last sent.
#[derive(Debug, Default)]
pub(crate) struct Policy {
    pub(crate) chain: Chain,
    rules: HashMap<AppId, Vec<TopicRule>>,
    revoked: Vec<RevocationList>,
}

impl Logins {
    pub(crate) fn policy(&self) -> Guard<Arc<Policy>> {
        self.policy.load()
    }

    pub(crate) fn has_policy(&self) -> bool {
        self.generation.get() > 0
    }

    pub(crate) fn set_login_worker(&self, login_worker: LoginWorker) {
        // This is called only once, when the edge starts.
        let _ = self.login_worker.set(login_worker);
    }

    /// Passes `job` to the login worker. Returns it as the error if there is no worker or too many logins are pending.
    pub(crate) fn begin(self: &Arc<Self>, job: Job) -> Result<(), Box<Job>> {
        match self.login_worker.get() {
            Some(login_worker) => login_worker.begin(self, job),
            None => Err(Box::new(job)),
        }
    }

    /// Replaces the policy. Returns the apps whose rules changed, or `None` if no open connection can be affected.
    pub(crate) fn follow(
        &self,
        settings: LoginSettings,
        options: &OptionsByStep,
        apps: Vec<(AppId, String)>,
    ) -> Option<HashSet<AppId>> {
        let old = self.policy.load_full();
        let ids: Vec<_> = settings.steps.iter().map(|step| step.id).collect();
        let chain = old.chain.with(settings.steps, options, apps);
        let new = Arc::new(Policy {
            chain,
            rules: settings.rules.into_iter().collect(),
            revoked: settings.revoked,
        });
        let apps = old.rules.keys().chain(new.rules.keys()).copied();
        let changed: HashSet<_> = apps.filter(|app| old.rules.get(app) != new.rules.get(app)).collect();
        let concerns =
            !changed.is_empty() || old.revoked != new.revoked || old.chain.ids().any(|id| !ids.contains(&id));
        self.policy.store(new);
        self.generation.raise(None);
        self.has_policy.send_replace(true);
        concerns.then_some(changed)
    }

    pub(crate) fn set_has_sign_outs(&self, has_sign_outs: bool) {
        self.has_sign_outs.store(has_sign_outs, Ordering::Relaxed);
    }

    /// Returns whether `grant` is for a client certificate that the leader must admit: to record that the terminal has
    /// proven its id, so that no user of a login step can claim it, or to assign its issue time after a sign-out.
    pub(crate) fn needs_admission(&self, grant: &Grant) -> bool {
        is_by_certificate(grant)
            && (self.has_sign_outs.load(Ordering::Relaxed) || self.policy().chain.ids().next().is_some())
    }

    pub(crate) fn follow_voided(&self, count: u64) {
        self.voided.send_replace(Some(count));
    }
}

pub(crate) fn is_by_certificate(grant: &Grant) -> bool {
    grant.login.is_none() && grant.no.is_none() && grant.credential_issued_at != 0
}

impl Policy {
    pub(crate) fn is_revoked(&self, shown: Option<&ClientCertificate>) -> bool {
        shown.is_some_and(|shown| login::certificate::is_revoked(&self.revoked, &shown.marks))
    }

    /// Returns whether [`Self::apply_rules`] needs the terminal's attributes.
    pub(crate) fn needs_attributes(&self, grant: &Grant) -> bool {
        grant.permissions.follows_rules()
            && grant.rules(self.of(grant.app)).into_iter().any(rules::need_attributes)
    }

    pub(crate) fn apply_rules(&self, grant: &mut Grant, attributes: &Attributes) {
        grant.apply_rules(self.of(grant.app), attributes);
    }

    fn of(&self, app: AppId) -> &[TopicRule] {
        self.rules.get(&app).map_or(&[], Vec::as_slice)
    }
}
