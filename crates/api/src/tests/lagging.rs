//! Tests how a node treats calls while it lacks a part of the log.

use std::sync::Arc;

use cluster_proto::credential::{AUDIENCE_API, ApiClaims, Scope};
use http::{Extensions, HeaderMap, header::AUTHORIZATION};
use net::tokens::{self, Keyring};
use raft_store::{CommandBody, Knowledge, SystemClock};
use tonic::Code;

use super::{Member, eventually, now_s};
use crate::{
    auth::Authorizer,
    forward::{
        channels::Channels,
        gate::Gate,
        token_check::{Peers, TokenCheck},
    },
    methods,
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

#[tokio::test]
async fn a_node_that_is_catching_up_asks_for_a_retry_although_it_has_the_keys() {
    let leader = Member::founded().await;
    leader.apply(CommandBody::CreateApp { name: "news".to_owned(), quotas: Default::default() }).await;
    let authorizer =
        Authorizer::new(Keyring::new(leader.group().tables().public_keys()), Arc::new(SystemClock));
    let pass = async |member: &Member, path: &str| {
        let (gate, method) = (Gate::of_control(member.group().clone()), methods::find(path).unwrap());
        gate.pass(&authorizer, method, &HeaderMap::new(), &Extensions::new()).await.map_err(|why| why.code())
    };
    let newcomer = leader.newcomer().await;
    leader.wires().hold("news");
    let (id, addresses) = newcomer.group().own();
    leader.group().add_learner(id, addresses).await.unwrap();
    eventually(async || newcomer.group().knowledge() == Knowledge::Incomplete).await;
    for path in ["/carillon.v1.Pushes/Push", methods::CALLER, methods::CHECK_TOKEN] {
        assert_eq!(pass(&newcomer, path).await, Err(Code::Unavailable), "{path}");
        assert_eq!(pass(&leader, path).await, Ok(()), "{path}");
    }
    assert_eq!(pass(&newcomer, "/carillon.v1.Cluster/Status").await, Ok(()));
}
