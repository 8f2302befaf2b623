//! Builds the packets that a test client sends. Nothing is validated, so a test can send malformed packets.

pub use crate::field::{binary, text, variable};
use crate::{
    Version,
    property::{self, Property},
};

/// Builds a packet from its first byte and its body, and inserts the Remaining Length.
pub fn packet(first: u8, body: &[u8]) -> Vec<u8> {
    let mut out = vec![first];
    variable(u32::try_from(body.len()).expect("packets are below 256 MiB"), &mut out);
    out.extend(body);
    out
}

/// A CONNECT packet whose fields can have any value.
#[derive(Clone, Debug)]
pub struct Connect {
    /// The MQTT version, which decides whether properties are encoded.
    pub version: Version,
    /// Protocol Name, by default that of `version`.
    pub protocol: Vec<u8>,
    /// Protocol Level, by default that of `version`.
    pub level: u8,
    /// Clean Session or Clean Start.
    pub clean: bool,
    /// Bits to invert in the Connect Flags that the other fields imply.
    pub flip: u8,
    /// Keep Alive, in seconds.
    pub keep_alive: u16,
    /// Client Identifier, as arbitrary bytes.
    pub id: Vec<u8>,
    /// The will.
    pub will: Option<Will>,
    /// User Name.
    pub user_name: Option<Vec<u8>>,
    /// Password.
    pub password: Option<Vec<u8>>,
    /// The properties, which only MQTT 5 encodes.
    pub properties: Vec<Property>,
}

/// A will.
#[derive(Clone, Debug)]
pub struct Will {
    /// Will Topic, as arbitrary bytes.
    pub topic: Vec<u8>,
    /// Will Payload.
    pub payload: Vec<u8>,
    /// Will QoS.
    pub qos: u8,
    /// Will Retain.
    pub retain: bool,
    /// Will Properties, which only MQTT 5 encodes.
    pub properties: Vec<Property>,
}

impl Will {
    /// Creates a will with QoS 0 that is not retained.
    pub fn new(topic: &str, payload: &str) -> Self {
        Self { topic: topic.into(), payload: payload.into(), qos: 0, retain: false, properties: Vec::new() }
    }

    /// Sets the Will QoS.
    #[must_use]
    pub fn qos(self, qos: u8) -> Self {
        Self { qos, ..self }
    }

    /// Sets Will Retain.
    #[must_use]
    pub fn retain(self) -> Self {
        Self { retain: true, ..self }
    }

    /// Adds a property.
    #[must_use]
    pub fn with(mut self, property: Property) -> Self {
        self.properties.push(property);
        self
    }
}

impl Connect {
    /// Creates a CONNECT with a clean session and a Keep Alive of 0.
    pub fn new(version: Version, id: &str) -> Self {
        let protocol = if version == Version::V31 { "MQIsdp" } else { "MQTT" };
        Self {
            version,
            protocol: protocol.into(),
            level: version.level(),
            clean: true,
            flip: 0,
            keep_alive: 0,
            id: id.into(),
            will: None,
            user_name: None,
            password: None,
            properties: Vec::new(),
        }
    }

    /// Resumes any existing session, and makes the session persistent (in MQTT 5, for an hour).
    #[must_use]
    pub fn resume(mut self) -> Self {
        self.clean = false;
        self.lasting()
    }

    /// Sets a Session Expiry Interval of one hour in MQTT 5. Has no effect in earlier versions.
    #[must_use]
    pub fn lasting(mut self) -> Self {
        if self.version == Version::V5 {
            self.properties.push(property::four(property::id::SESSION_EXPIRY, 3_600));
        }
        self
    }

    /// Sets the will.
    #[must_use]
    pub fn will(self, will: Will) -> Self {
        Self { will: Some(will), ..self }
    }

    /// Sets the Keep Alive.
    #[must_use]
    pub fn keep_alive(self, keep_alive: u16) -> Self {
        Self { keep_alive, ..self }
    }

    /// Sets the User Name and Password.
    #[must_use]
    pub fn login(self, user_name: &str, password: &str) -> Self {
        Self { user_name: Some(user_name.into()), password: Some(password.into()), ..self }
    }

    /// Adds a property.
    #[must_use]
    pub fn with(mut self, property: Property) -> Self {
        self.properties.push(property);
        self
    }

    /// Returns the Connect Flags that the fields imply.
    fn flags(&self) -> u8 {
        let will = self.will.as_ref().map_or(0, |will| 0x04 | will.qos << 3 | u8::from(will.retain) << 5);
        u8::from(self.clean) << 1
            | will
            | u8::from(self.password.is_some()) << 6
            | u8::from(self.user_name.is_some()) << 7
    }

    /// Encodes the packet.
    pub fn bytes(&self) -> Vec<u8> {
        packet(0x10, &self.body())
    }

    /// Encodes the variable header and the payload.
    pub fn body(&self) -> Vec<u8> {
        let mut body = Vec::new();
        binary(&self.protocol, &mut body);
        body.push(self.level);
        body.push(self.flags() ^ self.flip);
        body.extend(self.keep_alive.to_be_bytes());
        if self.version == Version::V5 {
            property::write(&self.properties, &mut body);
        }
        binary(&self.id, &mut body);
        if let Some(will) = &self.will {
            if self.version == Version::V5 {
                property::write(&will.properties, &mut body);
            }
            binary(&will.topic, &mut body);
            binary(&will.payload, &mut body);
        }
        for field in [&self.user_name, &self.password].into_iter().flatten() {
            binary(field, &mut body);
        }
        body
    }
}

/// A PUBLISH packet whose fields can have any value.
#[derive(Clone, Debug)]
pub struct Publish {
    /// DUP.
    pub dup: bool,
    /// QoS, which may be the invalid value 3.
    pub qos: u8,
    /// RETAIN.
    pub retain: bool,
    /// Topic Name, as arbitrary bytes.
    pub topic: Vec<u8>,
    /// Packet Identifier, which is omitted with QoS 0.
    pub id: u16,
    /// The properties, which only MQTT 5 encodes.
    pub properties: Vec<Property>,
    /// The payload.
    pub payload: Vec<u8>,
}

impl Publish {
    /// Creates a PUBLISH with QoS 0.
    pub fn new(topic: &str, payload: &str) -> Self {
        let topic = topic.into();
        let payload = payload.into();
        Self { dup: false, qos: 0, retain: false, topic, id: 0, properties: Vec::new(), payload }
    }

    /// Sets the QoS and the Packet Identifier.
    #[must_use]
    pub fn qos(self, qos: u8, id: u16) -> Self {
        Self { qos, id, ..self }
    }

    /// Sets RETAIN.
    #[must_use]
    pub fn retain(self) -> Self {
        Self { retain: true, ..self }
    }

    /// Sets DUP.
    #[must_use]
    pub fn dup(self) -> Self {
        Self { dup: true, ..self }
    }

    /// Adds a property.
    #[must_use]
    pub fn with(mut self, property: Property) -> Self {
        self.properties.push(property);
        self
    }

    /// Encodes the packet.
    pub fn bytes(&self, version: Version) -> Vec<u8> {
        let mut body = Vec::new();
        binary(&self.topic, &mut body);
        if self.qos > 0 {
            body.extend(self.id.to_be_bytes());
        }
        if version == Version::V5 {
            property::write(&self.properties, &mut body);
        }
        body.extend(&self.payload);
        packet(0x30 | u8::from(self.dup) << 3 | self.qos << 1 | u8::from(self.retain), &body)
    }
}

/// Builds a PUBACK (4), PUBREC (5), PUBREL (6) or PUBCOMP (7) without a reason code.
pub fn ack(kind: u8, id: u16) -> Vec<u8> {
    packet(kind << 4 | if kind == 6 { 2 } else { 0 }, &id.to_be_bytes())
}

/// Like `ack`, with an MQTT 5 reason code.
pub fn ack_reason(kind: u8, id: u16, reason: u8) -> Vec<u8> {
    let [high, low] = id.to_be_bytes();
    packet(kind << 4 | if kind == 6 { 2 } else { 0 }, &[high, low, reason])
}

/// Builds a SUBSCRIBE from topic filters and their Subscription Options (before MQTT 5, the QoS).
pub fn subscribe(version: Version, id: u16, filters: &[(&str, u8)], properties: &[Property]) -> Vec<u8> {
    let mut body = id.to_be_bytes().to_vec();
    if version == Version::V5 {
        property::write(properties, &mut body);
    }
    for (filter, options) in filters {
        text(filter, &mut body);
        body.push(*options);
    }
    packet(0x82, &body)
}

/// Builds an UNSUBSCRIBE.
pub fn unsubscribe(version: Version, id: u16, filters: &[&str]) -> Vec<u8> {
    let mut body = id.to_be_bytes().to_vec();
    if version == Version::V5 {
        body.push(0);
    }
    filters.iter().for_each(|filter| text(filter, &mut body));
    packet(0xA2, &body)
}

/// PINGREQ.
pub const PINGREQ: [u8; 2] = [0xC0, 0];
/// DISCONNECT in its shortest form, which is valid in every version.
pub const DISCONNECT: [u8; 2] = [0xE0, 0];

/// Builds an MQTT 5 DISCONNECT.
pub fn disconnect(reason: u8, properties: &[Property]) -> Vec<u8> {
    let mut body = vec![reason];
    property::write(properties, &mut body);
    packet(0xE0, &body)
}

/// Builds an MQTT 5 AUTH.
pub fn auth(reason: u8, properties: &[Property]) -> Vec<u8> {
    let mut body = vec![reason];
    property::write(properties, &mut body);
    packet(0xF0, &body)
}
