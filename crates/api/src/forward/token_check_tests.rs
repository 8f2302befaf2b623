//! Tests how a node treats a token whose signing key it does not have.

use std::pin::pin;

use cluster_proto::credential::{AUDIENCE_API, ApiClaims, Scope};
use futures_util::FutureExt as _;
use net::tokens::{Keyring, generate_key, issue_api, public_key};
use raft_store::{MachineClock as _, SystemClock};
use tokio::net::TcpSocket;

use super::*;

/// Returns a node's check, a token of a key that the node lacks, and a function that gives it the key.
fn lagging(peers: Vec<String>) -> (TokenCheck, HeaderMap, impl FnOnce()) {
    let [old, new] = [(); 2].map(|()| generate_key(&mut rand::rng()));
    let keyring = Keyring::new(vec![public_key(&old)]);
    let authorizer = Authorizer::new(keyring.clone(), Arc::new(SystemClock));
    let now = SystemClock.read().wall_ms / 1_000;
    let claims = ApiClaims {
        aud: AUDIENCE_API.to_owned(),
        sub: "test".to_owned(),
        app: None,
        app_id: None,
        scopes: vec![Scope::Admin],
        iat: now,
        exp: now + 600,
        jti: Some("0123456789abcdef".to_owned()),
    };
    let bearer = format!("Bearer {}", issue_api(&new, &claims).unwrap());
    let headers = HeaderMap::from_iter([(AUTHORIZATION, bearer.parse().unwrap())]);
    let check = TokenCheck::new(authorizer, Channels::new(None), Peers::Listed(peers.into()));
    (check, headers, move || assert!(keyring.replace(vec![public_key(&new)])))
}

fn unreachable_peer() -> (TcpSocket, Vec<String>) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (socket, vec![address])
}

async fn refusal(check: &TokenCheck, headers: &HeaderMap) -> Code {
    check.know(headers, &Extensions::new()).await.unwrap_err().code()
}

#[tokio::test]
async fn an_unknown_key_is_refused_if_no_node_is_ahead() {
    let (check, headers, _) = lagging(Vec::new());
    assert_eq!(refusal(&check, &headers).await, Code::Unauthenticated);
}

#[tokio::test]
async fn an_unknown_key_may_be_retried_if_a_peer_does_not_respond() {
    let (_socket, peers) = unreachable_peer();
    let (check, headers, _) = lagging(peers);
    assert_eq!(refusal(&check, &headers).await, Code::Unavailable);
    assert_eq!(refusal(&check, &HeaderMap::new()).await, Code::Unauthenticated);
}

#[tokio::test]
async fn an_unknown_key_may_be_retried_if_too_many_checks_are_in_progress() {
    let (check, headers, _) = lagging(Vec::new());
    check.0.strangers.forget_permits(STRANGERS_MAX);
    assert_eq!(refusal(&check, &headers).await, Code::Unavailable);
}

#[tokio::test]
async fn a_key_that_arrives_during_the_check_admits_its_token() {
    let (_socket, peers) = unreachable_peer();
    let (check, headers, give_key) = lagging(peers);
    let extensions = Extensions::new();
    let mut checking = pin!(check.know(&headers, &extensions));
    assert!(checking.as_mut().now_or_never().is_none());
    give_key();
    checking.await.unwrap();
}

#[tokio::test]
async fn a_node_without_keys_passes_no_token_to_its_handlers() {
    let (_, headers, _) = lagging(Vec::new());
    for (is_on, reason) in [(true, "NODE_NOT_READY"), (false, "CLUSTER_NOT_INITIALISED")] {
        let authorizer =
            Authorizer::new(Keyring::new(Vec::new()), Arc::new(SystemClock)).unavailable_until_added(is_on);
        let check = TokenCheck::new(authorizer, Channels::new(None), Peers::Listed(Vec::new().into()));
        let refused = check.confirm(&headers, &Extensions::new()).await.unwrap_err();
        assert_eq!(reason::info(&refused).reason, reason);
    }
}
