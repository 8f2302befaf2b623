//! What devices receive, and what the services can read.

use base64::prelude::*;
use cluster_proto::{
    PushId,
    wake::{Form, NOTIFICATION_TYPE, Service},
};
use ring::agreement::{ECDH_P256, EphemeralPrivateKey};
use serde_json::json;
use wake_mocks::{Condition, Kind};

use crate::fixture::{self, Fixture, SERVICES, message, notification, rfc};

#[test]
#[expect(deprecated, reason = "the example needs a fixed key")]
fn encryption_reproduces_the_example_of_rfc_8291() {
    let [key, salt] = ["yfWPiYE-n46HLnH0KqZOF1fJJU3MYrct3AELtAQ-oRw", "DGv6ra1nlYgDCS1FRnbzlw"]
        .map(|text| BASE64_URL_SAFE_NO_PAD.decode(text).unwrap());
    let random = ring::test::rand::FixedSliceRandom { bytes: &key };
    let key = EphemeralPrivateKey::generate(&ECDH_P256, &random).unwrap();
    let to = wake::address::key(rfc::PUBLIC, rfc::AUTH).unwrap();
    let text = b"When I grow up, I want to be a watermelon";
    let body = wake::encryption::encrypt_with(key, salt.try_into().unwrap(), &to, text).unwrap();
    assert_eq!(
        BASE64_URL_SAFE_NO_PAD.encode(body),
        "DGv6ra1nlYgDCS1FRnbzlwAAEABBBP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27mlmlMoZIIgDll6e3vCYLocInmYWAmS6Tlz\
         AC8wEqKK6PBru3jl7A_yl95bQpu6cVPTpK4Mqgkf1CXztLVBSt2Ks3oZwbuwXPXLWyouBWLVWGNWQexSgSxsj_Qulcy4a-fN"
    );
}

#[test]
fn the_envelope_has_the_documented_members() {
    let mut envelope = Fixture::new(Kind::WebPush).envelope;
    assert_eq!(envelope.to_json()["notification"]["title"], "Hi");
    assert!(envelope.to_json().get("wave").is_none());
    (envelope.wave, envelope.time_ms, envelope.expires_at_ms) = (PushId(9), 1, 2);
    (envelope.collapse_key, envelope.message) = (Some("k".into()), message(NOTIFICATION_TYPE, "[]".into()));
    let expected = json!({
        "id": "7", "wave": "9", "time": 1, "expires": 2, "topic": "news", "urgent": false, "collapse_key": "k",
        "tag": "ab681e7d48ab54a5022de3e34371dab0", "payload": "W10=", "content_type": NOTIFICATION_TYPE,
    });
    assert_eq!(envelope.to_json(), expected);
}

#[tokio::test]
async fn only_the_plain_form_lets_a_service_read_the_text() {
    for kind in SERVICES.into_iter().chain([Kind::FcmInstallation, Kind::ApnsSandbox]) {
        let mut f = Fixture::new(kind);
        f.envelope.collapse_key = Some("a private key".into());
        let envelope = f.envelope.to_json();
        let signal = json!({ "id": "7", "tag": envelope["tag"], "placeholder": "New message" });
        for (form, expected) in [
            (Form::Sealed, &envelope),
            (Form::Declarative, &envelope),
            (Form::Signal, &signal),
            (Form::Plain, &envelope),
        ] {
            f.options.form = form;
            let wake = f.deliver().await;
            assert_eq!(&wake.envelope, expected, "{kind:?} {form:?}");
            let is_readable = format!("{} {:?}", wake.request, wake.headers).contains("a private");
            assert_eq!(
                is_readable,
                form == Form::Plain && !matches!(kind, Kind::WebPush | Kind::UnifiedPush)
            );
        }
    }
}

#[tokio::test]
async fn an_address_without_a_key_gets_a_signal() {
    let mut f = Fixture::new(Kind::Apns);
    f.to.address.key = None;
    let wake = f.deliver().await;
    assert_eq!(wake.request["aps"]["alert"], json!({ "title": "New message" }));
    assert!(wake.sealed.is_none() && !wake.request.to_string().contains("private"));
}

#[tokio::test]
async fn web_push_is_declarative_where_that_is_asked_for_and_fits() {
    let mut f = Fixture::new(Kind::WebPush);
    assert!(f.deliver().await.decrypted["web_push"].is_null());
    f.options.form = Form::Declarative;
    let text = f.deliver().await.decrypted;
    assert_eq!(text["web_push"], 8030);
    assert_eq!([&text["mutable"], &text["notification"]["mutable"]], [&json!(true); 2]);
    assert_eq!(text["notification"]["navigate"], "https://shop.test/#a");
    for other in
        [notification(&"x".repeat(2000)), message(NOTIFICATION_TYPE, r#"{"title":"No link"}"#.into())]
    {
        f.envelope.message = other;
        assert_eq!(f.deliver().await.decrypted, f.envelope.to_json());
    }
}

#[tokio::test]
async fn only_notifications_have_high_priority() {
    let [mut fcm, mut apns, mut web] = [Kind::Fcm, Kind::Apns, Kind::WebPush].map(Fixture::new);
    assert_eq!(
        fcm.deliver().await.request["message"]["android"],
        json!({ "priority": "high", "ttl": "60s" })
    );
    assert_eq!(apns.deliver().await.headers["apns-priority"], "10");
    for f in [&mut fcm, &mut apns, &mut web] {
        (f.envelope.message, f.envelope.urgent) = (message("text/plain", "sync".into()), true);
    }
    assert_eq!(fcm.deliver().await.request["message"]["android"]["priority"], "normal");
    for count in 1..=4 {
        let wake = apns.deliver().await;
        assert_eq!((&*wake.headers["apns-push-type"], wake.is_throttled), ("background", count > 3));
    }
    assert_eq!(web.deliver().await.envelope["placeholder"], "New message");
}

#[tokio::test]
async fn the_services_collapse_and_expire_wakes_like_their_pushes() {
    for kind in SERVICES {
        let mut f = Fixture::new(kind);
        f.envelope.collapse_key = Some("score".into());
        if kind == Kind::Fcm {
            f.envelope.message = message("text/plain", "sync".into());
        }
        for (id, expires_at_ms) in [(1, 0), (2, u64::MAX), (3, f.now_ms + 600_000)] {
            (f.envelope.id, f.envelope.expires_at_ms) = (PushId(id), expires_at_ms);
            f.deliver().await;
        }
        let kept = f.device.kept_while_offline(f.now_ms + 599_000);
        assert_eq!(kept.iter().map(|wake| &wake.envelope["id"]).collect::<Vec<_>>(), ["3"]);
        assert!(f.device.kept_while_offline(f.mock.now_ms() + 600_000).is_empty());
    }
}

#[tokio::test]
async fn no_visible_wake_is_throttled_as_collapsible() {
    for form in [Form::Sealed, Form::Signal] {
        let mut f = Fixture::new(Kind::Fcm);
        (f.options.form, f.envelope.collapse_key) = (form, Some("score".into()));
        for _ in 0..25 {
            assert!(!f.deliver().await.is_throttled, "{form:?}");
        }
    }
    assert_eq!(Fixture::new(Kind::WebPush).deliver().await.headers.get("topic"), None);
}

#[tokio::test]
async fn a_setting_makes_visible_wakes_collapsible_as_in_the_last_release() {
    let collapsing = |kind| {
        let mut f = Fixture::new(kind);
        let options = wake::Options { collapse_visible: true, ..fixture::options(&f.mock) };
        f.account = fixture::account(&fixture::client(options), fixture::credentials(&f.mock, kind));
        f
    };
    let key_of = async |f: &Fixture| f.deliver().await.request["message"]["android"]["collapse_key"].take();
    let mut f = collapsing(Kind::Fcm);
    assert_eq!(key_of(&f).await, json!(null));
    f.envelope.collapse_key = Some("score".into());
    assert_eq!(key_of(&f).await, f.envelope.to_json()["tag"]);
    f.options.form = Form::Signal;
    assert_eq!(key_of(&f).await, "signal-high");
    assert!(collapsing(Kind::WebPush).deliver().await.headers.contains_key("topic"));
}

#[tokio::test]
async fn an_iphone_with_an_fcm_token_gets_an_alert_for_its_extension() {
    let apns = Fixture::new(Kind::Fcm).deliver().await.request["message"]["apns"].take();
    let aps = json!({ "alert": { "title": "New message" }, "mutable-content": 1, "sound": "default" });
    assert_eq!((&apns["payload"]["aps"], &apns["headers"]["apns-push-type"]), (&aps, &json!("alert")));
}

#[tokio::test]
async fn an_override_changes_the_request_but_cannot_keep_a_library_from_starting() {
    let mut f = Fixture::new(Kind::Fcm);
    let patch = json!({ "android": { "priority": "high", "notification": { "tag": "a" } }, "notification": { "title": "A" } });
    (f.overrides.0, f.envelope.message) =
        (vec![(Service::Fcm, patch.to_string())], message("text/plain", "ring".into()));
    let wake = f.deliver().await;
    assert_eq!(wake.request["message"]["android"], json!({ "priority": "high", "ttl": "60s" }));
    assert_eq!(wake.envelope, f.envelope.to_json());
}

#[tokio::test]
async fn the_largest_message_that_passes_the_size_check_fits_every_service() {
    for kind in SERVICES {
        let mut f = Fixture::new(kind);
        for (form, letter, at_least) in
            [(Form::Sealed, "x", 2300), (Form::Plain, "x", 1800), (Form::Plain, "\"", 800)]
        {
            f.options.form = form;
            let len = Vec::from_iter(1..5000).partition_point(|&len| {
                f.envelope.message = notification(&letter.repeat(len));
                f.envelope.check_size(&f.options, &f.overrides).is_ok()
            });
            assert!(len >= at_least, "{form:?}: {len}");
            f.envelope.message = notification(&letter.repeat(len));
            f.deliver().await;
        }
        f.envelope.message = notification(&"x".repeat(5000));
        assert!(f.envelope.check_size(&f.options, &f.overrides).unwrap_err().why.contains("too large"));
        f.options.form = Form::Signal;
        f.envelope.check_size(&f.options, &f.overrides).unwrap();
        f.deliver().await;
    }
}

#[tokio::test]
async fn web_push_has_high_urgency_if_visible_or_urgent() {
    let mut f = Fixture::new(Kind::WebPush);
    assert_eq!(f.deliver().await.headers["urgency"], "high");
    f.envelope.message = message("text/plain", "sync".into());
    assert_eq!(f.deliver().await.headers["urgency"], "normal");
    f.envelope.urgent = true;
    assert_eq!(f.deliver().await.headers["urgency"], "high");
}

#[tokio::test]
async fn the_ttl_of_web_push_is_at_least_a_second() {
    let mut f = Fixture::new(Kind::WebPush);
    f.envelope.expires_at_ms = f.now_ms + 999;
    assert_eq!(f.deliver().await.headers["ttl"], "1");
}

#[tokio::test]
async fn only_a_notification_reaches_a_dozing_or_closed_app() {
    for (kind, condition) in [(Kind::Fcm, Condition::Dozing), (Kind::Apns, Condition::ForceQuit)] {
        let mut f = Fixture::new(kind);
        f.device.set_condition(condition);
        assert!(!f.deliver().await.is_throttled);
        f.envelope.message = message("text/plain", "sync".into());
        assert!(f.deliver().await.is_throttled);
    }
}

#[tokio::test]
async fn fcm_demotes_an_app_that_hides_notifications_but_not_one_that_gets_data() {
    for (first, is_demoted) in [(notification("hidden"), true), (message("text/plain", "sync".into()), false)]
    {
        let mut f = Fixture::new(Kind::Fcm);
        f.device.set_condition(Condition::DozingSilently);
        f.envelope.message = first;
        f.deliver().await;
        f.mock.advance(std::time::Duration::from_secs(7 * 24 * 3600));
        (f.now_ms, f.envelope.message) = (f.mock.now_ms(), notification("a week later"));
        assert_eq!(f.deliver().await.is_throttled, is_demoted);
    }
}
