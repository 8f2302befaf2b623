//! Runs one order: finds the account, has the edges serve the challenges, and fetches the certificate.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cluster_proto::{
    NodeId,
    acme::{AcmeAccount, AcmeCertificate, AcmeChange, AcmeState, HttpChallenge},
    login::Secret,
};
use control::{ControlHandle, EdgeInfo};
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Error, Identifier, NewAccount, NewOrder,
    Order, OrderStatus, Problem, RetryPolicy,
};
use net::tls::PublicChain;
use tokio::time::{Instant, sleep, timeout};

use super::{AcmeOptions, commit, http::Http, now_ms, schedule};

const ORDER_TIMEOUT: Duration = Duration::from_secs(300);
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(120));
/// Longer than the time after which a lost edge is declared dead.
const EDGES_TIMEOUT: Duration = Duration::from_secs(10);
const EDGES_POLL_EVERY: Duration = Duration::from_millis(50);
/// The pauses between the attempts to download a certificate, unless the CA asks for longer ones.
const DOWNLOAD_PAUSES_S: [u64; 6] = [1, 2, 5, 15, 30, 60];
const TOKEN_LEN_MAX: usize = 256;
/// The errors with which a CA refuses an account that it has forgotten or deactivated.
const ACCOUNT_ERRORS: [&str; 2] =
    ["urn:ietf:params:acme:error:accountDoesNotExist", "urn:ietf:params:acme:error:unauthorized"];

/// Returns a certificate for the target that edges can serve.
pub(super) async fn run(
    control: &ControlHandle,
    options: &AcmeOptions,
    state: &AcmeState,
    http: &Http,
) -> Result<AcmeCertificate> {
    let steps = Box::pin(async {
        let account = account(control, options, state, http).await?;
        let mut order = place(control, &account, &options.target.domains).await?;
        validate(control, &mut order, state).await?;
        let (key, request) = net::certs::signing_request(options.target.domains.clone())?;
        order.finalize_csr(&request).await.map_err(explain)?;
        let chain = download(&mut order, || http.retry_after()).await?;
        accept(options, chain, key).context("the CA's certificate cannot be used")
    });
    timeout(ORDER_TIMEOUT, steps).await.context("the CA did not complete the order")?
}

async fn account(
    control: &ControlHandle,
    options: &AcmeOptions,
    state: &AcmeState,
    http: &Http,
) -> Result<Account> {
    let (directory, contact) = (options.target.directory.clone(), options.contact.clone());
    let builder = Account::builder_with_http(Box::new(http.clone()));
    let stored = state.account.as_ref().filter(|it| it.directory == directory && it.contact == contact);
    if let Some(credentials) = stored.and_then(|it| serde_json::from_slice(&it.credentials.0).ok()) {
        return builder.from_credentials(credentials).await.map_err(explain);
    }
    let url = contact.as_ref().map(|address| format!("mailto:{address}"));
    let urls = Vec::from_iter(url.as_deref());
    let new = NewAccount { contact: &urls, terms_of_service_agreed: true, only_return_existing: false };
    let (account, credentials) = builder.create(&new, directory.clone(), None).await.map_err(explain)?;
    let stored = AcmeAccount { directory, contact, credentials: Secret(serde_json::to_vec(&credentials)?) };
    commit(control, AcmeChange::Account(Some(stored)), None).await?;
    Ok(account)
}

async fn place(control: &ControlHandle, account: &Account, domains: &[String]) -> Result<Order> {
    let identifiers: Vec<_> = domains.iter().cloned().map(Identifier::Dns).collect();
    let placed = account.new_order(&NewOrder::new(&identifiers)).await;
    if let Err(Error::Api(Problem { r#type: Some(kind), .. })) = &placed
        && ACCOUNT_ERRORS.contains(&kind.as_str())
    {
        commit(control, AcmeChange::Account(None), None).await?;
    }
    let mut order = placed.map_err(explain)?;
    ensure!(
        order.state().authorizations.len() <= domains.len(),
        "the CA asks for more names than were ordered"
    );
    Ok(order)
}

async fn validate(control: &ControlHandle, order: &mut Order, state: &AcmeState) -> Result<()> {
    let challenges = challenges(order).await?;
    let not_before_ms = schedule::after_validation(&state.attempts, now_ms());
    commit(control, AcmeChange::Validate { challenges: challenges.clone(), not_before_ms }, None).await?;
    let silent = wait_for_edges(control, &challenges).await?;
    match request_validation(order).await {
        Err(error) if !silent.is_empty() => {
            let ids: Vec<_> = silent.iter().map(ToString::to_string).collect();
            Err(error.context(format!("not every edge served the challenges ({})", ids.join(", "))))
        }
        validated => validated,
    }
}

/// Returns the challenges for the names that the CA has not validated recently.
async fn challenges(order: &mut Order) -> Result<Vec<HttpChallenge>> {
    let mut all = Vec::new();
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization.map_err(explain)?;
        if authorization.status == AuthorizationStatus::Pending {
            let challenge =
                authorization.challenge(ChallengeType::Http01).context("the CA does not offer HTTP-01")?;
            let token = challenge.token.clone();
            let is_base64 = token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
            ensure!(is_base64 && (1..=TOKEN_LEN_MAX).contains(&token.len()), "the CA's token is malformed");
            all.push(HttpChallenge { token, response: challenge.key_authorization().as_str().to_owned() });
        }
    }
    Ok(all)
}

/// Waits until all edges serve the challenges, because a load balancer may send the CA to any of them. Returns those
/// that still do not: they may be out of the CA's reach, and must not make the certificate expire.
async fn wait_for_edges(control: &ControlHandle, challenges: &[HttpChallenge]) -> Result<Vec<NodeId>> {
    let serves = |edge: &EdgeInfo| challenges.iter().all(|it| edge.public_tls.tokens.contains(&it.token));
    let deadline = Instant::now() + EDGES_TIMEOUT;
    loop {
        let (serving, silent): (Vec<_>, Vec<_>) = control.edge_infos().await.into_iter().partition(serves);
        let is_late = Instant::now() >= deadline;
        if !serving.is_empty() && (silent.is_empty() || is_late) {
            return Ok(silent.iter().map(|edge| edge.node).collect());
        }
        ensure!(!is_late, "no edge listens on acme.port, so the CA was not asked to validate");
        sleep(EDGES_POLL_EVERY).await;
    }
}

async fn request_validation(order: &mut Order) -> Result<()> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization.map_err(explain)?;
        if authorization.status == AuthorizationStatus::Pending
            && let Some(mut challenge) = authorization.challenge(ChallengeType::Http01)
            && challenge.status == ChallengeStatus::Pending
        {
            challenge.set_ready().await.map_err(explain)?;
        }
    }
    let polled = order.poll_ready(&POLLING).await;
    if matches!(polled, Ok(OrderStatus::Ready)) {
        return Ok(());
    }
    let mut authorizations = order.authorizations();
    while let Some(Ok(authorization)) = authorizations.next().await {
        if let Some(problem) = authorization.challenges.iter().find_map(|it| it.error.as_ref()) {
            bail!("the CA could not validate {}: {}", authorization.identifier(), describe(problem));
        }
    }
    Err(polled.map_or_else(explain, |_| anyhow!("the CA has refused the order without a reason")))
}

/// Retries, because a new order would be another certificate, and CAs allow only a few for the same names.
async fn download(order: &mut Order, retry_after: impl Fn() -> Option<Duration>) -> Result<String> {
    let mut pauses = DOWNLOAD_PAUSES_S.into_iter().map(Duration::from_secs);
    loop {
        let error = match order.poll_certificate(&POLLING).await {
            Ok(chain) => return Ok(chain),
            Err(error) => error,
        };
        let has_failed = order.state().status == OrderStatus::Invalid || order.state().error.is_some();
        let pause = pauses.next().map(|pause| pause.max(retry_after().unwrap_or_default()));
        match pause.filter(|pause| !has_failed && *pause < ORDER_TIMEOUT) {
            Some(pause) => sleep(pause).await,
            None => return Err(explain(error)),
        }
    }
}

fn accept(options: &AcmeOptions, chain: String, key: String) -> Result<AcmeCertificate> {
    let names = options.target.domains.clone();
    let validity = PublicChain::parse(&chain, key.as_bytes(), &names)?.validity;
    let [from_ms, until_ms] =
        [validity.from_s, validity.until_s].map(|s| u64::try_from(s).unwrap_or(0) * 1_000);
    let now_ms = now_ms();
    ensure!(now_ms < until_ms, "it has already expired by the leader's clock");
    let renew_ms = schedule::renewal(from_ms, until_ms, now_ms);
    let (directory, key) = (options.target.directory.clone(), Secret(key.into_bytes()));
    Ok(AcmeCertificate { names, directory, chain, key, until_ms, renew_ms })
}

fn explain(error: Error) -> anyhow::Error {
    match error {
        Error::Api(problem) => anyhow!("the CA refuses: {}", describe(&problem)),
        other => anyhow!("{other}"),
    }
}

fn describe(problem: &Problem) -> String {
    let kind = problem.r#type.as_deref().and_then(|kind| kind.rsplit(':').next()).unwrap_or("unknown");
    format!("{} ({kind})", problem.detail.as_deref().unwrap_or("no details"))
}

#[cfg(test)]
mod tests {
    use std::{
        pin::Pin,
        sync::atomic::{AtomicU32, Ordering},
    };

    use bytes::Bytes;
    use http::{Request, Response};
    use instant_acme::{BodyWrapper, BytesResponse, HttpClient};

    use super::*;

    /// A CA with a valid order, which refuses so many downloads.
    struct BusyCa(AtomicU32);

    impl HttpClient for BusyCa {
        fn request(
            &self,
            request: Request<BodyWrapper<Bytes>>,
        ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
            let is_busy =
                || self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |n| n.checked_sub(1)).is_ok();
            let (status, body) = match request.uri().path() {
                "/directory" => {
                    (200, r#"{"newNonce": "/nonce", "newAccount": "/account", "newOrder": "/new"}"#)
                }
                "/order" => (
                    200,
                    r#"{"status": "valid", "authorizations": [], "finalize": "/f", "certificate": "/c"}"#,
                ),
                "/c" if is_busy() => (503, r#"{"detail": "busy"}"#),
                "/c" => (200, "chain"),
                _ => (200, "{}"),
            };
            let head =
                Response::builder().status(status).header("replay-nonce", "n").header("location", "/own");
            let (parts, ()) = head.body(()).unwrap().into_parts();
            Box::pin(async move { Ok(BytesResponse { parts, body: Box::new(Bytes::from(body)) }) })
        }
    }

    async fn download_after(refusals: u32) -> Result<String> {
        let builder = Account::builder_with_http(Box::new(BusyCa(refusals.into())));
        let new = NewAccount { contact: &[], terms_of_service_agreed: true, only_return_existing: false };
        let (account, _) = builder.create(&new, "/directory".to_owned(), None).await.unwrap();
        download(&mut account.order("/order".to_owned()).await.unwrap(), || None).await
    }

    #[tokio::test(start_paused = true)]
    async fn an_issued_certificate_is_given_up_only_if_the_ca_keeps_refusing_it() {
        assert_eq!(download_after(3).await.unwrap(), "chain");
        assert!(download_after(100).await.unwrap_err().to_string().contains("busy"));
    }
}
