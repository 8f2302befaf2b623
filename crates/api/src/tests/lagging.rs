//! Tests how a node treats a token whose app it does not have.

use std::sync::Arc;

use cluster_proto::credential::{AUDIENCE_API, ApiClaims, Scope};
use http::{Extensions, HeaderMap, header::AUTHORIZATION};
use net::tokens::{self, Keyring};
use raft_store::SystemClock;
use tonic::Code;

use super::{Member, now_s};
use crate::{
    auth::Authorizer,
    forward::{
        channels::Channels,
        token_check::{Peers, TokenCheck},
    },
};

#[tokio::test]
async fn a_node_that_has_not_replayed_an_app_asks_for_a_retry() {
    let leader = Member::founded().await;
    let tables = leader.group().tables();
    let claims = ApiClaims {
        aud: AUDIENCE_API.to_owned(),
        sub: "test".to_owned(),
        app: Some("shop".to_owned()),
        app_id: tables.app_by_name("shop").map(|app| app.0),
        scopes: vec![Scope::Read],
        iat: now_s(),
        exp: now_s() + 600,
        jti: None,
    };
    let bearer = format!("Bearer {}", tokens::issue_api(&leader.key(), &claims).unwrap());
    let headers = HeaderMap::from_iter([(AUTHORIZATION, bearer.parse().unwrap())]);
    let confirm = async |member: &Member| {
        let authorizer = Authorizer::new(Keyring::new(tables.public_keys()), Arc::new(SystemClock));
        let check = TokenCheck::new(authorizer, Channels::new(None), Peers::Of(member.group().clone()));
        check.confirm(&headers, &Extensions::new()).await.map_err(|refused| refused.code())
    };
    assert_eq!(confirm(&leader).await, Ok(()));
    assert_eq!(confirm(&leader.newcomer().await).await, Err(Code::Unavailable));
}
