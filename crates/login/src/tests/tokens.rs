//! Tests of the JWT step: algorithms, claims and key sets.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use cluster_proto::login::{AttributeClaims, JwtKeys};
use ring::hmac;
use serde_json::json;

use super::*;

/// One for each algorithm, by PyJWT: `jwk`, `pem`, and a `token` whose `sub` is `tv-1`.
fn of_others() -> Vec<Value> {
    include_str!("tokens.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn jwt(keys: JwtKeys) -> LoginStep {
    let method = LoginMethod::Jwt { keys, issuer: String::new(), audiences: Vec::new() };
    LoginStep { terminal: "sub".to_owned(), ..step(method) }
}

fn shared(secret: &str) -> JwtKeys {
    JwtKeys::Shared(Secret(secret.into()))
}

fn showing(token: &Value) -> Attempt {
    attempt("random", "root", token.as_str().unwrap())
}

fn signed(secret: &str, header: &Value, claims: &Value) -> Attempt {
    let message = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), message.as_bytes());
    showing(&format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)).into())
}

fn with(claims: &Value) -> Attempt {
    signed("secret", &json!({ "alg": "HS256" }), claims)
}

#[tokio::test]
async fn tokens_of_another_library_verify_with_their_key_in_both_forms_and_not_once_changed() {
    for made in of_others() {
        let parts: Vec<_> = made["token"].as_str().unwrap().split('.').collect();
        let changed = format!("{}.{}.{}", parts[0], URL_SAFE_NO_PAD.encode(r#"{"sub":"tv-2"}"#), parts[2]);
        for key in [made["pem"].as_str().unwrap().to_owned(), made["jwk"].to_string()] {
            let chain = chain([jwt(JwtKeys::Public(key))]);
            let who = admitted(&chain, &showing(&made["token"])).await;
            assert_eq!((who.terminal.id.as_str(), who.login.user, who.issued_at), ("tv-1", None, None));
            assert_eq!(decide(&chain, &showing(&changed.as_str().into())).await.name(), "pass");
        }
    }
}

#[tokio::test]
async fn a_token_does_not_choose_how_it_is_verified() {
    let (pem, claims) = (of_others()[0]["pem"].as_str().unwrap().to_owned(), json!({ "sub": "tv-1" }));
    let chain = chain([jwt(JwtKeys::Public(pem.clone()))]);
    let unsigned =
        [json!({ "alg": "none" }), claims.clone()].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()) + ".");
    for attempt in [signed(&pem, &json!({ "alg": "HS256" }), &claims), showing(&unsigned.concat().into())] {
        assert_eq!(decide(&chain, &attempt).await.name(), "pass");
    }
}

#[tokio::test]
async fn issuer_audience_and_times_are_checked() {
    let method = LoginMethod::Jwt {
        keys: shared("secret"),
        issuer: "us".to_owned(),
        audiences: vec!["mqtt".to_owned()],
    };
    let chain = chain([LoginStep { method, ..jwt(shared("")) }]);
    for (claim, value, outcome) in [
        ("aud", json!(["web", "mqtt"]), "allow"),
        ("exp", json!(NOW_S as f64 + 1.5), "allow"),
        ("iat", json!(NOW_S + 60), "allow"),
        ("iss", json!("them"), "pass"),
        ("aud", Value::Null, "pass"),
        ("exp", json!(NOW_S), "deny"),
        ("exp", json!("never"), "deny"),
        ("nbf", json!(NOW_S + 61), "deny"),
        ("iat", json!(NOW_S * 1_000), "deny"),
        ("sub", Value::Null, "deny"),
        ("clientid_override", json!("tv-2"), "deny"),
    ] {
        let mut claims = json!({ "sub": "tv-1", "iss": "us", "aud": "mqtt" });
        claims[claim] = value;
        assert_eq!(decide(&chain, &with(&claims)).await.name(), outcome, "{claims}");
    }
}

#[tokio::test]
async fn claims_name_app_terminal_alias_and_tags() {
    let tags = [("fw", "device.fw"), ("os", "https://example.org/os"), ("site", "site")];
    let tags = tags.map(|(key, claim)| (key.to_owned(), claim.to_owned())).into();
    let register = Some(AttributeClaims { alias: Some("owner".to_owned()), tags });
    let chain = chain([
        jwt(shared("old")),
        LoginStep { app: LoginApp::Claim("tenant".to_owned()), register, ..jwt(shared("secret")) },
    ]);
    let mut claims = json!({
        "sub": 4711, "tenant": "shop", "owner": "ada", "device": { "fw": 2.5 }, "https://example.org/os": "tv", "iat": 0,
    });
    let who = admitted(&chain, &with(&claims)).await;
    assert_eq!(
        (who.app, who.terminal.id.as_str(), who.register, who.issued_at),
        (SHOP, "4711", true, Some(1))
    );
    assert_eq!(who.terminal.alias.as_deref(), Some("ada"));
    assert_eq!(
        who.terminal.tags.unwrap(),
        [("fw".to_owned(), "2.5".to_owned()), ("os".to_owned(), "tv".to_owned())]
    );
    claims["tenant"] = "none".into();
    assert!(decide(&chain, &with(&claims)).await.why().contains("no such app"));
}

#[tokio::test]
async fn a_key_set_is_fetched_once_and_again_for_a_new_key_and_kept_while_its_issuer_is_down() {
    let made = of_others();
    let server = Server::start(200, json!({ "keys": [{ "kty": "oct", "k": "c2VjcmV0" }, made[0]["jwk"]] }));
    let chain = chain([jwt(JwtKeys::Url(server.http.url()))]);
    let [old, new, unknown] = [0, 2, 4].map(|at| showing(&made[at]["token"]));
    tokio::join!(admitted(&chain, &old), admitted(&chain, &old));
    assert_eq!(
        decide(&chain, &with(&json!({ "sub": "tv-1" }))).await.name(),
        "pass",
        "a published secret is none"
    );
    assert_eq!(server.http.requests().len(), 1);
    server.answers(200, json!({ "keys": [made[2]["jwk"]] }));
    admitted(&chain, &new).await;
    assert_eq!(decide(&chain, &old).await.name(), "pass");
    server.answers(503, "");
    assert_eq!(decide(&chain, &unknown).await.name(), "failed");
    admitted(&chain, &new).await;
}

#[tokio::test]
async fn a_key_with_null_parameters_verifies() {
    let made = &of_others()[0];
    let mut jwk = made["jwk"].clone();
    (jwk["crv"], jwk["x"], jwk["y"]) = (Value::Null, Value::Null, Value::Null);
    admitted(&chain([jwt(JwtKeys::Public(jwk.to_string()))]), &showing(&made["token"])).await;
}

#[test]
fn a_key_for_other_operations_is_left_out() {
    let mut jwk = of_others()[0]["jwk"].clone();
    for (operation, is_read) in [("verify", true), ("encrypt", false)] {
        jwk["key_ops"] = json!([operation]);
        assert_eq!(crate::keys::read(&jwk.to_string()).is_ok(), is_read, "{operation}");
    }
}

#[tokio::test]
async fn a_key_set_may_map_ids_to_certificates() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
    let server = Server::start(200, json!({ "k1": certificate.pem() }));
    let parts = [json!({ "alg": "EdDSA", "kid": "k1" }), json!({ "sub": "tv-1" })];
    let message = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = URL_SAFE_NO_PAD.encode(rcgen::SigningKey::sign(&key, message.as_bytes()).unwrap());
    let token = format!("{message}.{signature}").into();
    admitted(&chain([jwt(JwtKeys::Url(server.http.url()))]), &showing(&token)).await;
}
