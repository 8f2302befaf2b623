//! Checks texts, quiet hours and changes of user for terminals that only wakes and the inbox reach.

use std::net::SocketAddrV4;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::Cluster;
use jiff::Timestamp;
use serde_json::json;
use wake_mocks::{Kind as Service, Mock};

use super::{APP, QUIET_MARGIN, command, phone::Phone, quiet_now};
use crate::{
    faults::{Fault, Kind},
    features::inbox,
    phones,
};

/// A new leader's time may be this far behind that of the last one.
const TIME_TOLERANCE_MS: i64 = 5_000;

#[derive(Debug)]
pub(super) struct Offline {
    /// In its quiet hours during each fault. It changes its language while a push is held.
    sleeper: Phone,
    /// Gets a new user with each fault.
    shared: Phone,
    last_users_secret: String,
    /// Its quiet hours begin by the clock, at `dusk`.
    watch: Phone,
    dusk: Timestamp,
    /// The title that is held for the watch. Rounds before dusk have none, so the run never waits for the clock.
    after_dusk: Option<String>,
    /// Counts the faults.
    round: usize,
}

impl Offline {
    pub(super) async fn start(cluster: &Cluster, mock: &Mock) -> Result<Self> {
        phones::set_services(cluster, mock, APP).await?;
        let mut offline = Self {
            sleeper: Phone::new("sleeper", mock.device(Service::Apns)),
            shared: Phone::new("shared", mock.device(Service::Fcm)),
            last_users_secret: String::new(),
            watch: Phone::new("watch", mock.device(Service::Fcm)),
            dusk: Timestamp::MAX,
            after_dusk: None,
            round: 0,
        };
        offline.sign_in(cluster).await?;
        offline.set_dusk(cluster).await?;
        Ok(offline)
    }

    async fn sign_in(&mut self, cluster: &Cluster) -> Result<()> {
        let driver = self.numbered("driver");
        self.shared.sign_in(cluster, &driver).await?;
        self.sleeper.sign_in(cluster, "fay").await?;
        self.watch.sign_in(cluster, "gus").await
    }

    async fn set_dusk(&mut self, cluster: &Cluster) -> Result<()> {
        self.dusk = Timestamp::from_second((Timestamp::now().as_second() / 60 + 1) * 60)?;
        let [from, to] = [self.dusk, self.dusk + QUIET_MARGIN].map(|at| at.strftime("%H:%M").to_string());
        self.watch.set_profile(cluster, &format!("--time-zone UTC --quiet-hours {from}-{to}")).await
    }

    /// Sends the pushes that this fault interrupts.
    pub(super) async fn before(&mut self, cluster: &Cluster, fault: Fault) -> Result<()> {
        let last_user = self.numbered("driver");
        self.round += 1;
        let push = self.begin_night(cluster).await?;
        // A clock fault may set the cluster's time back to before dusk.
        if fault.kind() != Kind::Clocks && self.is_after_dusk(cluster, push).await? {
            self.push(cluster, "late", "--to terminal:watch").await?;
            self.after_dusk = Some(self.numbered("late"));
        }
        self.change_user(cluster, &last_user).await?;
        // Retiring a key voids the addresses that were registered with it.
        if fault == Fault::RotateKey {
            self.sleeper.wait_woken().await?;
            self.shared.wait_woken().await?;
        }
        Ok(())
    }

    /// Returns the id of its last push.
    async fn begin_night(&mut self, cluster: &Cluster) -> Result<u64> {
        self.sleeper.set_profile(cluster, &format!("--language es {}", quiet_now())).await?;
        let [es, pt] = ["noticias", "novidades"].map(|name| json!({ "title": self.numbered(name) }));
        let texts = json!({ "es": es, "pt": pt });
        self.push(cluster, "news", &format!("--to terminal:sleeper --texts {texts}")).await?;
        self.sleeper.set_profile(cluster, "--language pt").await?;
        let alarm = self.numbered("alarm");
        self.sleeper.expect(alarm);
        self.push(cluster, "alarm", "--to terminal:sleeper --urgent").await
    }

    /// Both clocks must say so: after a fault, the cluster's may be wrong until it is corrected. `push` is a new one.
    async fn is_after_dusk(&self, cluster: &Cluster, push: u64) -> Result<bool> {
        let from_ms = self.dusk.as_millisecond() + TIME_TOLERANCE_MS;
        if Timestamp::now().as_millisecond() < from_ms {
            return Ok(false);
        }
        let status = command(cluster, &format!("status {push}")).await?;
        Ok(status["accepted_at_ms"].as_i64().context("the status has no time")? >= from_ms)
    }

    async fn change_user(&mut self, cluster: &Cluster, last: &str) -> Result<()> {
        // The quiet hours keep these wakes waiting, and end with their user.
        self.shared.set_profile(cluster, &quiet_now()).await?;
        self.push(cluster, "payslip", &format!("--to alias:{last}")).await?;
        self.push(cluster, "route", "--to terminal:shared").await?;
        self.last_users_secret.clone_from(&self.shared.secret);
        if self.signs_in_early() {
            self.greet_next_user(cluster).await
        } else {
            command(cluster, &format!("terminal sign-out shared --user {last}")).await.map(drop)
        }
    }

    /// The fault follows a sign-in in one round, and a sign-out in the next.
    fn signs_in_early(&self) -> bool {
        self.round.is_multiple_of(2)
    }

    async fn greet_next_user(&mut self, cluster: &Cluster) -> Result<()> {
        let [user, hello] = ["driver", "hello"].map(|name| self.numbered(name));
        self.shared.sign_in(cluster, &user).await?;
        self.shared.expect(hello);
        self.push(cluster, "hello", &format!("--to alias:{user}")).await.map(drop)
    }

    /// After each fault, when all nodes are ready.
    pub(super) async fn after(&mut self, cluster: &Cluster, fault: Fault) -> Result<()> {
        let node = &cluster.nodes[self.round % cluster.nodes.len()];
        let edge = node.at(node.ports.ws);
        let response = inbox::send(edge, &self.last_users_secret, "GET /inbox", "").await?;
        ensure!(response.status() == 401, "the last user's inbox secret got {response:?}");
        if fault == Fault::RotateKey {
            self.sign_in(cluster).await?;
        }
        if !self.signs_in_early() {
            self.greet_next_user(cluster).await?;
        }
        let news = self.numbered("noticias");
        end_night(cluster, edge, &mut self.sleeper, news).await?;
        if let Some(title) = self.after_dusk.take() {
            end_night(cluster, edge, &mut self.watch, title).await?;
            self.set_dusk(cluster).await?;
        }
        // Last, because the leader has reviewed its held wakes by now.
        self.shared.check(edge).await
    }

    fn numbered(&self, name: &str) -> String {
        format!("{name}-{}", self.round)
    }

    async fn push(&self, cluster: &Cluster, name: &str, options: &str) -> Result<u64> {
        let title = self.numbered(name);
        let push = format!(
            "push {options} --title {title} --idempotency-key {title} --ttl 1d --wake --wake-grace 1s"
        );
        command(cluster, &push).await?["push"].as_u64().context("the push has no id")
    }
}

/// Checks that a push was held, and that it arrives when the quiet hours end.
async fn end_night(cluster: &Cluster, edge: SocketAddrV4, phone: &mut Phone, held: String) -> Result<()> {
    phone.check(edge).await?;
    phone.expect(held);
    phone.set_profile(cluster, "--quiet-hours off").await?;
    phone.check(edge).await
}
