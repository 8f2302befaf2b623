//! Translates between MQTT 3.1.1, for the other broker, and the MQTT 5 packets that the rest of a bridge uses. The
//! translated packets have no properties.

use bytes::{Buf as _, Bytes, BytesMut};
use cluster_proto::bridge::Protocol;
use rumqttc::{
    mqttbytes::{self as old, v4},
    v5::mqttbytes::{
        Error, QoS, qos,
        v5::{
            ConnAck, ConnectReturnCode, Login, Packet, PingResp, PubAck, PubRel, Publish, SubAck,
            SubscribeReasonCode,
        },
    },
};

/// The bit in the protocol level of CONNECT that marks the client as a bridge.
const BRIDGE_BIT: u8 = 0x80;

/// Encodes a CONNECT. `is_clean` sets Clean Session, which discards the existing session.
pub(super) fn connect(
    protocol: Protocol,
    client_id: &str,
    login: Option<Login>,
    keep_alive: u16,
    is_clean: bool,
) -> Result<BytesMut, old::Error> {
    let login = login.map(|login| v4::Login::new(login.username, login.password));
    let connect = v4::Connect { keep_alive, clean_session: is_clean, login, ..v4::Connect::new(client_id) };
    let mut bytes = BytesMut::new();
    connect.write(&mut bytes)?;
    // The level follows the fixed header and the six bytes of the protocol's name.
    let header_len = 2 + bytes.iter().skip(1).take_while(|byte| **byte >= 0x80).count();
    if let Some(level) = bytes.get_mut(header_len + 6).filter(|_| protocol == Protocol::V311) {
        *level |= BRIDGE_BIT;
    }
    Ok(bytes)
}

/// Encodes a packet as MQTT 3.1.1. Supports only the packets that a connected bridge sends.
pub(super) fn write(packet: &Packet, bytes: &mut BytesMut) -> Result<usize, old::Error> {
    match packet {
        Packet::Publish(message) => v4::Publish {
            dup: message.dup,
            qos: old::qos(message.qos as u8)?,
            retain: message.retain,
            topic: String::from_utf8_lossy(&message.topic).into_owned(),
            pkid: message.pkid,
            payload: message.payload.clone(),
        }
        .write(bytes),
        Packet::PubAck(answer) => v4::PubAck::new(answer.pkid).write(bytes),
        Packet::PubRec(answer) => v4::PubRec::new(answer.pkid).write(bytes),
        Packet::PubComp(answer) => v4::PubComp::new(answer.pkid).write(bytes),
        Packet::Subscribe(asked) => {
            let filters = asked
                .filters
                .iter()
                .map(|it| v4::SubscribeFilter::new(it.path.clone(), old::QoS::AtLeastOnce));
            v4::Subscribe { pkid: asked.pkid, filters: filters.collect() }.write(bytes)
        }
        Packet::PingReq(_) => v4::PingReq.write(bytes),
        _ => Err(old::Error::IncorrectPacketFormat),
    }
}

/// Decodes one packet, truncated to `len_max` bytes because 3.1.1 cannot announce a size limit. `unwanted` counts the
/// bytes of a truncated packet still to be discarded. A truncated message is still too large, so it is refused.
pub(super) fn read(bytes: &mut BytesMut, len_max: usize, unwanted: &mut usize) -> Result<Packet, Error> {
    let discarded = bytes.len().min(*unwanted);
    bytes.advance(discarded);
    *unwanted -= discarded;
    let Some(last) = bytes.iter().skip(1).take(4).position(|byte| *byte < 0x80) else {
        return Err(if bytes.len() > 4 {
            Error::MalformedRemainingLength
        } else {
            Error::InsufficientBytes(1)
        });
    };
    let header_len = last + 2;
    let len = bytes[1..header_len].iter().rev().fold(0, |len, byte| (len << 7) | usize::from(byte & 0x7f));
    let first = bytes[0];
    let kept = len.min(len_max);
    if bytes.len() < header_len + kept {
        return Err(Error::InsufficientBytes(header_len + kept - bytes.len()));
    }
    *unwanted = len - kept;
    let body = bytes.split_to(header_len + kept).freeze().slice(header_len..);
    match (first >> 4, &body[..]) {
        (2, &[flags, code]) => Ok(Packet::ConnAck(ConnAck {
            session_present: flags & 1 == 1,
            code: connect_code(code),
            properties: None,
        })),
        (3, _) => publish(first, body.clone()).map(Packet::Publish).ok_or(Error::MalformedPacket),
        (4, &[high, low]) => Ok(Packet::PubAck(PubAck::new(u16::from_be_bytes([high, low]), None))),
        (6, &[high, low]) => Ok(Packet::PubRel(PubRel::new(u16::from_be_bytes([high, low]), None))),
        (9, &[high, low, ref codes @ ..]) if !codes.is_empty() => {
            let code =
                |code: &u8| qos(*code).map_or(SubscribeReasonCode::Failure, SubscribeReasonCode::Success);
            let pkid = u16::from_be_bytes([high, low]);
            let return_codes = codes.iter().map(code).collect();
            Ok(Packet::SubAck(SubAck { pkid, return_codes, properties: None }))
        }
        (13, []) => Ok(Packet::PingResp(PingResp)),
        _ => Err(Error::MalformedPacket),
    }
}

fn connect_code(code: u8) -> ConnectReturnCode {
    match code {
        0 => ConnectReturnCode::Success,
        1 => ConnectReturnCode::RefusedProtocolVersion,
        2 => ConnectReturnCode::BadClientId,
        3 => ConnectReturnCode::ServiceUnavailable,
        4 => ConnectReturnCode::BadUserNamePassword,
        5 => ConnectReturnCode::NotAuthorized,
        _ => ConnectReturnCode::UnspecifiedError,
    }
}

/// The topic is validated later, so that an invalid one drops only its message and does not end the connection.
fn publish(first: u8, mut body: Bytes) -> Option<Publish> {
    let qos = qos((first >> 1) & 3)?;
    let topic_len = usize::from(body.try_get_u16().ok()?);
    let topic = (topic_len <= body.len()).then(|| body.split_to(topic_len))?;
    let pkid = if qos == QoS::AtMostOnce { 0 } else { body.try_get_u16().ok().filter(|pkid| *pkid > 0)? };
    Some(Publish {
        dup: first & 8 != 0,
        qos,
        retain: first & 1 != 0,
        topic,
        pkid,
        payload: body,
        properties: None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_rest_of_a_packet_that_is_too_long_is_discarded() {
        let (mut bytes, mut unwanted) = (BytesMut::from(&[0x32, 9, 0, 1, b'a', 0, 7, 1, 2][..]), 0);
        let Ok(Packet::Publish(message)) = read(&mut bytes, 6, &mut unwanted) else { panic!("a message") };
        assert_eq!((message.pkid, &message.payload[..]), (7, &[1][..]));
        assert!(matches!(read(&mut bytes, 6, &mut unwanted), Err(Error::InsufficientBytes(_))));
        bytes.extend_from_slice(&[3, 4, 0xd0, 0]);
        assert!(matches!(read(&mut bytes, 6, &mut unwanted), Ok(Packet::PingResp(_))));
    }

    proptest! {
        #[test]
        fn no_bytes_of_mqtt_311_cause_a_panic(
            first in any::<u8>(),
            rest in prop::collection::vec(prop_oneof![3 => 0..9_u8, 1 => any::<u8>()], 0..24),
        ) {
            let (mut bytes, mut unwanted) = (BytesMut::from(&[&[first], &rest[..]].concat()[..]), 0);
            while read(&mut bytes, 6, &mut unwanted).is_ok() {}
        }
    }
}
