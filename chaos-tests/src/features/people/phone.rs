//! A terminal that never connects: it is woken, and fetches its inbox.
//!
//! **Invariant.** Every expected title wakes it, and no other. Its inbox has exactly those that it has not reported.

use std::{collections::BTreeSet, net::SocketAddrV4};

use anyhow::{Context as _, Result, ensure};
use harness::{
    back_end::BackEnd,
    cluster::{Cluster, wait_until},
};
use serde_json::{Value, json};
use wake_mocks::Device;

use super::{APP, command};
use crate::{
    features::{RETRY_LIMIT, inbox},
    phones,
};

#[derive(Debug)]
pub(super) struct Phone {
    id: &'static str,
    pub(super) secret: String,
    device: Device,
    titles: Titles,
}

#[derive(Debug, Default)]
struct Titles {
    /// Reported titles stay here, because a deposed leader may still repeat their wakes.
    expected: BTreeSet<String>,
    unreported: BTreeSet<String>,
}

impl Titles {
    fn expect(&mut self, title: String) {
        self.expected.insert(title.clone());
        self.unreported.insert(title);
    }

    /// Returns whether all expected wakes have arrived, and fails if any other has.
    fn check_wakes(&self, envelopes: &[Value]) -> Result<bool> {
        let woken: BTreeSet<_> = envelopes.iter().map(title_of).collect();
        let forbidden = &woken - &self.expected;
        ensure!(forbidden.is_empty(), "it must not have been woken by {forbidden:?}");
        Ok(woken == self.expected)
    }

    fn check_inbox(&self, envelopes: &[Value]) -> Result<()> {
        let mut found: Vec<_> = envelopes.iter().map(title_of).collect();
        found.sort_unstable();
        ensure!(found.iter().eq(&self.unreported), "it has {found:?} instead of {:?}", self.unreported);
        Ok(())
    }
}

fn title_of(envelope: &Value) -> String {
    envelope["notification"]["title"].as_str().map_or_else(|| envelope.to_string(), str::to_owned)
}

impl Phone {
    pub(super) fn new(id: &'static str, device: Device) -> Self {
        Self { id, secret: String::new(), device, titles: Titles::default() }
    }

    /// Every user registers the same address, as on a real phone.
    pub(super) async fn sign_in(&mut self, cluster: &Cluster, user: &str) -> Result<()> {
        command(cluster, &format!("terminal sign-in {} --user {user}", self.id)).await?;
        self.secret =
            Box::pin(phones::set_address(&BackEnd::new(cluster)?, APP, self.id, &self.device)).await?;
        Ok(())
    }

    pub(super) async fn set_profile(&self, cluster: &Cluster, flags: &str) -> Result<()> {
        command(cluster, &format!("terminal register {} {flags}", self.id)).await.map(drop)
    }

    /// From now on, this title may arrive, and must.
    pub(super) fn expect(&mut self, title: String) {
        self.titles.expect(title);
    }

    pub(super) async fn wait_woken(&self) -> Result<()> {
        let is_woken = async || {
            let envelopes: Vec<_> = self.device.received().into_iter().map(|wake| wake.envelope).collect();
            Ok(self.titles.check_wakes(&envelopes)?.then_some(()))
        };
        let waited = wait_until("the expected wakes arrive", RETRY_LIMIT, is_woken).await;
        waited.with_context(|| format!("{} expects {:?}", self.id, self.titles.unreported))
    }

    /// Checks the wakes and the inbox. It reports last, because a report cancels a wake that is still owed.
    pub(super) async fn check(&mut self, edge: SocketAddrV4) -> Result<()> {
        self.wait_woken().await?;
        let page = inbox::call(edge, &self.secret, "GET /inbox", "").await?;
        let pushes = page["pushes"].as_array().context("the inbox returned no list of pushes")?;
        self.titles.check_inbox(pushes).with_context(|| format!("the inbox of {}", self.id))?;
        if !pushes.is_empty() {
            let report = json!({ "delivered": pushes.iter().map(|push| &push["id"]).collect::<Vec<_>>() });
            inbox::call(edge, &self.secret, "POST /inbox:report", &report.to_string()).await?;
            self.titles.unreported.clear();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_text_and_a_second_one_are_found_in_wakes_and_in_the_inbox() {
        let mut titles = Titles::default();
        titles.expect("rebajas".to_owned());
        let check = |got: &[&str]| {
            let envelopes: Vec<_> = got.iter().map(|it| json!({ "notification": { "title": it } })).collect();
            (titles.check_wakes(&envelopes).ok(), titles.check_inbox(&envelopes).is_ok())
        };
        assert_eq!(check(&[]), (Some(false), false));
        assert_eq!(check(&["rebajas"]), (Some(true), true));
        assert_eq!(check(&["rebajas", "rebajas"]), (Some(true), false));
        assert_eq!(check(&["rebajas", "saldos"]), (None, false));
    }
}
