//! Asks the edges whether their TLS listeners would accept a client certificate. Only the edges know their CAs and
//! settings.

use std::{sync::Arc, time::Duration};

use cluster_grpc::admin::{self, this_node_client::ThisNodeClient};
use futures_util::future::join_all;
use net::tls::ClientCheck;
use rustls::pki_types::CertificateDer;
use tokio::time::timeout;

use crate::{
    forward::channels::Channels,
    services::{Services, diagnosis::Machine},
};

const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// The ways to the listeners of this node and of others.
#[derive(Clone, Debug)]
pub(crate) struct Listeners {
    pub(crate) here: Arc<dyn Machine>,
    pub(crate) channels: Channels,
}

impl Listeners {
    /// `None`: the edge does not answer, or its release cannot tell.
    async fn ask(&self, api: &str, pem: &str) -> Option<admin::CheckCertificateResponse> {
        let mut edge = ThisNodeClient::new(self.channels.to(api).ok()?);
        let request = admin::CheckCertificateRequest { certificate: pem.to_owned() };
        Some(timeout(ANSWER_WITHIN, edge.check_certificate(request)).await.ok()?.ok()?.into_inner())
    }
}

impl Services {
    /// Why a handshake with this chain would fail at some edge. `pem` is the same chain as text.
    pub(super) async fn handshake_refusal(&self, pem: &str, chain: &[CertificateDer<'_>]) -> Option<String> {
        let own = chain.first()?;
        let mut answers = Vec::new();
        if let Some(listeners) = &self.listeners {
            let here = listeners.here.id();
            let others = self.control.edge_infos().await.into_iter().filter(|edge| edge.node != here);
            let asked = others
                .map(|edge| async move { Some((edge.node, listeners.ask(&edge.addresses.api, pem).await?)) });
            answers.push((here, listeners.here.check_certificate(chain)));
            answers.extend(join_all(asked).await.into_iter().flatten());
        }
        answers.retain(|(_, answer)| answer.is_checked);
        if answers.is_empty() {
            let failure = ClientCheck::check_without_authorities(own).err()?;
            return Some(format!("the TLS handshake would fail: {failure}"));
        }
        let (node, answer) = answers.into_iter().find(|(_, answer)| !answer.refusal.is_empty())?;
        Some(format!("the TLS handshake with node {} would fail: {}", node.0, answer.refusal))
    }
}
