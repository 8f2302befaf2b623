//! An MQTT client that asks for metadata, and after each CONNACK for the recalls that it has missed.
//!
//! **Invariant.** Every push reaches it with the metadata of the whole push, and it is told of exactly the recalled ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::Result;
use harness::cluster::Cluster;
use serde_json::Value;
use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::id_of;
use crate::{
    features::user,
    terminal::connection::{Connection, Incoming, Login, Message, Receipt},
};

pub(super) const ID: &str = "television";
const METADATA: &str = "carillon-metadata";
const BETWEEN_CONNECTIONS: Duration = Duration::from_millis(100);
const SHOWN_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct Television {
    screen: watch::Sender<Screen>,
    credential: watch::Sender<Option<String>>,
    _task: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Screen {
    /// What the back-end has sent, with the titles, and what it has recalled.
    sent: BTreeMap<u64, String>,
    recalled: BTreeSet<u64>,
    /// The id in each message's metadata, and its title.
    received: BTreeSet<(Option<u64>, String)>,
    removed: BTreeSet<u64>,
}

impl Television {
    /// It connects once it has a credential.
    pub(super) fn start(cluster: &Cluster) -> Self {
        let (screen, credential) =
            (watch::Sender::new(Screen::default()), watch::Sender::new(None::<String>));
        let (its_screen, its_credential, addresses) =
            (screen.clone(), credential.subscribe(), user::addresses(cluster));
        let mut task = JoinSet::new();
        task.spawn(async move {
            for address in addresses.into_iter().cycle() {
                let token = its_credential.borrow().clone();
                if token.is_some() {
                    let login = Login { id: ID.to_owned(), token, address, persistent: false, will: None };
                    // Faults end connections.
                    let _ =
                        receive(Connection::v5(&login).with_user_property(METADATA, "1"), &its_screen).await;
                }
                sleep(BETWEEN_CONNECTIONS).await;
            }
        });
        Self { screen, credential, _task: task }
    }

    pub(super) fn set_credential(&self, token: &str) {
        self.credential.send_replace(Some(token.to_owned()));
    }

    pub(super) fn expect(&self, push: u64, title: String) {
        self.screen.send_modify(|it| it.sent.extend([(push, title)]));
    }

    pub(super) fn expect_recall(&self, push: u64) {
        self.screen.send_modify(|it| it.recalled.extend([push]));
    }

    pub(super) fn has_received(&self, push: u64) -> bool {
        self.screen.borrow().has_received(push)
    }

    pub(super) fn missing(&self) -> Vec<String> {
        self.screen.borrow().missing()
    }

    pub(super) fn violations(&self) -> Vec<String> {
        self.screen.borrow().violations()
    }
}

async fn receive(mut connection: Connection, screen: &watch::Sender<Screen>) -> Result<()> {
    loop {
        match connection.next().await? {
            Incoming::Connected { .. } => {
                let payload = screen.borrow().shown().join("\n").into_bytes();
                if !payload.is_empty() {
                    connection.publish(Message {
                        topic: "$carillon/shown".to_owned(),
                        payload,
                        retain: false,
                    })?;
                }
            }
            Incoming::Message { receipt, .. } => {
                screen.send_modify(|it| it.record(&receipt));
                connection.acknowledge(&receipt)?;
            }
            _ => {}
        }
    }
}

impl Screen {
    fn record(&mut self, message: &Receipt) {
        let Receipt::V5(publish) = message else { return };
        let text = String::from_utf8_lossy(&publish.payload);
        if publish.topic == "$carillon/recalled" {
            return self.removed.extend(text.lines().map(|id| id.parse().unwrap_or(0)));
        }
        let json = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
        let mut properties = publish.properties.iter().flat_map(|it| &it.user_properties);
        let id =
            properties.find(|(name, _)| name == METADATA).and_then(|(_, metadata)| id_of(&json(metadata)));
        self.received.insert((id, json(&text)["title"].as_str().unwrap_or_default().to_owned()));
    }

    fn shown(&self) -> Vec<String> {
        let newest = self.received.iter().rev().filter_map(|(id, _)| *id);
        newest.filter(|id| !self.removed.contains(id)).take(SHOWN_MAX).map(|id| id.to_string()).collect()
    }

    fn has_received(&self, push: u64) -> bool {
        self.received.iter().any(|(_, title)| self.sent.get(&push) == Some(title))
    }

    fn missing(&self) -> Vec<String> {
        let pushes = self.sent.keys().filter(|push| !self.has_received(**push));
        let notices = self
            .recalled
            .difference(&self.removed)
            .map(|push| format!("the television still shows push {push}"));
        pushes.map(|push| format!("the television lacks push {push}")).chain(notices).collect()
    }

    fn violations(&self) -> Vec<String> {
        let wrong =
            self.received.iter().filter(|(id, title)| id.and_then(|id| self.sent.get(&id)) != Some(title));
        let notices = self
            .removed
            .difference(&self.recalled)
            .map(|push| format!("push {push} was removed without a recall"));
        wrong.map(|(id, title)| format!("{title} came with the metadata of {id:?}")).chain(notices).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received_as(id: Option<u64>) -> Screen {
        Screen {
            sent: [(7, "news".to_owned())].into(),
            received: [(id, "news".to_owned())].into(),
            ..Screen::default()
        }
    }

    #[test]
    fn a_lost_push_and_missing_or_foreign_metadata_are_found() {
        assert_eq!([Some(7), Some(8), None].map(|id| received_as(id).violations().len()), [0, 1, 1]);
        assert_eq!(
            Screen { received: [].into(), ..received_as(None) }.missing(),
            ["the television lacks push 7"]
        );
    }

    #[test]
    fn a_missing_and_an_invented_notice_are_found() {
        let screen = Screen { recalled: [7].into(), removed: [8].into(), ..received_as(Some(7)) };
        assert_eq!(screen.missing(), ["the television still shows push 7"]);
        assert_eq!(screen.violations(), ["push 8 was removed without a recall"]);
    }
}
