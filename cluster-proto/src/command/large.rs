//! Finds the commands that carry a [large message](crate::Message::is_large), whose log entries older nodes cannot receive.

use super::{CommandBody, EventChange, ImportChange};
use crate::event::Witnessed;

impl CommandBody {
    /// Returns whether the command carries a large message. Only terminals and imports have those, and a will is at most
    /// 64 KiB by MQTT's format.
    #[inline]
    pub fn has_large_message(&self) -> bool {
        match self {
            Self::AcceptPush(push) => push.message.is_large(),
            Self::Events(EventChange::Publish(_, push)) => push.message.is_large(),
            Self::Events(EventChange::Record(_, Witnessed::Published(message)))
            | Self::Retain { message, .. }
            | Self::Relay { message, .. } => message.is_large(),
            Self::Import(ImportChange::Add { retained, .. }) => {
                retained.iter().any(|(message, _)| message.is_large())
            }
            Self::Audited { body, .. } | Self::AfterExchange(_, body) | Self::Behind(_, body) => {
                body.has_large_message()
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        AppId, Audience, Level, Message, PushKind, Qos, TerminalId, TerminalNo,
        command::{AcceptPush, Command},
        limits::MQTT_PACKET_LEN_DEFAULT,
        link::Inbound,
    };

    /// Returns every command in which a terminal's or an imported message reaches the log.
    fn commands(payload_len: usize) -> Vec<Command> {
        let message = Message {
            app: AppId::DEFAULT,
            kind: PushKind::Topic,
            topic: "devices".to_owned(),
            qos: Qos::AtLeastOnce,
            payload: vec![0; payload_len].into(),
            properties: Default::default(),
            retain: true,
            tells_expiry: false,
            publisher: None,
        };
        let push = AcceptPush {
            message: message.clone(),
            audience: Audience::Topic,
            online: None,
            ttl_ms: 1,
            options: Default::default(),
            retained_ttl_ms: None,
            exchange: None,
            idempotency: None,
        };
        let hub = TerminalId::new("hub").expect("a valid id");
        let previous = Inbound { no: TerminalNo(1), bind_no: 1, packet_id: 1 };
        let retained = vec![(message.clone(), None)];
        let bodies = [
            CommandBody::AcceptPush(push.clone()),
            CommandBody::AfterExchange(previous, Box::new(CommandBody::AcceptPush(push.clone()))),
            CommandBody::Events(EventChange::Publish(hub.clone(), Box::new(push))),
            CommandBody::Events(EventChange::Record(hub.clone(), Witnessed::Published(message.clone()))),
            CommandBody::Retain { message: message.clone(), ttl_ms: None },
            CommandBody::Relay { publisher: hub, message, ttl_ms: None, is_over_rate: false },
            CommandBody::Import(ImportChange::Add { app: AppId::DEFAULT, terminals: Vec::new(), retained }),
        ];
        bodies.into_iter().map(Command::own).collect()
    }

    #[test]
    fn a_large_message_is_logged_only_from_level_9() {
        for command in commands(MQTT_PACKET_LEN_DEFAULT + 1).chunks(1) {
            assert_eq!(Command::for_level(command, || Level::V0_3).err(), Some(Level::V0_4));
            assert!(Command::for_level(command, || Level::V0_4).is_ok());
        }
        assert!(Command::for_level(&commands(MQTT_PACKET_LEN_DEFAULT), || Level::V0_3).is_ok());
    }
}
