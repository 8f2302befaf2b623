//! What apps without a Carillon library receive.

use cluster_proto::wake::{Form, NativeApp, Unwakeable};
use serde_json::{Value, json};
use wake::Verdict;
use wake_mocks::Kind;

use crate::fixture::{Fixture, message, notification};

#[tokio::test]
async fn an_iphone_gets_an_alert_with_the_data_at_the_top_level() {
    let wake = Fixture::native(Kind::Apns, NativeApp::Platform).deliver().await;
    let expected = json!({
        "aps": {
            "alert": { "title": "Shipped", "body": "Monday" }, "badge": 3, "sound": "bell.caf", "thread-id": "parcels",
            "interruption-level": "time-sensitive", "mutable-content": 1,
        },
        "order": "7", "link": "https://shop.test/7", "image": "https://shop.test/7.png", "carillon_id": "7",
    });
    assert_eq!(wake.request, expected);
}

#[tokio::test]
async fn a_sites_own_worker_gets_flat_json() {
    let f = Fixture::native(Kind::WebPush, NativeApp::Platform);
    let expected = json!({
        "title": "Shipped", "body": "Monday", "url": "https://shop.test/7", "image": "https://shop.test/7.png",
        "tag": f.envelope.to_json()["tag"], "actions": [{ "action": "track", "title": "Track", "url": "shop://track" }],
        "order": "7", "carillon_id": "7",
    });
    assert_eq!(f.deliver().await.decrypted, expected);
}

#[tokio::test]
async fn one_signals_sdks_get_their_own_members_and_one_id_for_each_push() {
    for kind in [Kind::WebPush, Kind::Fcm, Kind::Apns] {
        let mut f = Fixture::native(kind, NativeApp::OneSignal);
        let mut ids = Vec::new();
        for push in [7, 7, 8] {
            f.envelope.id.0 = push;
            let wake = f.deliver().await;
            let json = wake.native();
            let custom: Value =
                json["custom"].as_str().map_or_else(|| json["custom"].clone(), |it| it.parse().unwrap());
            assert_eq!(
                (&custom["u"], &custom["a"]),
                (&json!("https://shop.test/7"), &json!({ "order": "7" }))
            );
            assert_eq!(json.get("alert").unwrap_or(&json["aps"]["alert"]["body"]), "Monday");
            // With `notification`, Android would show the message a second time, without the SDK.
            assert!(wake.request["message"]["notification"].is_null());
            ids.push(custom["i"].as_str().unwrap().to_owned());
        }
        assert!(ids[0] == ids[1] && ids[0] != ids[2] && ids[0].len() == 36, "{ids:?}");
    }
}

#[tokio::test]
async fn one_signal_for_android_gets_an_alert_even_without_a_body() {
    let mut f = Fixture::native(Kind::Fcm, NativeApp::OneSignal);
    f.envelope.message = notification("");
    assert_eq!(f.deliver().await.native()["alert"], "Hi");
}

#[tokio::test]
async fn a_native_address_gets_neither_a_signal_nor_another_payload() {
    let [mut signal, mut data] = [(); 2].map(|()| Fixture::native(Kind::Fcm, NativeApp::Platform));
    (signal.options.form, data.envelope.message) = (Form::Signal, message("text/plain", "sync".into()));
    for f in [signal, data] {
        assert_eq!(
            (f.send().await.verdict, f.device.attempts()),
            (Verdict::Failed(Unwakeable::MessageRejected), 0)
        );
    }
}
