//! A terminal while one user is signed in, with a persistent session.
//!
//! **Invariant.** It receives a text only after the back-end has allowed that, and every text that it expects.
//! If it asks for metadata, a text always comes with the id of its push.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{Cluster, READY_LIMIT, wait_until};
use serde_json::Value;
use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::{TOPIC, command};
use crate::{
    features::user,
    terminal::connection::{Connection, Incoming, Login, Message, Receipt},
};

const METADATA: &str = "carillon-metadata";
const BETWEEN_CONNECTIONS: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Device {
    id: &'static str,
    user: String,
    wants_metadata: bool,
    screen: watch::Sender<Screen>,
    connection: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Screen {
    allowed: BTreeSet<String>,
    missing: BTreeSet<String>,
    forbidden: BTreeSet<String>,
    /// Each received text, with the id in its metadata.
    ids: BTreeSet<(String, Option<String>)>,
}

impl Screen {
    fn show(&mut self, text: &str) {
        self.missing.remove(text);
        if !self.allowed.contains(text) && text != TOPIC {
            self.forbidden.insert(text.to_owned());
        }
    }
}

impl Device {
    pub(super) fn new(id: &'static str, user: &str) -> Self {
        let screen = watch::Sender::new(Screen::default());
        Self { id, user: user.to_owned(), wants_metadata: false, screen, connection: JoinSet::new() }
    }

    pub(super) fn with_metadata(self) -> Self {
        Self { wants_metadata: true, ..self }
    }

    /// Signs the user in, and stays connected with the new credential.
    pub(super) async fn sign_in(&mut self, cluster: &Cluster) -> Result<()> {
        self.switch_off().await;
        let (id, wants_metadata) = (self.id, self.wants_metadata);
        let issued =
            command(cluster, &format!("terminal sign-in {id} --user {} --ttl 365d", self.user)).await?;
        let token = issued["token"].as_str().context("the sign-in returned no token")?.to_owned();
        let (screen, addresses) = (self.screen.clone(), user::addresses(cluster));
        self.connection.spawn(async move {
            for address in addresses.into_iter().cycle() {
                let token = Some(token.clone());
                let login = Login { id: id.to_owned(), token, address, persistent: true, will: None };
                let mut connection = Connection::v5(&login);
                if wants_metadata {
                    connection = connection.with_user_property(METADATA, "1");
                }
                // Faults end connections.
                let _ = receive(connection, &screen).await;
                sleep(BETWEEN_CONNECTIONS).await;
            }
        });
        Ok(())
    }

    pub(super) async fn switch_off(&mut self) {
        self.connection.shutdown().await;
    }

    pub(super) async fn set_profile(&self, cluster: &Cluster, flags: &str) -> Result<()> {
        command(cluster, &format!("terminal register {} {flags}", self.id)).await.map(drop)
    }

    /// From now on, this text may arrive, and must.
    pub(super) fn expect(&self, text: String) {
        self.screen.send_modify(|screen| {
            screen.allowed.insert(text.clone());
            screen.missing.insert(text);
        });
    }

    /// Waits for the expected texts, and fails if any other has arrived.
    pub(super) async fn check(&self) -> Result<()> {
        let is_decided = |screen: &Screen| screen.missing.is_empty() || !screen.forbidden.is_empty();
        let decided = async || Ok(is_decided(&self.screen.borrow()).then_some(()));
        let waited = wait_until("the expected texts arrive", READY_LIMIT, decided).await;
        let (Self { id, user, .. }, screen) = (self, self.screen.borrow());
        ensure!(screen.forbidden.is_empty(), "the {id} of {user} must not have got {:?}", screen.forbidden);
        waited.with_context(|| format!("the {id} of {user} lacks {:?}", screen.missing))
    }

    /// Fails if a text has arrived with another id than that of its push.
    pub(super) fn check_id(&self, text: &str, push: &str) -> Result<()> {
        let screen = self.screen.borrow();
        let wrong = screen.ids.iter().find(|(other, id)| other == text && id.as_deref() != Some(push));
        ensure!(wrong.is_none(), "the {} got push {push} as {wrong:?}", self.id);
        Ok(())
    }
}

fn id_in_metadata(message: &Receipt) -> Option<String> {
    let Receipt::V5(publish) = message else { return None };
    let (_, metadata) =
        publish.properties.as_ref()?.user_properties.iter().find(|(name, _)| name == METADATA)?;
    serde_json::from_str::<Value>(metadata).ok()?["id"].as_str().map(str::to_owned)
}

async fn receive(mut connection: Connection, screen: &watch::Sender<Screen>) -> Result<()> {
    connection.subscribe(&[TOPIC.to_owned()])?;
    loop {
        if let Incoming::Message { payload, receipt } = connection.next().await? {
            let text = String::from_utf8_lossy(&payload).into_owned();
            screen.send_modify(|screen| {
                screen.show(&text);
                screen.ids.insert((text, id_in_metadata(&receipt)));
            });
            connection.acknowledge(&receipt)?;
            if payload.starts_with(b"code") {
                // The code arrives at night, so this moves the session past its held pushes.
                connection.publish(Message {
                    topic: TOPIC.to_owned(),
                    payload: TOPIC.into(),
                    retain: false,
                })?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_text_that_arrives_before_it_is_expected_is_found() {
        let device = Device::new("phone", "ada");
        let show = |text| device.screen.send_modify(|screen| screen.show(text));
        device.expect("code".to_owned());
        show("code");
        assert!(device.check().await.is_ok());
        show("held");
        device.expect("held".to_owned());
        assert!(device.check().await.unwrap_err().to_string().contains("held"));
    }

    #[test]
    fn a_text_without_the_id_of_its_push_is_found() {
        for (id, is_right) in [(Some("7"), true), (Some("8"), false), (None, false)] {
            let device = Device::new("desk", "hal");
            let received = ("order".to_owned(), id.map(str::to_owned));
            device.screen.send_modify(|screen| screen.ids.extend([received]));
            assert_eq!(device.check_id("order", "7").is_ok(), is_right, "{id:?}");
        }
    }
}
