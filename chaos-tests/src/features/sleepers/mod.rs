//! A third app, with phones that never connect, a television that asks for metadata, and a terminal that nothing reaches.
//!
//! Three pushes with a fallback precede each fault, so no rollback may lose them, and the fault interrupts what follows:
//!
//! - a paced one wakes the phones;
//! - the television acknowledges the second, so only the absent terminal may be handed over;
//! - the third is recalled, so nobody may be handed over, and the television must be told.
//!
//! From level 9 the app has a small budget, every second fault finds its fallback paused, and a restore loses a receipt and a
//! posted push.

mod hand_overs;
mod lost_period;
mod natives;
mod phone;
mod television;
mod wakes;

use anyhow::{Context as _, Result, ensure};
use cluster_proto::Level;
use harness::{
    cluster::{Cluster, READY_LIMIT, wait_until},
    mock_server::MockServer,
};
use serde_json::Value;
use tokio::sync::watch;
use wake_mocks::{Kind, Mock};

use self::{hand_overs::HandOvers, natives::Natives, phone::Phone, television::Television};
pub(crate) use self::{lost_period::LostPeriod, natives::APP as NATIVES_APP};
use super::{RETRY_LIMIT, webhooks};
use crate::{api::Api, faults::Fault, phones};

pub(crate) const APP: &str = "sleepers";
const PHONES: usize = 6;
/// It has no address, and never connects.
const ABSENT: &str = "absent";
/// The faults after which the television, which reconnects at once, must not be handed over.
const OUTAGES: [Fault; 7] = [
    Fault::KillLeader,
    Fault::KillFollower,
    Fault::KillEdge,
    Fault::KillAll,
    Fault::LoseAllPower,
    Fault::Restore,
    Fault::Recover,
];

#[derive(Debug)]
pub(crate) struct Sleepers {
    phones: Vec<Phone>,
    natives: Natives,
    television: Television,
    hand_overs: watch::Sender<HandOvers>,
    _webhook: MockServer,
    /// The pushes that wake, one for each fault.
    waking: Vec<u64>,
    is_level_9: bool,
    /// One for each restore.
    lost_periods: Vec<LostPeriod>,
}

impl Sleepers {
    /// The nodes must be configured for `mock`.
    pub(crate) async fn start(cluster: &Cluster, mock: &Mock) -> Result<Self> {
        cluster.command(&["app", "create", APP]).await?;
        phones::set_services(cluster, mock, APP).await?;
        // A Web Push endpoint needs a host name, which the nodes' own network does not have.
        let third = if cluster.network.is_some() { Kind::ApnsSandbox } else { Kind::WebPush };
        let kinds = [Kind::Fcm, Kind::Apns, third].into_iter().cycle().take(PHONES).enumerate();
        let phones =
            kinds.map(|(n, kind)| Phone::new(format!("phone-{n}"), mock.device(kind), n == 0)).collect();
        let hand_overs = watch::Sender::new(HandOvers::default());
        let posted = hand_overs.clone();
        let webhook =
            webhooks::listen(super::host(cluster), move |data| posted.send_modify(|it| it.record(data)));
        command(cluster, &format!("webhook set --fallback {}", webhook.url())).await?;
        for id in [ABSENT, television::ID] {
            command(cluster, &format!("terminal register {id}")).await?;
        }
        let television = Television::start(cluster);
        let mut sleepers = Self {
            phones,
            natives: Natives::prepare(cluster, mock).await?,
            television,
            hand_overs,
            _webhook: webhook,
            waking: Vec::new(),
            is_level_9: false,
            lost_periods: Vec::new(),
        };
        sleepers.sign_in(cluster).await?;
        Ok(sleepers)
    }

    async fn sign_in(&mut self, cluster: &Cluster) -> Result<()> {
        for phone in &mut self.phones {
            phone.register(cluster).await?;
        }
        let issued = command(cluster, &format!("terminal credential {} --ttl 365d", television::ID)).await?;
        self.television.set_credential(issued["token"].as_str().context("the credential has no token")?);
        Ok(())
    }

    /// Sends the pushes that this fault interrupts. Returns what must happen after the backup of a restore.
    pub(crate) async fn before(
        &mut self,
        cluster: &Cluster,
        api: &Api,
        fault: Fault,
    ) -> Result<Option<LostPeriod>> {
        let lost_period = self.limit_fallback(cluster, api, fault).await?;
        let options = format!("--to terminal:{ABSENT},{}", television::ID);
        let acknowledged = self.push(cluster, "acknowledged", &options).await?;
        let recalled = self.push(cluster, "recalled", &options).await?;
        let status = wait_until("the television acknowledges", READY_LIMIT, async || {
            let status = command(cluster, &format!("status {acknowledged}")).await?;
            Ok((status["delivered"] == 1 && self.television.has_received(recalled)).then_some(status))
        })
        .await?;
        self.expect(acknowledged, &[ABSENT], handed_over(&status)? == 0);

        let term = api.cluster_status().await?.term;
        let waking = self.push(cluster, "waking", "--to all --wake --over 3s").await?;
        self.expect(waking, &[ABSENT], false);
        let is_strict = self.is_level_9 && OUTAGES.contains(&fault);
        self.hand_overs.send_modify(|it| it.note_reachable(waking, television::ID, is_strict));
        self.phones.iter_mut().for_each(|phone| phone.expect(waking, term, fault));
        self.waking.push(waking);

        command(cluster, &format!("recall {recalled}")).await?;
        self.television.expect_recall(recalled);
        if handed_over(&command(cluster, &format!("status {recalled}")).await?)? == 0 {
            self.expect(recalled, &[], true);
        }
        if self.is_level_9 {
            self.natives.push(cluster).await?;
        }
        // Retiring a key voids the addresses that were registered with it.
        if fault == Fault::RotateKey {
            self.natives.wait_sent(cluster).await?;
            self.wait_woken().await?;
        }
        Ok(lost_period)
    }

    async fn limit_fallback(
        &mut self,
        cluster: &Cluster,
        api: &Api,
        fault: Fault,
    ) -> Result<Option<LostPeriod>> {
        if !self.is_level_9 {
            if api.cluster_status().await?.level < Level::V0_4.number() {
                return Ok(None);
            }
            command(cluster, "fallback set --budget 5 --per 1s --outage-wait 10s").await?;
            self.is_level_9 = true;
        }
        if fault != Fault::Restore {
            if self.waking.len().is_multiple_of(2) {
                command(cluster, "fallback pause").await?;
            }
            return Ok(None);
        }
        let (phone, key) = (&self.phones[1], format!("reported-{}", self.waking.len()));
        let push = format!(
            "push --to terminal:{} --title {key} --idempotency-key {key} --fallback-after 30s",
            phone.id
        );
        let reported = command(cluster, &push).await?["push"].as_u64().context("the push has no id")?;
        let lost =
            LostPeriod { reported, inbox_secret: phone.secret.clone(), hand_overs: self.hand_overs.clone() };
        self.lost_periods.push(lost.clone());
        Ok(Some(lost))
    }

    /// Ends a pause, and sends the held fallbacks, except those whose receipts are known to be lost.
    async fn release_fallback(&self, cluster: &Cluster, fault: Fault) -> Result<()> {
        let state = command(cluster, "fallback resume").await?;
        for held in state["held"].as_array().context("the fallback has no list of held pushes")? {
            if self.lost_periods.iter().all(|lost| held["push"] != lost.reported) {
                command(cluster, &format!("fallback send-held {}", held["push"])).await?;
            }
        }
        if let Some(lost) = self.lost_periods.last().filter(|_| fault == Fault::Restore) {
            lost.push(cluster).await?;
        }
        Ok(())
    }

    /// A fallback whose receipt was lost must be held. Otherwise its deadline passes, which the checks then find.
    async fn discard_held(&self, cluster: &Cluster) -> Result<()> {
        for LostPeriod { reported, .. } in &self.lost_periods {
            wait_until("the fallback is held or past its deadline", RETRY_LIMIT, async || {
                let fallback = command(cluster, &format!("status {reported}")).await?["fallback"].take();
                Ok((fallback["held"] == true || fallback["waiting"] == false).then_some(()))
            })
            .await?;
            command(cluster, &format!("fallback discard-held {reported}")).await?;
        }
        Ok(())
    }

    async fn push(&self, cluster: &Cluster, kind: &str, options: &str) -> Result<u64> {
        let title = format!("{kind}-{}", self.waking.len());
        let push = format!("push {options} --title {title} --idempotency-key {title} --fallback-after 2s");
        let push = command(cluster, &push).await?["push"].as_u64().context("the push has no id")?;
        self.television.expect(push, title);
        Ok(push)
    }

    fn expect(&self, push: u64, terminals: &[&str], is_exact: bool) {
        self.hand_overs.send_modify(|it| it.expect(push, terminals.iter().copied(), is_exact));
    }

    /// After each fault, when all nodes are ready.
    pub(crate) async fn after(&mut self, cluster: &Cluster, api: &Api, fault: Fault) -> Result<()> {
        if self.is_level_9 {
            self.release_fallback(cluster, fault).await?;
        }
        self.wait_phones_posted(cluster).await?;
        if fault == Fault::RotateKey {
            self.sign_in(cluster).await?;
        }
        self.use_inboxes(cluster, api).await
    }

    /// No phone has reported the last push yet, so the webhook must get each one that has the mark.
    async fn wait_phones_posted(&self, cluster: &Cluster) -> Result<()> {
        let Some(&push) = self.waking.last() else { return Ok(()) };
        let listed = command(cluster, &format!("status {push} --terminals handed-over")).await?;
        let marked = listed["terminals"].as_array().context("the list has no terminals")?;
        let phones = || marked.iter().filter_map(Value::as_str).filter(|id| *id != television::ID);
        wait_for_none(|| phones().filter_map(|id| self.hand_overs.borrow().missing_one(push, id)).collect())
            .await
    }

    async fn use_inboxes(&mut self, cluster: &Cluster, api: &Api) -> Result<()> {
        for (phone, node) in self.phones.iter_mut().zip(cluster.nodes.iter().cycle()) {
            phone.use_inbox(node.at(node.ports.ws), api).await?;
        }
        Ok(())
    }

    async fn wait_woken(&self) -> Result<()> {
        wait_for_none(|| self.phones.iter().flat_map(Phone::missing).collect()).await
    }

    /// Waits for everything that is owed, runs the checks, and returns the totals.
    pub(crate) async fn finish(mut self, cluster: &Cluster, api: &Api, mock: &Mock) -> Result<String> {
        self.discard_held(cluster).await?;
        let native = self.natives.wait_sent(cluster).await?;
        self.wait_woken().await?;
        self.use_inboxes(cluster, api).await?;
        wait_for_none(|| self.television.missing()).await?;
        for push in &self.waking {
            let what = format!("push {push} is delivered to all but {ABSENT}, and past its deadlines");
            wait_until(&what, READY_LIMIT, async || {
                let status = command(cluster, &format!("status {push}")).await?;
                let is_done = status["delivered"] == PHONES + 1 && status["fallback"]["waiting"] == false;
                Ok(is_done.then_some(()))
            })
            .await?;
        }
        wait_for_none(|| self.hand_overs.borrow().missing()).await?;

        let hand_overs = self.hand_overs.borrow();
        let mut found = [mock.violations(), self.television.violations(), hand_overs.violations()].concat();
        found.extend(self.phones.iter().flat_map(Phone::violations));
        ensure!(found.is_empty(), "{}; in all, {}", found.join("; "), *hand_overs);
        let (recalls, wakes) = (self.waking.len(), self.waking.len() * PHONES);
        let repeated = self.phones.iter().flat_map(Phone::woken_by).count().saturating_sub(wakes);
        Ok(format!(
            "{wakes} wakes and {repeated} repetitions; {native} native wakes; {}; {recalls} recall notices",
            *hand_overs
        ))
    }
}

async fn wait_for_none(missing: impl Fn() -> Vec<String>) -> Result<()> {
    let is_complete = async || Ok(missing().is_empty().then_some(()));
    wait_until("nothing is missing", RETRY_LIMIT, is_complete).await.with_context(|| missing().join("; "))
}

fn handed_over(status: &Value) -> Result<u64> {
    status["fallback"]["handed_over"]
        .as_u64()
        .with_context(|| format!("the status has no fallback: {status}"))
}

/// Returns the push id in an envelope or in metadata.
fn id_of(envelope: &Value) -> Option<u64> {
    envelope["id"].as_str()?.parse().ok()
}

async fn command(cluster: &Cluster, words: &str) -> Result<Value> {
    cluster.command(&words.split(' ').chain(["--app", APP]).collect::<Vec<_>>()).await
}
