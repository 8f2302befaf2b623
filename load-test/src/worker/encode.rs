//! Encodes a client's MQTT 3.1.1 and 5 packets. Each function appends one packet to the caller's buffer.

use standard_push::{CONNECT_PROPERTIES, RECEIVE_MAXIMUM};

use crate::{
    payload::{HEADER_LEN, Header},
    step::Version,
};

/// How long a session outlives its connection, unless it is clean.
const SESSION_EXPIRY_S: u32 = 3600;

/// The first bytes of the acknowledgement packets.
pub(super) const PUBACK: u8 = 0x40;
pub(super) const PUBREC: u8 = 0x50;
pub(super) const PUBREL: u8 = 0x62;
pub(super) const PUBCOMP: u8 = 0x70;

pub(super) const PINGREQ: [u8; 2] = [0xC0, 0];
pub(super) const DISCONNECT: [u8; 2] = [0xE0, 0];

#[derive(Debug)]
pub(super) struct Connect<'a> {
    pub(super) version: Version,
    pub(super) clean: bool,
    pub(super) keep_alive_s: u16,
    pub(super) id: &'a str,
    /// User name and password.
    pub(super) login: Option<(&'a str, &'a str)>,
    /// With MQTT 5, sends the properties of the device library, which include the password as a token.
    pub(super) as_library: bool,
}

pub(super) fn connect(out: &mut Vec<u8>, connect: &Connect<'_>) {
    let mut body = Vec::new();
    string(&mut body, "MQTT");
    body.push(match connect.version {
        Version::V3 => 4,
        Version::V5 => 5,
    });
    let (user, password) = connect.login.unzip();
    let (password, token) = if connect.as_library { (None, password) } else { (password, None) };
    let login = user.map_or(0, |_| 0x80) | password.map_or(0, |_| 0x40);
    let clean = if connect.clean { 0x02 } else { 0 };
    body.push(login | clean);
    body.extend_from_slice(&connect.keep_alive_s.to_be_bytes());
    if connect.version == Version::V5 {
        with_length(&mut body, &connect_properties(connect, token));
    }
    for text in [Some(connect.id), user, password].into_iter().flatten() {
        string(&mut body, text);
    }
    packet(out, 0x10, &body);
}

fn connect_properties(connect: &Connect<'_>, token: Option<&str>) -> Vec<u8> {
    let mut out = Vec::new();
    if !connect.clean {
        out.push(0x11);
        out.extend_from_slice(&SESSION_EXPIRY_S.to_be_bytes());
    }
    if let Some(token) = token {
        out.push(0x15);
        string(&mut out, "JWT");
        out.push(0x16);
        string(&mut out, token);
    }
    if connect.as_library {
        out.push(0x21);
        out.extend_from_slice(&RECEIVE_MAXIMUM.to_be_bytes());
        for (name, value) in CONNECT_PROPERTIES {
            out.push(0x26);
            string(&mut out, name);
            string(&mut out, value);
        }
    }
    out
}

pub(super) fn subscribe(out: &mut Vec<u8>, version: Version, filter: &str, qos: u8) {
    let mut body = vec![0, 1];
    if version == Version::V5 {
        body.push(0);
    }
    string(&mut body, filter);
    body.push(qos);
    packet(out, 0x82, &body);
}

/// Appends a PUBACK, PUBREC, PUBREL or PUBCOMP.
pub(super) fn answer(out: &mut Vec<u8>, first: u8, id: u16) {
    let [high, low] = id.to_be_bytes();
    out.extend_from_slice(&[first, 2, high, low]);
}

/// A PUBLISH that is sent again and again: only its packet id and its payload change, in place.
#[derive(Debug)]
pub(super) struct Message {
    bytes: Box<[u8]>,
    /// The offset of the packet id, which QoS 0 lacks.
    id_at: Option<usize>,
    payload_at: usize,
}

impl Message {
    pub(super) fn new(version: Version, topic: &str, qos: u8, payload_len: usize) -> Self {
        let mut body = Vec::new();
        string(&mut body, topic);
        let mut id_at = None;
        if qos > 0 {
            id_at = Some(body.len());
            body.extend_from_slice(&[0, 0]);
        }
        if version == Version::V5 {
            body.push(0);
        }
        let payload_at = body.len();
        body.resize(payload_at + payload_len.max(HEADER_LEN), 0);
        let mut bytes = Vec::new();
        packet(&mut bytes, 0x30 | (qos << 1), &body);
        let body_at = bytes.len() - body.len();
        Self {
            bytes: bytes.into_boxed_slice(),
            id_at: id_at.map(|at| body_at + at),
            payload_at: body_at + payload_at,
        }
    }

    pub(super) fn append(&mut self, out: &mut Vec<u8>, id: u16, header: Header) {
        if let Some(at) = self.id_at {
            self.bytes[at..at + 2].copy_from_slice(&id.to_be_bytes());
        }
        header.write_with_text(&mut self.bytes[self.payload_at..]);
        out.extend_from_slice(&self.bytes);
    }
}

fn packet(out: &mut Vec<u8>, first: u8, body: &[u8]) {
    out.push(first);
    with_length(out, body);
}

fn with_length(out: &mut Vec<u8>, body: &[u8]) {
    let mut len = body.len();
    while len > 0x7F {
        out.push(0x80 | (len & 0x7F) as u8);
        len >>= 7;
    }
    out.push(len as u8);
    out.extend_from_slice(body);
}

/// Truncates `text` to MQTT's limit of 65,535 bytes.
fn string(out: &mut Vec<u8>, text: &str) {
    let len = text.len().min(usize::from(u16::MAX));
    out.extend_from_slice(&(len as u16).to_be_bytes());
    out.extend_from_slice(&text.as_bytes()[..len]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::worker::decode::{self, Packet};

    fn connected(version: Version, clean: bool, login: Option<(&str, &str)>) -> Vec<u8> {
        let mut out = Vec::new();
        connect(&mut out, &Connect { version, clean, keep_alive_s: 60, id: "c", login, as_library: false });
        out
    }

    #[test]
    fn a_connect_is_as_the_standard_has_it() {
        assert_eq!(connected(Version::V3, true, None), b"\x10\x0D\0\x04MQTT\x04\x02\0\x3C\0\x01c");
        assert_eq!(
            connected(Version::V5, false, Some(("u", "pw"))),
            b"\x10\x1A\0\x04MQTT\x05\xC0\0\x3C\x05\x11\0\0\x0E\x10\0\x01c\0\x01u\0\x02pw"
        );
    }

    #[test]
    fn a_device_of_the_library_sends_its_token_as_a_property_and_asks_for_metadata() {
        let mut out = Vec::new();
        let login = Some(("u", "jwt"));
        let version = Version::V5;
        connect(
            &mut out,
            &Connect { version, clean: true, keep_alive_s: 60, id: "c", login, as_library: true },
        );
        let expected = b"\x10\x4D\0\x04MQTT\x05\x82\0\x3C\x3C\x15\0\x03JWT\x16\0\x03jwt\x21\0\x40\
            \x26\0\x10carillon-push-id\0\x011\x26\0\x11carillon-metadata\0\x011\0\x01c\0\x01u";
        assert_eq!(out, expected);
    }

    #[test]
    fn a_subscribe_is_as_the_standard_has_it() {
        let mut out = Vec::new();
        subscribe(&mut out, Version::V3, "a/#", 1);
        subscribe(&mut out, Version::V5, "a/#", 2);
        assert_eq!(out, b"\x82\x08\0\x01\0\x03a/#\x01\x82\x09\0\x01\0\0\x03a/#\x02");
    }

    #[test]
    fn a_message_is_read_as_it_was_meant_each_time() {
        for (version, qos) in [(Version::V3, 0), (Version::V3, 1), (Version::V5, 0), (Version::V5, 2)] {
            let mut message = Message::new(version, "some/topic", qos, 300);
            let headers = [7, 8].map(|number| Header { stream: 3, number, due_ns: 99 });
            let mut out = Vec::new();
            for header in headers {
                message.append(&mut out, 5, header);
            }
            let mut rest = out.as_slice();
            for header in headers {
                let Ok(Some(Packet::Publish { qos: read_qos, id, payload })) =
                    decode::take(&mut rest, version)
                else {
                    panic!("not a PUBLISH")
                };
                assert_eq!((read_qos, id), (qos, if qos > 0 { 5 } else { 0 }));
                assert_eq!((Header::read(payload), payload.len()), (Some(header), 300));
            }
            assert!(rest.is_empty());
        }
    }
}
