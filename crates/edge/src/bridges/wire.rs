//! One MQTT connection of a bridge: connects, logs in, and reads and writes packets.

use std::{io, net::Ipv4Addr, sync::Arc};

use bytes::{Buf as _, BytesMut};
use cluster_proto::{
    bridge::{Bridge, Protocol, Remote, SESSION_EXPIRY_S},
    limits::MQTT_PACKET_LEN_MAX,
};
use fabric_core::mqtt::{Grant, Permissions};
use rumqttc::v5::mqttbytes::{
    Error,
    v5::{ConnAck, Connect, ConnectProperties, ConnectReturnCode, Login, Packet},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsConnector;

use super::{Home, v311};

pub(super) const KEEP_ALIVE_S: u16 = 30;
/// The bridge's Maximum Packet Size, beyond which a broker silently drops messages. It exceeds this cluster's limit, so
/// that slightly oversized messages are counted as refused, and a truncated 3.1.1 message is still too large.
const PACKET_LEN_MAX: u32 = MQTT_PACKET_LEN_MAX as u32 + 1024 * 1024;
const READ_LEN: usize = 64 * 1024;

pub(super) struct Reader {
    stream: Box<dyn AsyncRead + Send + Unpin>,
    bytes: BytesMut,
    protocol: Protocol,
    /// See [`v311::read`].
    unwanted: usize,
}

pub(super) struct Writer {
    stream: Box<dyn AsyncWrite + Send + Unpin>,
    /// `false` while the TLS layer may still buffer written bytes.
    pub(super) is_flushed: bool,
}

pub(super) struct Wire {
    pub(super) reader: Reader,
    pub(super) writer: Writer,
}

/// Decodes an MQTT 5 packet. Accepts only the types that a server sends to a client that publishes with at most QoS 1.
fn read(bytes: &mut BytesMut) -> Result<Packet, Error> {
    // mosquitto sends Packet too large (0x95), which PUBACK does not allow. Map it to another permanent refusal.
    if let [0x40, 3..0x80, _, _, reason @ 0x95, ..] = &mut bytes[..] {
        *reason = 0x83;
    }
    // `rumqttc` treats a DISCONNECT with a reason code and no Property Length as truncated.
    if let [0xe0, 1, reason, ..] = bytes[..] {
        bytes.advance(3);
        return Packet::read(&mut BytesMut::from(&[0xe0, 2, reason, 0][..]), None);
    }
    // An MQTT 3 CONNACK that refuses the connection.
    if let [0x20, 2, 0, 1..=5, ..] = bytes[..] {
        bytes.advance(4);
        return Err(Error::InvalidProtocolLevel(4));
    }
    match bytes.first().map(|first| first >> 4) {
        None | Some(2..=4 | 6 | 9 | 13 | 14) => Packet::read(bytes, Some(PACKET_LEN_MAX)),
        Some(kind) => Err(Error::InvalidPacketType(kind)),
    }
}

/// Returns a hint to append to an error, in case the broker does not support this protocol.
pub(super) fn other_protocol(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::V5 => "; for a broker without MQTT 5, add the bridge with --protocol 3.1.1",
        Protocol::V311 => {
            "; for a broker without mosquitto's bridge bit, add the bridge with --protocol 3.1.1-plain"
        }
        Protocol::V311Plain => "",
    }
}

impl Reader {
    /// Reads the next packet. This is cancel safe.
    pub(super) async fn next(&mut self) -> io::Result<Packet> {
        loop {
            let before = self.bytes.len();
            let is_v5 = self.protocol == Protocol::V5;
            let packet = match is_v5 {
                true => read(&mut self.bytes),
                false => v311::read(&mut self.bytes, PACKET_LEN_MAX as usize, &mut self.unwanted),
            };
            match packet {
                Err(Error::InsufficientBytes(more)) if !is_v5 || self.bytes.len() == before => {
                    self.bytes.reserve(more.max(READ_LEN))
                }
                Err(Error::InsufficientBytes(_) | Error::PayloadRequired) => {
                    return Err(io::Error::other("the broker ended the connection"));
                }
                Err(Error::InvalidProtocolLevel(_)) => {
                    return Err(io::Error::other(format!(
                        "the broker does not support MQTT 5{}",
                        other_protocol(Protocol::V5)
                    )));
                }
                Err(error) => {
                    return Err(io::Error::other(format!("the broker sent a malformed packet: {error}")));
                }
                Ok(packet) => return Ok(packet),
            }
            if self.stream.read_buf(&mut self.bytes).await? == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the broker closed the connection"));
            }
        }
    }
}

impl Writer {
    /// Writes and flushes `bytes`. This is cancel safe.
    pub(super) async fn write(&mut self, bytes: &mut BytesMut) -> io::Result<()> {
        self.is_flushed = false;
        self.stream.write_all_buf(bytes).await?;
        self.stream.flush().await?;
        self.is_flushed = true;
        Ok(())
    }
}

impl Wire {
    fn over(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self {
            reader: Reader {
                stream: Box::new(reader),
                bytes: BytesMut::new(),
                protocol: Protocol::V5,
                unwanted: 0,
            },
            writer: Writer { stream: Box::new(writer), is_flushed: true },
        }
    }

    pub(super) async fn there(remote: &Remote) -> io::Result<Self> {
        // Health: reported as `Kind::Bridge`.
        let tcp = TcpStream::connect((remote.host.as_str(), remote.port)).await?;
        tcp.set_nodelay(true)?;
        let Some(tls) = &remote.tls else { return Ok(Self::over(tcp)) };
        let config = net::https::config_from_pem(&tls.trust, &tls.identity.0).map_err(io::Error::other)?;
        let name = remote.host.clone().try_into().map_err(io::Error::other)?;
        let connected = TlsConnector::from(Arc::new(config)).connect(name, tcp).await;
        connected
            .map(Self::over)
            .map_err(|error| io::Error::new(error.kind(), net::tls::plain(&error.to_string())))
    }

    /// Connects to this edge. Bypasses the listeners, which may require TLS or credentials that a bridge lacks.
    pub(super) async fn here(home: &Home, bridge: &Bridge) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        // Health: reported as `Kind::Bridge`.
        let ours = TcpStream::connect(listener.local_addr()?).await?;
        let (theirs, peer) = listener.accept().await?;
        if peer != ours.local_addr()? {
            return Err(io::Error::other("another program connected to the bridge's private loopback port"));
        }
        ours.set_nodelay(true)?;
        theirs.set_nodelay(true)?;
        let grant = Grant {
            app: bridge.app,
            terminal: bridge.terminal.clone(),
            no: None,
            credential_issued_at: 0,
            signed_by: None,
            expires_at_ms: None,
            permissions: Permissions::new(&bridge.terminal, Some(&bridge.inward), Some(&bridge.outward)),
            login: None,
        };
        let seat = (theirs.into_std()?, Box::new(grant));
        home.shard.send(seat).await.map_err(|_| io::Error::other("the edge is shutting down"))?;
        Ok(Self::over(ours))
    }

    /// Writes `last`, and reads until the peer closes the connection. Closing with unread input would reset the
    /// connection, perhaps before the peer has read `last`.
    pub(super) async fn end(&mut self, last: &mut BytesMut) -> io::Result<()> {
        self.writer.write(last).await?;
        while self.reader.next().await.is_ok() {}
        Ok(())
    }

    /// Ends an MQTT 3.1.1 session by connecting with Clean Session set.
    pub(super) async fn log_in_clean(
        &mut self,
        protocol: Protocol,
        client_id: &str,
        login: Option<Login>,
    ) -> io::Result<()> {
        let connect =
            v311::connect(protocol, client_id, login, KEEP_ALIVE_S, true).map_err(io::Error::other)?;
        self.greet(protocol, connect).await.map(drop)
    }

    /// Connects with a persistent session. `window` is the Receive Maximum, which only MQTT 5 can announce.
    pub(super) async fn log_in(
        &mut self,
        protocol: Protocol,
        client_id: &str,
        login: Option<Login>,
        window: u16,
    ) -> io::Result<ConnAck> {
        if protocol != Protocol::V5 {
            let connect =
                v311::connect(protocol, client_id, login, KEEP_ALIVE_S, false).map_err(io::Error::other)?;
            return self.greet(protocol, connect).await;
        }
        let properties = ConnectProperties {
            session_expiry_interval: Some(SESSION_EXPIRY_S),
            receive_maximum: Some(window),
            max_packet_size: Some(PACKET_LEN_MAX),
            ..ConnectProperties::new()
        };
        let client_id = client_id.to_owned();
        let properties = Some(properties);
        let connect = Connect { keep_alive: KEEP_ALIVE_S, client_id, clean_start: false, properties };
        let mut bytes = BytesMut::new();
        Packet::Connect(connect, None, login).write(&mut bytes, None).map_err(io::Error::other)?;
        self.greet(protocol, bytes).await
    }

    async fn greet(&mut self, protocol: Protocol, mut connect: BytesMut) -> io::Result<ConnAck> {
        self.reader.protocol = protocol;
        self.writer.write(&mut connect).await?;
        // Some brokers close the connection instead of refusing the protocol.
        let answer = self.reader.next().await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                io::Error::other(format!("{error}{}", other_protocol(protocol)))
            }
            _ => error,
        });
        match answer? {
            Packet::ConnAck(answer)
                if answer.properties.as_ref().is_some_and(|told| told.max_qos == Some(0)) =>
            {
                Err(io::Error::other("the broker allows QoS 0 only, and a bridge needs QoS 1"))
            }
            Packet::ConnAck(answer) if answer.code == ConnectReturnCode::Success => Ok(answer),
            Packet::ConnAck(ConnAck {
                code:
                    ConnectReturnCode::RefusedProtocolVersion | ConnectReturnCode::UnsupportedProtocolVersion,
                ..
            }) => Err(io::Error::other(format!(
                "the broker refused the protocol version{}",
                other_protocol(protocol)
            ))),
            Packet::ConnAck(answer) => {
                let said = answer.properties.and_then(|told| told.reason_string);
                let said = said.map(|said| format!(" ({:?})", said.chars().take(200).collect::<String>()));
                Err(io::Error::other(format!(
                    "the broker refused the bridge: {:?}{}",
                    answer.code,
                    said.unwrap_or_default()
                )))
            }
            _ => Err(io::Error::other("the broker did not respond to CONNECT with CONNACK")),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[tokio::test]
    async fn the_reason_for_a_refusal_or_a_disconnect_is_reported() {
        for (answer, why) in [
            (
                &[0x20, 2, 0, 1][..],
                "does not support MQTT 5; for a broker without MQTT 5, add the bridge with --protocol 3.1.1",
            ),
            (&[0x20, 2, 0, 5], "does not support MQTT 5"),
            (&[0x20, 8, 0, 0x87, 5, 0x1f, 0, 2, b'n', b'o'], "NotAuthorized (\"no\")"),
        ] {
            let (ours, mut theirs) = tokio::io::duplex(1_024);
            theirs.write_all(answer).await.unwrap();
            let error =
                Wire::over(ours).log_in(Protocol::V5, "bridge", None, 1).await.unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
        let disconnect = read(&mut BytesMut::from(&[0xe0, 1, 0x8e][..]));
        assert!(format!("{disconnect:?}").contains("SessionTakenOver"), "{disconnect:?}");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20_000))]

        /// Small numbers are favoured, because they make plausible lengths and property identifiers.
        #[test]
        fn nothing_that_a_broker_sends_makes_it_panic(
            first in prop::sample::select(vec![0x20_u8, 0x30, 0x32, 0x40, 0x62, 0x90, 0xd0, 0xe0]),
            body in prop::collection::vec(prop_oneof![3 => 0..3_u8, 3 => 0..43_u8, 1 => any::<u8>()], 0..24),
        ) {
            let mut bytes = BytesMut::from(&[&[first, body.len() as u8], &body[..]].concat()[..]);
            let _ = read(&mut bytes);
            prop_assert!(bytes.is_empty());
        }
    }
}
