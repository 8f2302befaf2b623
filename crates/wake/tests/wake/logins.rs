//! When tokens are renewed, and what happens if they are refused.

use std::{fs, time::Duration};

use futures_util::future::join_all;
use wake::{Credentials, Verdict};
use wake_mocks::{Kind, Mock, Script};

use crate::fixture::{Fixture, account, apns_key, client, credentials, options};

fn advance(f: &mut Fixture, minutes: u64) {
    f.mock.advance(Duration::from_secs(minutes * 60));
    f.now_ms += minutes * 60_000;
}

#[tokio::test]
async fn tokens_are_renewed_neither_too_early_nor_too_late() {
    for (kind, expected) in [(Kind::WebPush, 3), (Kind::Fcm, 14), (Kind::Apns, 21)] {
        let mut f = Fixture::new(kind);
        for _ in 0..14 * 6 {
            assert_eq!(f.send().await.verdict, Verdict::Accepted);
            advance(&mut f, 10);
        }
        assert_eq!(f.mock.violations(), [""; 0]);
        assert_eq!(f.mock.counts().tokens + f.mock.counts().logins, expected, "{kind:?}");
    }
}

#[tokio::test]
async fn a_refused_access_token_is_renewed_once_for_all_wakes() {
    let f = Fixture::new(Kind::Fcm);
    f.deliver().await;
    f.mock.revoke_access_tokens();
    join_all((0..20).map(|_| f.deliver())).await;
    f.mock.revoke_access_tokens();
    assert!(matches!(f.send().await.verdict, Verdict::RetryService(_)));
    assert_eq!(f.mock.counts().logins, 2);
}

#[tokio::test]
async fn an_expired_provider_token_is_renewed() {
    let mut f = Fixture::new(Kind::Apns);
    f.deliver().await;
    advance(&mut f, 21);
    f.device.script([Script::Error(403, "ExpiredProviderToken")]);
    f.deliver().await;
    assert_eq!(f.mock.counts().tokens, 2);
}

#[tokio::test]
async fn too_many_token_updates_replace_the_connection_and_not_the_token() {
    let f = Fixture::new(Kind::Apns);
    f.device.script([Script::Error(429, "TooManyProviderTokenUpdates")]);
    assert!(matches!(f.send().await.verdict, Verdict::RetryService(_)));
    f.deliver().await;
    assert_eq!((f.mock.counts().connections, f.mock.counts().tokens), (2, 1));
}

#[tokio::test]
async fn a_wrong_key_pauses_the_service_and_its_token_uri_is_not_called() {
    let other = Mock::start();
    for (kind, code) in [(Kind::Fcm, "invalid_grant"), (Kind::Apns, "InvalidProviderToken")] {
        let mut f = Fixture::new(kind);
        f.account = account(&client(options(&f.mock)), credentials(&other, kind));
        for response in join_all((0..5).map(|_| f.send())).await {
            assert!(
                matches!(response.verdict, Verdict::RetryService(_)) && response.text.contains(code),
                "{response:?}"
            );
        }
        assert!(f.mock.counts().logins <= 1);
    }
    assert_eq!(other.counts().connections, 0);
}

#[tokio::test]
async fn each_environment_of_apns_uses_its_own_key() {
    let other = Mock::start();
    for (kind, is_accepted) in [(Kind::ApnsSandbox, true), (Kind::Apns, false)] {
        let mut f = Fixture::new(kind);
        let (team_id, topic) = (wake_mocks::APNS_TEAM_ID.into(), wake_mocks::APNS_TOPIC.into());
        let keys =
            Credentials::Apns { key: apns_key(&other), sandbox: Some(apns_key(&f.mock)), team_id, topic };
        f.account = account(&client(options(&f.mock)), keys);
        assert_eq!(f.send().await.verdict == Verdict::Accepted, is_accepted, "{kind:?}");
    }
}

#[tokio::test]
async fn federation_logs_in_with_the_nodes_token_and_sends_no_other_file() {
    let mut f = Fixture::new(Kind::Fcm);
    let [config, token] = f.mock.external_account_files();
    let federated = || {
        account(&client(options(&f.mock)), Credentials::Fcm { service_account: fs::read(&config).unwrap() })
    };
    let second;
    (f.account, second) = (federated(), federated());
    f.deliver().await;
    f.deliver().await;
    assert_eq!(f.mock.counts().logins, 1);

    fs::write(token, "a password").unwrap();
    f.account = second;
    let response = f.send().await;
    assert!(response.text.contains("holds no JWT"), "{response:?}");
    assert_eq!(f.mock.violations(), [""; 0]);
}
