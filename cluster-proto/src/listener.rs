//! The kinds of listeners that terminals connect to.

use serde::{Deserialize, Serialize};

/// What carries MQTT on a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ListenerKind {
    /// TCP.
    Tcp,
    /// TLS.
    Tls,
    /// WebSocket.
    Ws,
    /// WebSocket over TLS.
    Wss,
}

impl ListenerKind {
    /// How many there are.
    pub const COUNT: usize = 4;

    /// As in the config and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Tls => "tls",
            Self::Ws => "ws",
            Self::Wss => "wss",
        }
    }

    /// The URL of such a listener at `host:port`.
    pub fn url(self, address: &str) -> String {
        match self {
            Self::Tcp => format!("mqtt://{address}"),
            Self::Tls => format!("mqtts://{address}"),
            Self::Ws => format!("ws://{address}/mqtt"),
            Self::Wss => format!("wss://{address}/mqtt"),
        }
    }

    /// Whether TLS is spoken.
    pub fn has_tls(self) -> bool {
        matches!(self, Self::Tls | Self::Wss)
    }

    /// Whether MQTT is in WebSocket frames.
    pub fn is_websocket(self) -> bool {
        matches!(self, Self::Ws | Self::Wss)
    }
}
