//! Decodes a broker's MQTT 3.1.1 and 5 packets from a slice, one after another and without copying.

use crate::step::Version;

/// A packet from the broker, with only the fields that a load test needs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Packet<'a> {
    Publish {
        qos: u8,
        /// Zero with QoS 0.
        id: u16,
        payload: &'a [u8],
    },
    ConnAck(ConnAck),
    /// Holds one reason, because each SUBSCRIBE has one filter.
    SubAck {
        reason: u8,
    },
    PubAck {
        reason: u8,
    },
    PubRec {
        id: u16,
        reason: u8,
    },
    PubRel {
        id: u16,
    },
    PubComp {
        reason: u8,
    },
    PingResp,
    Disconnect {
        reason: u8,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnAck {
    /// Zero if the connection is accepted.
    pub(super) reason: u8,
    /// The Session Present flag.
    pub(super) resumed: bool,
    /// The most unacknowledged QoS 1 and 2 messages that the broker allows.
    pub(super) receive_max: u16,
    /// Present if the broker overrides the requested keep alive.
    pub(super) keep_alive_s: Option<u16>,
}

const SHORT: &str = "a packet that is shorter than its fields require";

/// Removes the first packet from `bytes`. If it is incomplete, returns `None` and leaves `bytes` unchanged.
pub(super) fn take<'a>(bytes: &mut &'a [u8], version: Version) -> Result<Option<Packet<'a>>, &'static str> {
    let Some((&first, after)) = bytes.split_first() else { return Ok(None) };
    let Some((len, after)) = length(after)? else { return Ok(None) };
    let Some((body, rest)) = after.split_at_checked(len) else { return Ok(None) };
    *bytes = rest;
    parse(first, body, version).map(Some)
}

/// Decodes a variable-length integer, and returns it with the bytes that follow.
fn length(bytes: &[u8]) -> Result<Option<(usize, &[u8])>, &'static str> {
    let mut len = 0;
    for (at, byte) in bytes.iter().take(4).enumerate() {
        len |= usize::from(byte & 0x7F) << (7 * at);
        if byte & 0x80 == 0 {
            return Ok(Some((len, &bytes[at + 1..])));
        }
    }
    if bytes.len() < 4 { Ok(None) } else { Err("a Remaining Length of more than four bytes") }
}

fn parse(first: u8, mut body: &[u8], version: Version) -> Result<Packet<'_>, &'static str> {
    match first >> 4 {
        2 => connack(body, version).map(Packet::ConnAck),
        3 => publish(first, body, version),
        4 => {
            take_u16(&mut body)?;
            Ok(Packet::PubAck { reason: reason(body) })
        }
        5 => Ok(Packet::PubRec { id: take_u16(&mut body)?, reason: reason(body) }),
        6 => Ok(Packet::PubRel { id: take_u16(&mut body)? }),
        7 => {
            take_u16(&mut body)?;
            Ok(Packet::PubComp { reason: reason(body) })
        }
        9 => {
            take_u16(&mut body)?;
            if version == Version::V5 {
                take_properties(&mut body)?;
            }
            body.first().map(|&reason| Packet::SubAck { reason }).ok_or(SHORT)
        }
        13 => Ok(Packet::PingResp),
        14 if version == Version::V5 => Ok(Packet::Disconnect { reason: reason(body) }),
        _ => Err("a packet that a broker must not send"),
    }
}

fn publish(first: u8, mut body: &[u8], version: Version) -> Result<Packet<'_>, &'static str> {
    let qos = (first >> 1) & 3;
    if qos == 3 {
        return Err("a message with QoS 3");
    }
    skip_string(&mut body)?;
    let id = if qos > 0 { take_u16(&mut body)? } else { 0 };
    if version == Version::V5 {
        take_properties(&mut body)?;
    }
    Ok(Packet::Publish { qos, id, payload: body })
}

fn connack(body: &[u8], version: Version) -> Result<ConnAck, &'static str> {
    let (&[flags, reason], mut rest) = body.split_first_chunk::<2>().ok_or(SHORT)?;
    let mut connack = ConnAck { reason, resumed: flags & 1 == 1, receive_max: u16::MAX, keep_alive_s: None };
    // A broker that refuses MQTT 5 responds in the format of 3.1.1, without properties.
    if version == Version::V3 || rest.is_empty() {
        return Ok(connack);
    }
    let mut properties = take_properties(&mut rest)?;
    while let Some((&id, value)) = properties.split_first() {
        properties = value;
        match id {
            0x13 => connack.keep_alive_s = Some(take_u16(&mut properties)?),
            0x21 => connack.receive_max = take_u16(&mut properties)?.max(1),
            0x24 | 0x25 | 0x28 | 0x29 | 0x2A => skip(&mut properties, 1)?,
            0x22 => skip(&mut properties, 2)?,
            0x11 | 0x27 => skip(&mut properties, 4)?,
            0x12 | 0x15 | 0x16 | 0x1A | 0x1C | 0x1F => skip_string(&mut properties)?,
            0x26 => {
                skip_string(&mut properties)?;
                skip_string(&mut properties)?;
            }
            _ => return Err("a property that is not allowed in CONNACK"),
        }
    }
    Ok(connack)
}

/// An omitted reason code means success.
fn reason(body: &[u8]) -> u8 {
    body.first().copied().unwrap_or(0)
}

fn take_u16(bytes: &mut &[u8]) -> Result<u16, &'static str> {
    let (number, rest) = bytes.split_first_chunk::<2>().ok_or(SHORT)?;
    *bytes = rest;
    Ok(u16::from_be_bytes(*number))
}

fn take_properties<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], &'static str> {
    let (len, rest) = length(bytes)?.ok_or(SHORT)?;
    let (properties, rest) = rest.split_at_checked(len).ok_or(SHORT)?;
    *bytes = rest;
    Ok(properties)
}

fn skip_string(bytes: &mut &[u8]) -> Result<(), &'static str> {
    let len = take_u16(bytes)?;
    skip(bytes, usize::from(len))
}

fn skip(bytes: &mut &[u8], len: usize) -> Result<(), &'static str> {
    *bytes = bytes.get(len..).ok_or(SHORT)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn all(mut bytes: &[u8], version: Version) -> Result<Vec<Packet<'_>>, &'static str> {
        let mut packets = Vec::new();
        while let Some(packet) = take(&mut bytes, version)? {
            packets.push(packet);
        }
        assert!(bytes.is_empty());
        Ok(packets)
    }

    #[test]
    fn packets_follow_each_other() {
        let bytes = b"\x20\x02\x01\0\x90\x03\0\x01\x01\x32\x06\0\x01t\0\x09x\x40\x02\0\x07\xD0\0";
        let expected = [
            Packet::ConnAck(ConnAck { reason: 0, resumed: true, receive_max: u16::MAX, keep_alive_s: None }),
            Packet::SubAck { reason: 1 },
            Packet::Publish { qos: 1, id: 9, payload: b"x" },
            Packet::PubAck { reason: 0 },
            Packet::PingResp,
        ];
        assert_eq!(all(bytes, Version::V3).expect("well formed"), expected);
    }

    #[test]
    fn a_broker_of_version_5_says_what_it_takes() {
        let bytes = b"\x20\x0F\0\0\x0C\x21\0\x14\x12\0\x01i\x13\0\x1E\x2A\x01";
        let connack = ConnAck { reason: 0, resumed: false, receive_max: 20, keep_alive_s: Some(30) };
        assert_eq!(all(bytes, Version::V5).expect("well formed"), [Packet::ConnAck(connack)]);
    }

    #[test]
    fn a_packet_whose_end_has_not_come_is_left() {
        let whole = b"\x30\x05\0\x01tab";
        for len in 0..whole.len() {
            let mut bytes = &whole[..len];
            assert_eq!(take(&mut bytes, Version::V3), Ok(None));
            assert_eq!(bytes.len(), len);
        }
    }

    proptest! {
        #[test]
        fn whatever_a_broker_sends_is_a_packet_or_refused(bytes: Vec<u8>, is_v5: bool) {
            let version = if is_v5 { Version::V5 } else { Version::V3 };
            let mut rest = bytes.as_slice();
            while let Ok(Some(_)) = take(&mut rest, version) {}
        }
    }
}
