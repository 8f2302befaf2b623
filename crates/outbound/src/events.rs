//! Converts an app's stored events to protobuf and JSON, for the API, webhooks and the command line.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster_grpc::admin;
use cluster_proto::{
    Message, MessageProperties,
    event::{Event, What},
    restoration::Gap,
};
use serde_json::{Value, json};
use tables::{
    Tables,
    receipts::{PageLimits, StreamCursor},
};

use crate::receipts::GoingDown;

/// What one message of the stream holds, and the place after it.
pub async fn page(
    tables: &Tables,
    from: StreamCursor,
    limits: PageLimits,
) -> Result<(admin::EventsResponse, StreamCursor), GoingDown> {
    let tables = tables.clone();
    let read = move || {
        let page = tables.events(from, limits);
        let next = StreamCursor::events(from.app(), page.upto);
        let events =
            page.events.into_iter().map(|(id, event)| to_proto(id, tables.true_ms(event.at_ms), event));
        let missed = page.has_missed;
        let more = page.has_more;
        let lost = page.lost.map(gap);
        (
            admin::EventsResponse { cursor: next.to_string(), events: events.collect(), missed, more, lost },
            next,
        )
    };
    tokio::task::spawn_blocking(read).await.map_err(|_| GoingDown)
}

pub fn gap(Gap { from_ms, until_ms, .. }: Gap) -> admin::Gap {
    admin::Gap { from_ms, until_ms }
}

/// Converts an event. `at_ms` is its true time.
pub fn to_proto(id: u64, at_ms: u64, Event { terminal, edge, what, .. }: Event) -> admin::Event {
    let of_kind = |kind: &str| admin::Event {
        id,
        at_ms,
        kind: kind.to_owned(),
        terminal: terminal.into(),
        edge: edge.0,
        ..Default::default()
    };
    match what {
        What::Connected(arrival) => admin::Event {
            address: arrival.address.to_string(),
            protocol: match arrival.protocol_level {
                3 => "3.1".to_owned(),
                4 => "3.1.1".to_owned(),
                level => level.to_string(),
            },
            session_present: arrival.session_present,
            ..of_kind("connected")
        },
        What::Disconnected(end) => {
            admin::Event { reason: end.reason, code: end.code.into(), ..of_kind("disconnected") }
        }
        What::AddressRemoved(service) => {
            admin::Event { service: Some(service.name().to_owned()), ..of_kind("address-removed") }
        }
        What::Published(Message { topic, payload, qos, retain, properties, .. }) => admin::Event {
            topic,
            payload: payload.into(),
            qos: qos as u32,
            retain,
            properties: (properties != MessageProperties::default()).then(|| told_properties(properties)),
            ..of_kind("published")
        },
    }
}

pub fn told_properties(properties: MessageProperties) -> admin::Properties {
    let user =
        properties.user_properties.into_iter().map(|(name, value)| admin::UserProperty { name, value });
    admin::Properties {
        payload_is_utf8: properties.payload_is_utf8,
        content_type: properties.content_type,
        response_topic: properties.response_topic,
        correlation_data: properties.correlation_data.map(Vec::from),
        user_properties: user.collect(),
    }
}

/// As webhooks and the command line write it: with the fields of its kind only.
pub fn event_as_json(event: &admin::Event) -> Value {
    let mut all = match event.kind.as_str() {
        "connected" => {
            json!({ "address": event.address, "protocol": event.protocol, "session_present": event.session_present })
        }
        "disconnected" => json!({ "reason": event.reason, "code": event.code }),
        "published" => json!({
            "topic": event.topic, "payload": STANDARD.encode(&event.payload), "qos": event.qos, "retain": event.retain,
        }),
        "address-removed" => json!({ "service": event.service }),
        _ => json!({}),
    };
    (all["id"], all["at_ms"], all["edge"]) = (event.id.into(), event.at_ms.into(), event.edge.into());
    (all["kind"], all["terminal"]) = (event.kind.as_str().into(), event.terminal.as_str().into());
    if let Some(properties) = &event.properties {
        let user = properties.user_properties.iter().map(|it| json!({ "name": it.name, "value": it.value }));
        all["properties"] = json!({
            "payload_is_utf8": properties.payload_is_utf8,
            "content_type": properties.content_type,
            "response_topic": properties.response_topic,
            "correlation_data": properties.correlation_data.as_ref().map(|data| STANDARD.encode(data)),
            "user_properties": user.collect::<Vec<_>>(),
        });
    }
    all
}
