//! Checks that tokens issued by earlier releases, which devices and back ends still hold, verify with the same claims.
//! Each line of `tokens.txt` is a token with its claims.

use cluster_proto::credential::{
    AUDIENCE_API, AUDIENCE_TERMINAL, ApiClaims, Scope, SigningKey, TerminalClaims,
};
use net::tokens::{Keyring, generate_key, issue_api, issue_terminal, public_key};
use rand::{SeedableRng as _, rngs::StdRng};
use recorded::kept::{self, Facts};
use serde::Serialize;
use serde_json::Value;

const ISSUED: u64 = 1_790_000_000;
const EXPIRES: u64 = ISSUED + 3_600;

#[test]
fn tokens_in_use_verify_with_the_same_claims_after_the_signing_key_was_changed() {
    let newer = generate_key(&mut StdRng::seed_from_u64(1));
    let keys = Keyring::new(vec![public_key(&newer), public_key(&key())]);
    let verifies = |line: &&str| {
        let (token, claims) = line.split_once(' ').expect("a token and its claims");
        let claims: Value = serde_json::from_str(claims).expect("claims");
        let found = match claims["aud"].as_str() {
            Some(AUDIENCE_TERMINAL) => keys.verify_terminal(token, ISSUED).map(json),
            _ => keys.verify_api(token, ISSUED).map(json),
        };
        // A later release may know of more claims.
        found.is_ok_and(|found| {
            claims.as_object().expect("claims").iter().all(|(name, said)| found[name] == *said)
        })
    };
    let text = kept::read("tokens.txt");
    let mut now: Facts = text.lines().filter(verifies).map(str::to_owned).collect();
    now.extend(issued());
    kept::compare("tokens.txt", &now);
}

/// One of each kind with every claim, and with no more than it needs.
fn issued() -> Vec<String> {
    let filters = |filter: &str| Some(vec![filter.to_owned()]);
    let least = TerminalClaims {
        aud: AUDIENCE_TERMINAL.to_owned(),
        app: "shop".to_owned(),
        app_id: 2,
        sub: "tv-1".to_owned(),
        no: 7,
        iat: ISSUED,
        exp: EXPIRES,
        publish: None,
        subscribe: None,
    };
    let most =
        TerminalClaims { publish: filters("up/{terminal}/#"), subscribe: filters("news/+"), ..least.clone() };
    let push = ApiClaims {
        aud: AUDIENCE_API.to_owned(),
        sub: "back-end".to_owned(),
        app: Some("shop".to_owned()),
        app_id: Some(2),
        scopes: vec![Scope::Push, Scope::Terminals, Scope::Read],
        iat: ISSUED,
        exp: EXPIRES,
        jti: None,
    };
    let admin = ApiClaims { app: None, app_id: None, scopes: vec![Scope::Admin], ..push.clone() };
    let send =
        ApiClaims { scopes: vec![Scope::Send], jti: Some("0123456789abcdef".to_owned()), ..push.clone() };
    let terminals = [least, most].map(|claims| (issue_terminal(&key(), &claims), json(claims)));
    let apis = [push, admin, send].map(|claims| (issue_api(&key(), &claims), json(claims)));
    terminals
        .into_iter()
        .chain(apis)
        .map(|(token, claims)| format!("{} {claims}", token.expect("signed")))
        .collect()
}

fn json(claims: impl Serialize) -> Value {
    serde_json::to_value(claims).expect("claims")
}

/// As the tables store it. A key that everybody knows: the first of RFC 8032, section 7.1, in PKCS #8 of RFC 8410.
fn key() -> SigningKey {
    let pkcs8 =
        "302e020100300506032b6570042204209d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
    let public = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
    SigningKey {
        kid: "kept".to_owned(),
        pkcs8: hex(pkcs8).into(),
        ed25519: hex(public).try_into().expect("32 bytes"),
    }
}

fn hex(text: &str) -> Vec<u8> {
    let digits = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("two digits");
    (0..text.len()).step_by(2).map(digits).collect()
}
