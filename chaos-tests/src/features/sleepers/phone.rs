//! A phone that uses its inbox after each fault. It reports only the pushes that woke it, so a push is delivered only if
//! no wake was lost.

use std::{collections::BTreeSet, net::SocketAddrV4};

use anyhow::{Result, ensure};
use harness::{back_end::BackEnd, cluster::Cluster};
use serde_json::json;
use wake_mocks::{Device, Script};

use super::{APP, id_of, wakes::Wakes};
use crate::{api::Api, faults::Fault, features::inbox, phones};

#[derive(Debug)]
pub(super) struct Phone {
    pub(super) id: String,
    device: Device,
    /// Its service takes every wake without responding, which provokes repetitions.
    loses_responses: bool,
    pub(super) secret: String,
    wakes: Wakes,
}

impl Phone {
    pub(super) fn new(id: String, device: Device, loses_responses: bool) -> Self {
        if loses_responses {
            device.always(Script::AcceptAndBreak);
        }
        Self { id, device, loses_responses, secret: String::new(), wakes: Wakes::default() }
    }

    pub(super) async fn register(&mut self, cluster: &Cluster) -> Result<()> {
        self.secret = phones::register(&BackEnd::new(cluster)?, APP, &self.id, &self.device).await?;
        Ok(())
    }

    pub(super) fn expect(&mut self, push: u64, term: u64, fault: Fault) {
        // After these, no leader that still runs has missed a response. A follower takes those of its wakes along.
        let keeps_responses =
            matches!(fault, Fault::KillLeader | Fault::KillEdge | Fault::KillAll | Fault::StopLeader);
        self.wakes.expect(push, term, self.loses_responses || !keeps_responses);
    }

    pub(super) fn missing(&self) -> Vec<String> {
        self.wakes.missing(&self.id, &self.woken_by())
    }

    pub(super) fn violations(&self) -> Vec<String> {
        self.wakes.violations(&self.id, &self.woken_by())
    }

    pub(super) fn woken_by(&self) -> Vec<u64> {
        self.device.received().iter().filter_map(|wake| id_of(&wake.envelope)).collect()
    }

    pub(super) async fn use_inbox(&mut self, edge: SocketAddrV4, api: &Api) -> Result<()> {
        let reported = self.wakes.reported();
        let new = &BTreeSet::from_iter(self.woken_by()) - &reported;
        let page = inbox::call(edge, &self.secret, "GET /inbox", "").await?;
        let owed: BTreeSet<_> = page["pushes"].as_array().into_iter().flatten().filter_map(id_of).collect();
        ensure!(owed.is_superset(&new), "the inbox has {owed:?}, but {new:?} are not reported");
        ensure!(owed.is_disjoint(&reported), "the inbox has reported pushes among {owed:?}");
        if !new.is_empty() {
            let report = json!({ "delivered": new.iter().map(u64::to_string).collect::<Vec<_>>() });
            inbox::call(edge, &self.secret, "POST /inbox:report", &report.to_string()).await?;
            let term = api.cluster_status().await?.term;
            new.into_iter().for_each(|push| self.wakes.note_reported(push, term));
        }
        Ok(())
    }
}
