//! Calls a cluster of which only the hash of its CA is known.
//!
//! A first connection accepts any server, and only fetches the CA and the time. The token is sent over a second
//! connection, to a server that has a control node's certificate from the pinned CA.

use std::{error::Error as _, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cluster_grpc::admin::{self, joins_client::JoinsClient};
use cluster_proto::join::CLOCK_SKEW_MAX_MS;
use jiff::Timestamp;
use net::{certs::SERVER_NAME, pki};
use rustls::client::danger::ServerCertVerifier;
use tokio::time::{Instant, sleep, timeout};
use tonic::{
    Code,
    transport::{Channel, ClientTlsConfig, Endpoint},
};

use super::addresses::ApiAddress;
use crate::cli::{Failure, output::time};

/// A node that was started a moment ago accepts connections within this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than a node waits for a leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(250);
const PEM_END: &str = "-----END CERTIFICATE-----";

/// A connection to a verified control node.
#[derive(Debug)]
pub(super) struct PinnedClient {
    /// The pinned CA, in PEM.
    pub ca: String,
    address: ApiAddress,
    joins: JoinsClient<Channel>,
}

impl PinnedClient {
    pub(super) async fn connect(address: &ApiAddress, pin: &[u8; 32]) -> Result<Self> {
        let authority = fetch_authority(address).await?;
        let ca = find_pinned(&authority.ca, pin).with_context(|| {
            format!(
                "{address} belongs to another cluster than the token, because its CA is different: use the address \
                 that was printed with the token, or a token of the cluster at {address}"
            )
        })?;
        // With a wrong clock, the next handshake would blame the certificate.
        check_clock(now_ms(), authority.now_ms, address)?;
        let joins = open(address, pki::control_node(&ca)?).await.map_err(|why| {
            anyhow!(
                "{address} did not prove to be a control node of the token's cluster ({why}): give the address of a \
                 control node, without a proxy that ends TLS, or wait a minute if its clock was just corrected"
            )
        })?;
        Ok(Self { ca, address: address.clone(), joins })
    }

    /// Redeems the token. [`Failure::Refused`] means that the cluster has certainly not recorded the machine.
    pub(super) async fn join(
        &mut self,
        mut request: admin::JoinRequest,
    ) -> Result<admin::JoinResponse, Failure> {
        let deadline = Instant::now() + JOIN_TIMEOUT;
        let mut may_be_recorded = false;
        loop {
            request.now_ms = now_ms();
            let status = match self.joins.join(request.clone()).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => status,
            };
            let is_lost = status.source().is_some()
                || matches!(
                    status.code(),
                    Code::Unknown | Code::DeadlineExceeded | Code::Cancelled | Code::Internal
                );
            may_be_recorded |= is_lost;
            let failure = if may_be_recorded { Failure::Unknown } else { Failure::Refused };
            if !is_lost && !matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) {
                return Err(failure(status.message().to_owned()));
            }
            if Instant::now() >= deadline {
                return Err(failure(format!(
                    "{} did not confirm the join ({}): check the cluster with `carillon doctor`, and repeat this command",
                    self.address,
                    status.message()
                )));
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

async fn fetch_authority(address: &ApiAddress) -> Result<admin::GetAuthorityResponse> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    loop {
        let why = match open(address, pki::any_server()).await {
            Ok(mut joins) => match joins.get_authority(admin::GetAuthorityRequest {}).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) if status.code() == Code::Unimplemented => bail!(
                    "{address} accepts no joins: give the API address of a control node of a cluster that `carillon \
                     setup` created"
                ),
                Err(status) if status.code() == Code::FailedPrecondition => bail!("{}", status.message()),
                Err(status) => status.message().to_owned(),
            },
            Err(error) => error.to_string(),
        };
        ensure!(
            Instant::now() < deadline,
            "cannot reach a node at {address} ({why}): check that the node is running, and that this is its API port"
        );
        sleep(RETRY_DELAY).await;
    }
}

async fn open(address: &ApiAddress, verifier: Arc<dyn ServerCertVerifier>) -> Result<JoinsClient<Channel>> {
    let tls = ClientTlsConfig::new().domain_name(SERVER_NAME).timeout(CONNECT_TIMEOUT);
    let endpoint = Endpoint::from_shared(format!("https://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(ATTEMPT_TIMEOUT)
        .tls_config_with_verifier(tls, verifier)?;
    let connected = timeout(CONNECT_TIMEOUT, endpoint.connect()).await.context("no response")?;
    let channel = connected.map_err(|error| anyhow!("{}", anyhow::Error::new(error).root_cause()))?;
    Ok(JoinsClient::new(channel))
}

/// Returns only the pinned certificate of a bundle. Nothing vouches for the others.
fn find_pinned(bundle: &str, pin: &[u8; 32]) -> Option<String> {
    let mut certificates = bundle.split_inclusive(PEM_END).map(|pem| format!("{}\n", pem.trim()));
    certificates.find(|pem| pki::pin(pem).is_ok_and(|found| found == *pin))
}

fn check_clock(own_ms: u64, cluster_ms: u64, address: &ApiAddress) -> Result<()> {
    ensure!(
        own_ms.abs_diff(cluster_ms) <= CLOCK_SKEW_MAX_MS,
        "the clocks disagree, with {} on this machine and {} at {address}: correct the wrong one, for example with \
         NTP, and repeat this command",
        time(own_ms),
        time(cluster_ms)
    );
    Ok(())
}

fn now_ms() -> u64 {
    Timestamp::now().as_millisecond().try_into().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> String {
        let dir = tempfile::tempdir().unwrap();
        pki::write_root(dir.path()).unwrap();
        std::fs::read_to_string(dir.path().join("ca.pem")).unwrap()
    }

    #[test]
    fn only_the_pinned_certificate_of_a_bundle_is_trusted() {
        let (pinned, other) = (root(), root());
        let pin = pki::pin(&pinned).unwrap();
        assert_eq!(find_pinned(&format!("{other}{pinned}{other}"), &pin), Some(pinned));
        assert_eq!(find_pinned(&other, &pin), None);
    }

    #[test]
    fn a_clock_may_be_neither_far_ahead_nor_far_behind() {
        let check_clock = |own_ms, cluster_ms| check_clock(own_ms, cluster_ms, &"a".parse().unwrap());
        assert!(check_clock(0, CLOCK_SKEW_MAX_MS).is_ok());
        assert!(check_clock(CLOCK_SKEW_MAX_MS + 1, 0).is_err());
        assert!(check_clock(0, u64::MAX).is_err());
    }
}
