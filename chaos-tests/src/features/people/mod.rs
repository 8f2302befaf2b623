//! A fourth app, which pushes to people. Its pushes precede each fault, so no rollback may lose them, and they are
//! completed and checked after it:
//!
//! - a campaign reaches each device in one language, at its local time, unless its user has opted out;
//! - a push is held for a device in its quiet hours, while an urgent one and a device's message pass it;
//! - a shared box gets a new user, who receives the push that has waited for them, and nothing of the last user;
//! - one device of a user settles the other.
//!
//! These devices use MQTT. `offline` checks wakes and the inbox, `burst` concurrent calls, and `records` what is
//! stored and counted for each user.

mod burst;
mod device;
mod offline;
mod phone;
mod records;

use anyhow::{Context as _, Result, ensure};
use cluster_proto::Level;
use harness::cluster::{Cluster, READY_LIMIT, wait_until};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use wake_mocks::Mock;

use self::{burst::Burst, device::Device, offline::Offline, records::Records};
use crate::faults::Fault;

pub(crate) const APP: &str = "people";
/// The topic of all pushes, and the text of the devices' own messages, which any device may receive.
const TOPIC: &str = "shop";
/// Quiet hours reach this far to both sides of now: further than a clock fault moves the time of day.
const QUIET_MARGIN: SignedDuration = SignedDuration::from_hours(4);

#[derive(Debug)]
pub(crate) struct People {
    /// In UTC. Its user also has a tablet, which never connects.
    phone: Device,
    /// Gets each campaign in Tokyo, and then changes its language and moves to UTC.
    traveller: Device,
    /// So far west that each campaign is recalled before its time.
    laptop: Device,
    /// Its user has opted out of campaigns.
    radio: Device,
    /// In its quiet hours during each fault.
    bedside: Device,
    shared: Device,
    offline: Offline,
    burst: Burst,
    /// From level 9.
    records: Option<Records>,
    is_level_9: bool,
    /// Counts the faults.
    round: u32,
    /// This round's pushes.
    campaign: u64,
    enough: u64,
}

impl People {
    /// The nodes must be configured for `mock`.
    pub(crate) async fn start(cluster: &Cluster, mock: &Mock, level: u32) -> Result<Self> {
        cluster.command(&["app", "create", APP]).await?;
        let mut people = Self {
            phone: Device::new("phone", "ada"),
            traveller: Device::new("traveller", "bob"),
            laptop: Device::new("laptop", "cy"),
            radio: Device::new("radio", "dee"),
            bedside: Device::new("bedside", "eve"),
            shared: Device::new("box", "guest-0"),
            offline: Box::pin(Offline::start(cluster, mock)).await?,
            burst: Box::pin(Burst::start(cluster)).await?,
            records: None,
            is_level_9: level >= Level::V0_4.number(),
            round: 0,
            campaign: 0,
            enough: 0,
        };
        people.sign_in(cluster).await?;
        people.phone.set_profile(cluster, "--language pt-BR").await?;
        people.laptop.set_profile(cluster, "--time-zone Pacific/Honolulu").await?;
        command(cluster, "terminal register tablet --alias ada").await?;
        command(cluster, "opt-out add --user dee --category sales").await?;
        if people.is_level_9 {
            people.records = Some(Box::pin(Records::start(cluster)).await?);
        }
        Ok(people)
    }

    fn devices(&mut self) -> [&mut Device; 6] {
        let Self { phone, traveller, laptop, radio, bedside, shared, .. } = self;
        [phone, traveller, laptop, radio, bedside, shared]
    }

    async fn sign_in(&mut self, cluster: &Cluster) -> Result<()> {
        for device in self.devices() {
            device.sign_in(cluster).await?;
        }
        Ok(())
    }

    /// Sends the pushes that the next fault interrupts.
    pub(crate) async fn before(&mut self, cluster: &Cluster, fault: Fault) -> Result<()> {
        self.round += 1;
        self.begin_night(cluster).await?;
        self.change_user(cluster).await?;
        Box::pin(self.offline.before(cluster, fault)).await?;
        self.send_campaign(cluster).await?;
        self.phone.expect(self.text("enough"));
        self.enough = self.push(cluster, "enough", "--to users(terminal:phone) --enough delivered").await?;
        if let Some(records) = &mut self.records {
            Box::pin(records.send(cluster)).await?;
        }
        self.burst.send(cluster, self.round).await
    }

    async fn begin_night(&mut self, cluster: &Cluster) -> Result<()> {
        // The time of delivery counts, so this push is held although it precedes the quiet hours.
        self.bedside.switch_off().await;
        self.push(cluster, "evening", "--to terminal:bedside").await?;
        self.bedside.set_profile(cluster, &quiet_now()).await?;
        self.bedside.sign_in(cluster).await?;
        self.push(cluster, "held", "--to terminal:bedside").await?;
        self.bedside.expect(self.text("code"));
        self.radio.expect(self.text("code"));
        self.push(cluster, "code", "--to terminal:bedside,radio --urgent --category codes").await.map(drop)
    }

    async fn change_user(&mut self, cluster: &Cluster) -> Result<()> {
        self.shared.switch_off().await;
        self.shared.check().await?;
        let [last, next] = [self.round - 1, self.round].map(|round| format!("guest-{round}"));
        self.push(cluster, "order", &format!("--to alias:{last}")).await?;
        self.push(cluster, "invoice", "--to terminal:box").await?;
        self.push(cluster, "welcome", &format!("--to alias:{next} --wait-for-device")).await?;
        self.shared = Device::new("box", &next);
        self.shared.expect(self.text("welcome"));
        if self.signs_in_early() {
            self.shared.sign_in(cluster).await
        } else {
            command(cluster, &format!("terminal sign-out box --user {last}")).await.map(drop)
        }
    }

    /// The fault follows a sign-in in one round, and a sign-out with a waiting push in the next.
    fn signs_in_early(&self) -> bool {
        self.round.is_multiple_of(2)
    }

    async fn send_campaign(&mut self, cluster: &Cluster) -> Result<()> {
        self.traveller.set_profile(cluster, "--language es --time-zone Asia/Tokyo").await?;
        self.traveller.expect(self.text("rebajas"));
        self.phone.expect(self.text("saldos"));
        let texts = json!({ "es": self.text("rebajas"), "pt": self.text("saldos") });
        let time = utc_in(SignedDuration::from_secs(3), "%Y-%m-%dT%H:%M:%S");
        let to = "terminal:phone,traveller,laptop,radio";
        let options = format!("--to {to} --category sales --texts {texts} --at-local {time}");
        self.campaign = self.push(cluster, "sale", &options).await?;
        self.traveller.check().await?;
        self.traveller.set_profile(cluster, "--language pt --time-zone UTC").await
    }

    /// After each fault, when all nodes are ready.
    pub(crate) async fn after(&mut self, cluster: &Cluster, fault: Fault) -> Result<()> {
        if fault == Fault::RotateKey {
            self.sign_in(cluster).await?;
            self.burst.sign_in(cluster).await?;
            if let Some(records) = &mut self.records {
                records.sign_in(cluster).await?;
            }
        } else if !self.signs_in_early() {
            self.shared.sign_in(cluster).await?;
        }
        self.check(cluster).await?;
        self.burst.check().await?;
        if let Some(records) = &self.records {
            Records::release_fallback(cluster).await?;
            records.check(cluster).await?;
        }
        self.bedside.expect(self.text("evening"));
        self.bedside.expect(self.text("held"));
        self.bedside.set_profile(cluster, "--time-zone Pacific/Auckland").await?;
        command(cluster, &format!("recall {}", self.campaign)).await?;
        Box::pin(self.offline.after(cluster, fault)).await?;
        self.bedside.check().await
    }

    async fn check(&mut self, cluster: &Cluster) -> Result<()> {
        for device in self.devices() {
            device.check().await?;
        }
        let status = wait_until("one device settles the other", READY_LIMIT, async || {
            let status = command(cluster, &format!("status {}", self.enough)).await?;
            Ok((status["pending"] == 0).then_some(status))
        })
        .await?;
        // The tablet never connects. Below level 9, a new leader cannot rule out that the previous one sent it.
        let is_settled =
            status["dropped_by_reason"]["other-device"] == 1 || (status["sent"] == 1 && !self.is_level_9);
        let is_exact = status["delivered"] == 1 && is_settled;
        ensure!(is_exact, "the phone should have been enough: {status}");
        Ok(())
    }

    fn text(&self, name: &str) -> String {
        format!("{name}-{}", self.round)
    }

    async fn push(&self, cluster: &Cluster, name: &str, options: &str) -> Result<u64> {
        let text = self.text(name);
        let push =
            format!("push {options} --topic {TOPIC} --payload {text} --idempotency-key {text} --ttl 1d");
        command(cluster, &push).await?["push"].as_u64().context("the push has no id")
    }
}

/// Returns the flags for quiet hours that are under way.
fn quiet_now() -> String {
    let [from, to] = [-QUIET_MARGIN, QUIET_MARGIN].map(|by| utc_in(by, "%H:00"));
    format!("--time-zone UTC --quiet-hours {from}-{to}")
}

/// Formats the time in UTC that is this far from now.
fn utc_in(offset: SignedDuration, format: &str) -> String {
    (Timestamp::now() + offset).strftime(format).to_string()
}

async fn command(cluster: &Cluster, words: &str) -> Result<Value> {
    cluster.command(&words.split(' ').chain(["--app", APP]).collect::<Vec<_>>()).await
}
