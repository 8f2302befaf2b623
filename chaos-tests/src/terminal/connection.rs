//! One MQTT connection, of either protocol version.
//!
//! Every connection gets a new rumqttc client, because rumqttc keeps requests across its own reconnects, and an
//! acknowledgement for one connection must never be sent on the next.

use std::{net::SocketAddrV4, time::Duration};

use anyhow::{Error, Result, anyhow};
use rumqttc::{NetworkOptions, Packet, QoS, v5};

const KEEP_ALIVE: Duration = Duration::from_secs(5);
const CONNECT_LIMIT_S: u64 = 3;
/// Requests that wait for the socket: more than a terminal's in-flight window.
const REQUESTS: usize = 1_024;
/// Unless it is told, a client of MQTT 5 makes room for 65,535 messages of its own: 14 MB for each connection.
const IN_FLIGHT: u16 = 100;
const LARGE_PACKET_LEN: u32 = 16 << 20;
const SUBSCRIBE_REFUSED: &str = "SUBSCRIBE refused";
const SESSION_EXPIRY_S: u32 = 24 * 3_600;

/// How to connect.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) id: String,
    /// None: without credentials.
    pub(crate) token: Option<String>,
    pub(crate) address: SocketAddrV4,
    pub(crate) persistent: bool,
    pub(crate) will: Option<Message>,
}

/// Something to publish with QoS 1.
#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) topic: String,
    pub(crate) payload: Vec<u8>,
    pub(crate) retain: bool,
}

/// What arrived.
#[derive(Debug)]
pub(crate) enum Incoming {
    Connected { session_present: bool },
    Subscribed,
    Published,
    Message { payload: Vec<u8>, receipt: Box<Receipt> },
    Other,
}

/// What is needed to acknowledge a message.
#[derive(Debug)]
pub(crate) enum Receipt {
    V4(rumqttc::Publish),
    V5(v5::mqttbytes::v5::Publish),
}

impl Receipt {
    /// The message's Subscription Identifier, if it has exactly one.
    pub(crate) fn identifier(&self) -> Option<usize> {
        let Self::V5(publish) = self else { return None };
        match publish.properties.as_ref()?.subscription_identifiers[..] {
            [identifier] => Some(identifier),
            _ => None,
        }
    }
}

/// The connection. Dropping it closes the socket without a DISCONNECT.
pub(crate) enum Connection {
    V4(rumqttc::AsyncClient, Box<rumqttc::EventLoop>),
    V5(v5::AsyncClient, Box<v5::EventLoop>),
}

impl Connection {
    pub(crate) fn v4(login: &Login) -> Self {
        Self::v4_as("default", login)
    }

    pub(crate) fn v4_as(user: &str, login: &Login) -> Self {
        let mut options =
            rumqttc::MqttOptions::new(&login.id, login.address.ip().to_string(), login.address.port());
        options.set_clean_session(!login.persistent).set_keep_alive(KEEP_ALIVE).set_manual_acks(true);
        if let Some(token) = &login.token {
            options.set_credentials(user, token);
        }
        if let Some(Message { topic, payload, retain }) = login.will.clone() {
            options.set_last_will(rumqttc::LastWill::new(topic, payload, QoS::AtLeastOnce, retain));
        }
        let (client, mut events) = rumqttc::AsyncClient::new(options, REQUESTS);
        let mut network = NetworkOptions::new();
        network.set_connection_timeout(CONNECT_LIMIT_S);
        events.set_network_options(network);
        Self::V4(client, Box::new(events))
    }

    /// MQTT 5 needs no user name: a credential names its app.
    pub(crate) fn v5(login: &Login) -> Self {
        Self::v5_as("", login)
    }

    pub(crate) fn v5_as(user: &str, login: &Login) -> Self {
        let mut options =
            v5::MqttOptions::new(&login.id, login.address.ip().to_string(), login.address.port());
        options.set_clean_start(!login.persistent).set_outgoing_inflight_upper_limit(IN_FLIGHT);
        options.set_session_expiry_interval(login.persistent.then_some(SESSION_EXPIRY_S));
        options.set_keep_alive(KEEP_ALIVE).set_manual_acks(true).set_connection_timeout(CONNECT_LIMIT_S);
        if let Some(token) = &login.token {
            options.set_credentials(user, token);
        }
        if let Some(Message { topic, payload, retain }) = login.will.clone() {
            let qos = v5::mqttbytes::QoS::AtLeastOnce;
            options.set_last_will(v5::mqttbytes::v5::LastWill::new(topic, payload, qos, retain, None));
        }
        let (client, events) = v5::AsyncClient::new(options, REQUESTS);
        Self::V5(client, Box::new(events))
    }

    /// Waits so long for CONNACK.
    pub(crate) fn with_connect_limit(mut self, limit_s: u64) -> Self {
        match &mut self {
            Self::V4(_, events) => _ = events.network_options.set_connection_timeout(limit_s),
            Self::V5(_, events) => _ = events.options.set_connection_timeout(limit_s),
        }
        self
    }

    /// Raises the client's own limit on packets, which is 10 KiB.
    pub(crate) fn with_large_packets(mut self) -> Self {
        let len = LARGE_PACKET_LEN as usize;
        match &mut self {
            Self::V4(_, events) => _ = events.mqtt_options.set_max_packet_size(len, len),
            Self::V5(_, events) => _ = events.options.set_max_packet_size(Some(LARGE_PACKET_LEN)),
        }
        self
    }

    /// Lets an MQTT 5 connection stay open for so long without being polled.
    pub(crate) fn with_keep_alive(mut self, keep_alive: Duration) -> Self {
        if let Self::V5(_, events) = &mut self {
            events.options.set_keep_alive(keep_alive);
        }
        self
    }

    /// Gives an MQTT 5 connection a delayed will that is retained for a second, and a session that outlasts both.
    pub(crate) fn with_expiring_will(mut self, topic: &str) -> Self {
        use v5::mqttbytes::v5::{LastWill, LastWillProperties};
        if let Self::V5(_, events) = &mut self {
            let properties = LastWillProperties {
                delay_interval: Some(1),
                message_expiry_interval: Some(1),
                payload_format_indicator: None,
                content_type: None,
                response_topic: None,
                correlation_data: None,
                user_properties: Vec::new(),
            };
            let will = LastWill::new(topic, "gone", v5::mqttbytes::QoS::AtLeastOnce, true, Some(properties));
            events.options.set_last_will(will).set_session_expiry_interval(Some(4));
        }
        self
    }

    /// Sets the user property of an MQTT 5 CONNECT.
    pub(crate) fn with_user_property(mut self, name: &str, value: &str) -> Self {
        if let Self::V5(_, events) = &mut self {
            events.options.set_user_properties(vec![(name.to_owned(), value.to_owned())]);
        }
        self
    }

    /// The next thing that happens; an error ends the connection. The first is CONNACK.
    pub(crate) async fn next(&mut self) -> Result<Incoming> {
        match self {
            Self::V4(_, events) => match events.poll().await? {
                rumqttc::Event::Incoming(packet) => incoming_v4(packet),
                rumqttc::Event::Outgoing(_) => Ok(Incoming::Other),
            },
            Self::V5(_, events) => match events.poll().await? {
                v5::Event::Incoming(packet) => incoming_v5(packet),
                v5::Event::Outgoing(_) => Ok(Incoming::Other),
            },
        }
    }

    pub(crate) fn subscribe(&self, filters: &[String]) -> Result<()> {
        match self {
            Self::V4(client, _) => {
                let filters =
                    filters.iter().map(|f| rumqttc::SubscribeFilter::new(f.clone(), QoS::AtLeastOnce));
                client.try_subscribe_many(filters)?;
            }
            Self::V5(client, _) => {
                let filters = filters
                    .iter()
                    .map(|f| v5::mqttbytes::v5::Filter::new(f.clone(), v5::mqttbytes::QoS::AtLeastOnce));
                client.try_subscribe_many(filters)?;
            }
        }
        Ok(())
    }

    /// Subscribes with a Subscription Identifier.
    pub(crate) fn subscribe_as(&self, identifier: usize, filters: &[String]) -> Result<()> {
        use v5::mqttbytes::v5::{Filter, SubscribeProperties};
        let Self::V5(client, _) = self else { return Err(anyhow!("identifiers need MQTT 5")) };
        let filters = filters.iter().map(|f| Filter::new(f.clone(), v5::mqttbytes::QoS::AtLeastOnce));
        let properties = SubscribeProperties { id: Some(identifier), user_properties: Vec::new() };
        Ok(client.try_subscribe_many_with_properties(filters, properties)?)
    }

    pub(crate) fn publish(&self, message: Message) -> Result<()> {
        let Message { topic, payload, retain } = message;
        match self {
            Self::V4(client, _) => client.try_publish(topic, QoS::AtLeastOnce, retain, payload)?,
            Self::V5(client, _) => {
                client.try_publish(topic, v5::mqttbytes::QoS::AtLeastOnce, retain, payload)?
            }
        }
        Ok(())
    }

    pub(crate) fn acknowledge(&self, receipt: &Receipt) -> Result<()> {
        match (self, receipt) {
            (Self::V4(client, _), Receipt::V4(publish)) => Ok(client.try_ack(publish)?),
            (Self::V5(client, _), Receipt::V5(publish)) => Ok(client.try_ack(publish)?),
            _ => Err(anyhow!("the acknowledgement belongs to another connection")),
        }
    }
}

/// Whether a CONNACK denied the credentials; a server that is unavailable or busy does not.
pub(crate) fn is_denied(error: &Error) -> bool {
    use rumqttc::{ConnectReturnCode as V4, ConnectionError::ConnectionRefused as RefusedV4};
    use v5::{ConnectionError::ConnectionRefused as RefusedV5, mqttbytes::v5::ConnectReturnCode as V5};
    matches!(error.downcast_ref(), Some(RefusedV4(V4::BadUserNamePassword | V4::NotAuthorized)))
        || matches!(error.downcast_ref(), Some(RefusedV5(V5::BadUserNamePassword | V5::NotAuthorized)))
}

/// Whether a SUBACK refused a filter.
pub(crate) fn is_refused_subscription(error: &Error) -> bool {
    error.to_string().starts_with(SUBSCRIBE_REFUSED)
}

fn incoming_v4(packet: Packet) -> Result<Incoming> {
    let granted = rumqttc::SubscribeReasonCode::Success(QoS::AtLeastOnce);
    Ok(match packet {
        Packet::ConnAck(ack) => Incoming::Connected { session_present: ack.session_present },
        Packet::SubAck(ack) if ack.return_codes.iter().all(|code| *code == granted) => Incoming::Subscribed,
        Packet::PubAck(_) => Incoming::Published,
        Packet::Publish(publish) => {
            Incoming::Message { payload: publish.payload.to_vec(), receipt: Box::new(Receipt::V4(publish)) }
        }
        Packet::SubAck(ack) => return Err(anyhow!("{SUBSCRIBE_REFUSED}: {:?}", ack.return_codes)),
        _ => Incoming::Other,
    })
}

fn incoming_v5(packet: v5::mqttbytes::v5::Packet) -> Result<Incoming> {
    use v5::mqttbytes::v5::{Packet, PubAckReason, SubscribeReasonCode};
    let granted = SubscribeReasonCode::Success(v5::mqttbytes::QoS::AtLeastOnce);
    Ok(match packet {
        Packet::ConnAck(ack) => Incoming::Connected { session_present: ack.session_present },
        Packet::SubAck(ack) if ack.return_codes.iter().all(|code| *code == granted) => Incoming::Subscribed,
        Packet::SubAck(ack) => return Err(anyhow!("{SUBSCRIBE_REFUSED}: {:?}", ack.return_codes)),
        Packet::PubAck(ack)
            if matches!(ack.reason, PubAckReason::Success | PubAckReason::NoMatchingSubscribers) =>
        {
            Incoming::Published
        }
        Packet::PubAck(ack) => return Err(anyhow!("PUBLISH refused: {:?}", ack.reason)),
        Packet::Publish(publish) => {
            Incoming::Message { payload: publish.payload.to_vec(), receipt: Box::new(Receipt::V5(publish)) }
        }
        _ => Incoming::Other,
    })
}
