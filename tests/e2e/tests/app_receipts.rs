//! Tests application receipts: terminals of both protocol versions report through a dedicated edge that a push was
//! displayed or opened, and back-ends read the result.

use std::{env, fs};

use cluster_grpc::admin::{StatusResponse, TargetState};
use harness::{
    back_end::{BackEnd, LIMIT, push_to},
    cluster::Cluster,
};
use rumqttc::v5::{self, mqttbytes::v5::PubAckReason};
use tokio::time::timeout;

const DISPLAYED: &str = "$carillon/displayed";
const OPENED: &str = "$carillon/opened";

async fn pushed(back_end: &BackEnd, to: &str, key: &str) -> u64 {
    back_end.push(push_to(to, key)).await.unwrap().push
}

/// A terminal that speaks MQTT 3.1.1.
struct Old(rumqttc::AsyncClient, rumqttc::EventLoop);

impl Old {
    fn connect(id: &str, token: &str, port: u16) -> Self {
        let mut options = rumqttc::MqttOptions::new(id, "127.0.0.1", port);
        options.set_credentials("default", token);
        let (client, events) = rumqttc::AsyncClient::new(options, 64);
        Self(client, events)
    }

    /// The next packet of this kind.
    async fn next<T>(&mut self, wanted: impl Fn(rumqttc::Packet) -> Option<T>) -> T {
        let found = async {
            loop {
                if let rumqttc::Event::Incoming(packet) = self.1.poll().await.expect("connected")
                    && let Some(found) = wanted(packet)
                {
                    return found;
                }
            }
        };
        timeout(LIMIT, found).await.expect("in time")
    }

    async fn message(&mut self) -> Vec<u8> {
        self.next(|packet| match packet {
            rumqttc::Packet::Publish(message) => Some(message.payload.to_vec()),
            _ => None,
        })
        .await
    }

    async fn report(&mut self, topic: &str, qos: rumqttc::QoS, payload: &str) {
        self.0.publish(topic, qos, false, payload).await.unwrap();
        if qos == rumqttc::QoS::AtMostOnce {
            // Written before the PINGREQ or SUBSCRIBE behind it is answered.
            self.0.subscribe("own", rumqttc::QoS::AtMostOnce).await.unwrap();
            return self.next(|packet| matches!(packet, rumqttc::Packet::SubAck(_)).then_some(())).await;
        }
        self.next(|packet| {
            matches!(packet, rumqttc::Packet::PubAck(_) | rumqttc::Packet::PubComp(_)).then_some(())
        })
        .await;
    }
}

/// A terminal that speaks MQTT 5, and asks for push ids.
struct New(v5::AsyncClient, v5::EventLoop);

impl New {
    fn connect(id: &str, token: &str, port: u16) -> Self {
        let mut options = v5::MqttOptions::new(id, "127.0.0.1", port);
        options.set_credentials("default", token);
        let asks = ("carillon-push-id".to_owned(), "1".to_owned());
        let properties = v5::mqttbytes::v5::ConnectProperties {
            user_properties: vec![asks],
            ..v5::mqttbytes::v5::ConnectProperties::new()
        };
        options.set_connect_properties(properties);
        let (client, events) = v5::AsyncClient::new(options, 64);
        Self(client, events)
    }

    async fn next<T>(&mut self, wanted: impl Fn(v5::mqttbytes::v5::Packet) -> Option<T>) -> T {
        let found = async {
            loop {
                if let v5::Event::Incoming(packet) = self.1.poll().await.expect("connected")
                    && let Some(found) = wanted(packet)
                {
                    return found;
                }
            }
        };
        timeout(LIMIT, found).await.expect("in time")
    }

    /// The push id that comes with the next message.
    async fn told(&mut self) -> u64 {
        let properties = self
            .next(|packet| match packet {
                v5::mqttbytes::v5::Packet::Publish(message) => Some(message.properties.unwrap_or_default()),
                _ => None,
            })
            .await;
        let told = properties.user_properties.into_iter().find(|(name, _)| name == "carillon-push");
        told.expect("the push id").1.parse().unwrap()
    }

    async fn report(&mut self, topic: &str, payload: String) -> PubAckReason {
        self.0.publish(topic, v5::mqttbytes::QoS::AtLeastOnce, false, payload).await.unwrap();
        self.next(|packet| match packet {
            v5::mqttbytes::v5::Packet::PubAck(ack) => Some(ack.reason),
            _ => None,
        })
        .await
    }
}

#[tokio::test]
async fn terminals_report_what_became_of_pushes_on_them() {
    let dir = env::temp_dir().join(format!("carillon-product-app-receipts-{}", std::process::id()));
    let cluster = Cluster::start(&dir, 1, 1).await.unwrap();
    let edge = cluster.nodes[1].ports.mqtt;
    let back_end = BackEnd::new(&cluster).unwrap();
    let ids: Vec<String> = (0..100).map(|n| format!("tv-{n}")).collect();
    let tokens = back_end.credentials(ids).await.unwrap();
    let mut old = Old::connect("tv-1", &tokens["tv-1"], edge);
    let mut new = New::connect("tv-2", &tokens["tv-2"], edge);

    // A small audience: by key from a terminal that cannot be told the id, by id from one that is.
    let push = pushed(&back_end, "terminal:tv-1,tv-2,tv-3", "order-1").await;
    let key = String::from_utf8(old.message().await).unwrap();
    old.report(DISPLAYED, rumqttc::QoS::AtLeastOnce, &format!("key:{key}")).await;
    assert_eq!(new.told().await, push);
    assert_eq!(new.report(OPENED, push.to_string()).await, PubAckReason::Success);
    let status = back_end.status_when(push, "both have it", |status| status.delivered == 2).await.unwrap();
    assert_eq!((status.displayed, status.opened, status.pending), (1, 1, 1), "beside the states");
    assert_eq!(back_end.targets(push, TargetState::Displayed).await.unwrap(), ["tv-1".to_owned()].into());
    assert_eq!(back_end.targets(push, TargetState::Opened).await.unwrap(), ["tv-2".to_owned()].into());
    let explained = back_end.explain(push, "tv-2").await.unwrap();
    assert_eq!(
        (explained.displayed, explained.opened, explained.state()),
        (false, true, TargetState::Delivered)
    );
    assert!(explained.words.ends_with("reported the push as opened"), "{}", explained.words);

    // A broad one, several pushes in a report, again and again, with every QoS.
    let broad = pushed(&back_end, "all", "order-2").await;
    assert_eq!(old.message().await, b"order-2");
    assert_eq!(new.told().await, broad);
    for _ in 0..2 {
        old.report(OPENED, rumqttc::QoS::ExactlyOnce, "key:order-1\nkey:order-2").await;
        old.report(DISPLAYED, rumqttc::QoS::AtMostOnce, "key:order-2").await;
    }
    let reported = |status: &StatusResponse| (status.delivered, status.displayed, status.opened) == (2, 1, 1);
    let status = back_end.status_when(broad, "both have it, one has reported", reported).await.unwrap();
    assert_eq!(status.audience, 100);
    assert_eq!(back_end.status(push).await.unwrap().opened, 2);

    report_what_means_nothing(&back_end, &mut old, &mut new).await;
    cluster.stop().await.unwrap();
    fs::remove_dir_all(dir).unwrap();
}

/// It is counted by nobody, and MQTT 5 is told.
async fn report_what_means_nothing(back_end: &BackEnd, old: &mut Old, new: &mut New) {
    let not_for_it = pushed(back_end, "terminal:tv-1", "order-3").await;
    for (payload, told) in [
        (not_for_it.to_string(), PubAckReason::NoMatchingSubscribers),
        ("key:nobody's".to_owned(), PubAckReason::NoMatchingSubscribers),
        ("not a push".to_owned(), PubAckReason::ImplementationSpecificError),
    ] {
        assert_eq!(new.report(OPENED, payload).await, told);
    }
    assert_eq!(new.report("$carillon/else", "1".to_owned()).await, PubAckReason::NotAuthorized);
    old.report(OPENED, rumqttc::QoS::AtLeastOnce, "not a push").await;
    assert_eq!(back_end.status(not_for_it).await.unwrap().opened, 0);
    new.0.subscribe("$carillon/#", v5::mqttbytes::QoS::AtLeastOnce).await.unwrap();
    let codes = new.next(|packet| match packet {
        v5::mqttbytes::v5::Packet::SubAck(ack) => Some(ack.return_codes),
        _ => None,
    });
    assert_eq!(codes.await, [v5::mqttbytes::v5::SubscribeReasonCode::NotAuthorized]);
}
