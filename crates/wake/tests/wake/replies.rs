//! The verdict for each reply of each service.

use std::time::Duration;

use cluster_proto::wake::{
    Target,
    Unwakeable::{AddressGone, AddressRejected, MessageRejected},
};
use wake::Verdict::{self, Accepted, Failed, RetryAddress, RetryService, RetryWake, Unknown};
use wake_mocks::{
    Kind,
    Script::{self, Error, RetryAfter, Status},
};

use crate::fixture::Fixture;

const S: Duration = Duration::from_secs(1);

async fn check(kind: Kind, cases: &[(Script, Verdict)]) {
    let f = Fixture::new(kind);
    let unavailable = if matches!(kind, Kind::WebPush | Kind::UnifiedPush) { Unknown } else { RetryService };
    let common = [
        (Script::Gone, Failed(AddressGone)),
        (Status(400), Failed(MessageRejected)),
        (Status(413), Failed(MessageRejected)),
        (RetryAfter(503, "1200"), unavailable(1200 * S)),
        (RetryAfter(503, "18446744073709551615"), unavailable(86_400 * S)),
        (Script::AcceptAndBreak, Unknown(2 * S)),
        (Script::AcceptAndFlood, Accepted),
    ];
    for (count, &(script, verdict)) in (1..).zip(common.iter().chain(cases)) {
        f.device.script([script]);
        let response = f.send().await;
        assert_eq!((response.verdict, f.device.attempts()), (verdict, count), "{script:?}: {response:?}");
    }
    f.deliver().await;
}

#[tokio::test]
async fn web_push_replies_have_the_documented_verdicts() {
    let cases = [
        (Status(202), Accepted),
        (Status(307), Failed(AddressRejected)),
        (Status(401), Failed(AddressRejected)),
        (Status(403), Failed(AddressRejected)),
        (Error(400, "VapidPkHashMismatch"), Failed(AddressRejected)),
        (Status(404), Failed(AddressGone)),
        (RetryAfter(429, "7"), RetryService(7 * S)),
        (RetryAfter(429, "soon"), RetryService(60 * S)),
        (RetryAfter(429, "Sun, 06 Nov 1994 08:49:37 GMT"), RetryService(S)),
        (Status(502), Unknown(10 * S)),
        (Status(503), Unknown(10 * S)),
        (RetryAfter(406, "7"), RetryService(7 * S)),
        (Status(406), RetryService(60 * S)),
        (Status(507), RetryAddress(60 * S)),
        (Error(429, "TooManyRequests"), RetryAddress(60 * S)),
        (Error(400, "IdleTimeout"), RetryService(S)),
        (Script::WnsStatus("dropped"), Failed(MessageRejected)),
        (Script::WnsStatus("channelthrottled"), RetryAddress(60 * S)),
    ];
    check(Kind::WebPush, &cases).await;
    check(Kind::UnifiedPush, &cases).await;
}

#[tokio::test]
async fn fcm_replies_have_the_documented_verdicts() {
    let cases = [
        (Error(403, "SENDER_ID_MISMATCH"), Failed(AddressRejected)),
        (Error(401, "THIRD_PARTY_AUTH_ERROR"), Failed(AddressRejected)),
        (Status(403), RetryService(60 * S)),
        (Status(404), RetryService(60 * S)),
        (Error(429, "QUOTA_EXCEEDED"), RetryService(60 * S)),
        (Status(500), Unknown(10 * S)),
        (Status(503), RetryService(10 * S)),
    ];
    check(Kind::Fcm, &cases).await;
}

#[tokio::test]
async fn apns_replies_have_the_documented_verdicts() {
    let cases = [
        (Error(400, "DeviceTokenNotForTopic"), Failed(AddressRejected)),
        (Error(403, "InvalidProviderToken"), RetryService(60 * S)),
        (Error(403, "ExpiredProviderToken"), RetryService(60 * S)),
        (Error(429, "TooManyRequests"), RetryAddress(60 * S)),
        (Status(500), Unknown(900 * S)),
        (Status(503), RetryWake(900 * S)),
        (Error(403, "BadEnvironmentKeyIdInToken"), Failed(AddressRejected)),
        (Error(400, "TopicDisallowed"), RetryService(60 * S)),
        (Error(403, "Forbidden"), Failed(MessageRejected)),
    ];
    check(Kind::Apns, &cases).await;
}

#[tokio::test]
async fn an_address_of_the_wrong_kind_or_key_is_rejected_and_not_gone() {
    let [mut apns, mut fcm, web] =
        [Kind::ApnsSandbox, Kind::FcmInstallation, Kind::WebPush].map(Fixture::new);
    apns.to.address.target = Target::Apns(apns.device.token().into());
    fcm.to.address.target = Target::FcmToken(fcm.device.token().into());
    web.device.bind("another key");
    for f in [apns, fcm, web] {
        assert_eq!(f.send().await.verdict, Failed(AddressRejected));
    }
}

#[tokio::test]
async fn an_apns_token_that_was_registered_after_it_ended_is_kept() {
    let mut f = Fixture::new(Kind::Apns);
    f.to.set_at_ms = u64::MAX;
    f.device.always(Script::Gone);
    assert_eq!(f.send().await.verdict, Failed(MessageRejected));
}

#[tokio::test]
async fn fcm_takes_240_wakes_a_minute_for_a_device() {
    let f = Fixture::new(Kind::Fcm);
    futures_util::future::join_all((0..241).map(|_| f.send())).await;
    assert_eq!(f.mock.violations(), ["Fcm: QUOTA_EXCEEDED"]);
}

#[tokio::test]
async fn a_refused_token_names_what_to_check() {
    for (kind, code, verdict, words) in [
        (Kind::WebPush, "BadJwtToken", RetryService(60 * S), "the subject and the node's clock"),
        (Kind::Apns, "BadEnvironmentKeyInToken", Failed(AddressRejected), "sandbox or production"),
    ] {
        let f = Fixture::new(kind);
        f.device.script([Error(403, code)]);
        let response = f.send().await;
        assert!(response.verdict == verdict && response.text.contains(words), "{response:?}");
    }
}

#[tokio::test]
async fn only_a_known_reason_of_a_web_push_service_is_shown() {
    let f = Fixture::new(Kind::WebPush);
    for (reason, is_shown) in [("BadWebPushTopic", true), ("SomethingPrivate", false)] {
        f.device.script([Error(400, reason)]);
        assert_eq!(f.send().await.text.contains(reason), is_shown);
    }
}

#[tokio::test]
async fn an_apns_shutdown_sends_the_wake_once_more_on_another_connection() {
    let f = Fixture::new(Kind::Apns);
    f.device.script([Error(503, "Shutdown")]);
    f.deliver().await;
    assert_eq!((f.mock.counts().connections, f.mock.counts().accepted), (2, 1));
    f.device.always(Error(503, "Shutdown"));
    assert_eq!((f.send().await.verdict, f.device.attempts()), (RetryService(S), 4));
}

#[tokio::test]
async fn another_503_of_apns_replaces_the_connection() {
    let f = Fixture::new(Kind::Apns);
    f.device.script([Error(503, "ServiceUnavailable")]);
    assert_eq!(f.send().await.verdict, RetryWake(900 * S));
    f.deliver().await;
    assert_eq!(f.mock.counts().connections, 2);
}
