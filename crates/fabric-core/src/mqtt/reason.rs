//! The MQTT reason codes, and the mappings to them from close causes and refusals.

use std::fmt;

use cluster_proto::link::{RefuseReason, UnbindReason};

/// A reason code of MQTT 5 (section 2.4). MQTT 3.1.1 has a few of them, under other numbers: see [`Reason::connack_v3`]
/// and [`Reason::suback_v3`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Reason(pub u8);

macro_rules! reasons {
    ($($constant:ident = $code:literal, $name:literal;)*) => {
        impl Reason {
            $(#[doc = concat!("`", stringify!($code), "` ", $name, ".")]
            pub const $constant: Self = Self($code);)*

            /// Returns the code's name in the specification.
            pub fn name(self) -> &'static str {
                match self.0 {
                    $($code => $name,)*
                    _ => "unknown reason",
                }
            }
        }
    };
}

reasons! {
    SUCCESS = 0x00, "success";
    GRANTED_QOS_1 = 0x01, "granted QoS 1";
    GRANTED_QOS_2 = 0x02, "granted QoS 2";
    DISCONNECT_WITH_WILL = 0x04, "disconnect with will message";
    NO_MATCHING_SUBSCRIBERS = 0x10, "no matching subscribers";
    NO_SUBSCRIPTION_EXISTED = 0x11, "no subscription existed";
    CONTINUE_AUTHENTICATION = 0x18, "continue authentication";
    REAUTHENTICATE = 0x19, "re-authenticate";
    UNSPECIFIED_ERROR = 0x80, "unspecified error";
    MALFORMED_PACKET = 0x81, "malformed packet";
    PROTOCOL_ERROR = 0x82, "protocol error";
    IMPLEMENTATION_SPECIFIC = 0x83, "implementation specific error";
    UNSUPPORTED_VERSION = 0x84, "unsupported protocol version";
    CLIENT_ID_NOT_VALID = 0x85, "client identifier not valid";
    BAD_USER_NAME_OR_PASSWORD = 0x86, "bad user name or password";
    NOT_AUTHORIZED = 0x87, "not authorized";
    SERVER_UNAVAILABLE = 0x88, "server unavailable";
    SERVER_BUSY = 0x89, "server busy";
    BANNED = 0x8A, "banned";
    SERVER_SHUTTING_DOWN = 0x8B, "server shutting down";
    BAD_AUTHENTICATION_METHOD = 0x8C, "bad authentication method";
    KEEP_ALIVE_TIMEOUT = 0x8D, "keep alive timeout";
    SESSION_TAKEN_OVER = 0x8E, "session taken over";
    TOPIC_FILTER_INVALID = 0x8F, "topic filter invalid";
    TOPIC_NAME_INVALID = 0x90, "topic name invalid";
    PACKET_ID_IN_USE = 0x91, "packet identifier in use";
    PACKET_ID_NOT_FOUND = 0x92, "packet identifier not found";
    RECEIVE_MAXIMUM_EXCEEDED = 0x93, "receive maximum exceeded";
    TOPIC_ALIAS_INVALID = 0x94, "topic alias invalid";
    PACKET_TOO_LARGE = 0x95, "packet too large";
    MESSAGE_RATE_TOO_HIGH = 0x96, "message rate too high";
    QUOTA_EXCEEDED = 0x97, "quota exceeded";
    ADMINISTRATIVE_ACTION = 0x98, "administrative action";
    PAYLOAD_FORMAT_INVALID = 0x99, "payload format invalid";
    RETAIN_NOT_SUPPORTED = 0x9A, "retain not supported";
    QOS_NOT_SUPPORTED = 0x9B, "QoS not supported";
    USE_ANOTHER_SERVER = 0x9C, "use another server";
    SERVER_MOVED = 0x9D, "server moved";
    SHARED_SUBSCRIPTIONS_NOT_SUPPORTED = 0x9E, "shared subscriptions not supported";
    CONNECTION_RATE_EXCEEDED = 0x9F, "connection rate exceeded";
    MAXIMUM_CONNECT_TIME = 0xA0, "maximum connect time";
    SUBSCRIPTION_IDS_NOT_SUPPORTED = 0xA1, "subscription identifiers not supported";
    WILDCARDS_NOT_SUPPORTED = 0xA2, "wildcard subscriptions not supported";
}

impl Reason {
    pub fn is_error(self) -> bool {
        self.0 >= 0x80
    }

    /// Returns whether the code means that the packet itself is invalid, regardless of its sender.
    pub fn is_about_the_packet(self) -> bool {
        matches!(
            self,
            Self::MALFORMED_PACKET
                | Self::PROTOCOL_ERROR
                | Self::TOPIC_NAME_INVALID
                | Self::PACKET_TOO_LARGE
                | Self::PAYLOAD_FORMAT_INVALID
        )
    }

    /// Returns the CONNACK return code for MQTT 3.1 and 3.1.1 (table 3.1).
    pub fn connack_v3(self) -> u8 {
        match self {
            Self::SUCCESS => 0,
            Self::UNSUPPORTED_VERSION => 1,
            Self::CLIENT_ID_NOT_VALID => 2,
            Self::BAD_USER_NAME_OR_PASSWORD => 4,
            Self::NOT_AUTHORIZED | Self::BANNED => 5,
            _ => 3,
        }
    }

    /// Returns the SUBACK return code for MQTT 3.1 and 3.1.1: the granted QoS or failure ([MQTT-3.9.3-2]).
    pub fn suback_v3(self) -> u8 {
        self.0.min(0x80)
    }
}

impl fmt::Debug for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:02X} {}", self.0, self.name())
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Why an authentic credential is no longer accepted. The reason is revealed only to a client that has
/// presented the credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Denial {
    Expired,
    /// The credential or client certificate is revoked, the credential's signing key is gone, or the login is voided.
    Revoked,
    /// The credential's terminal or app is deleted.
    Deleted,
}

impl Denial {
    /// Returns the Reason String. Devices compare these texts, so they never change.
    pub fn text(self) -> &'static str {
        match self {
            Self::Expired => "credential expired",
            Self::Revoked => "credential revoked",
            Self::Deleted => "terminal deleted",
        }
    }

    pub fn of(refused: RefuseReason) -> Option<Self> {
        match refused {
            RefuseReason::Revoked => Some(Self::Revoked),
            RefuseReason::Deleted => Some(Self::Deleted),
            _ => None,
        }
    }
}

/// Why a connection ended or has to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseCause {
    Disconnected,
    /// The network connection ended without DISCONNECT.
    ConnectionLost,
    /// No CONNECT arrived in time. Nothing is sent.
    ConnectTimeout,
    Refused(Reason),
    /// CONNECT was refused, because its credential is authentic but no longer valid.
    Denied(Denial),
    /// The terminal broke the protocol or a limit, or failed to re-authenticate. Or its PUBLISH was refused, and no
    /// acknowledgement can report that (QoS 0, or before MQTT 5).
    Peer(Reason),
    /// The terminal was silent for one and a half times the Keep Alive ([MQTT-3.1.2-22]).
    KeepAliveTimeout,
    /// The grant expired during the connection, for example with its credential or client certificate. MQTT has no
    /// specific code for this, so 0x87 is sent.
    CredentialExpired,
    /// The leader ended the binding, or the edge itself found that the terminal is no longer authorized.
    Unbound(UnbindReason),
    ServerShuttingDown,
    /// The edge cannot serve the connection now. For example, it cannot reach the leader, or the leader has
    /// refused a request whose acknowledgement has no way to report a failure.
    ServerUnavailable,
    /// The terminal reads too slowly: the connection's output is full.
    TooSlow,
    /// The terminal is redirected temporarily.
    UseAnotherServer,
    /// The terminal is redirected permanently.
    ServerMoved,
}

impl CloseCause {
    pub fn denial(self) -> Option<Denial> {
        match self {
            Self::Denied(denial) => Some(denial),
            Self::CredentialExpired => Some(Denial::Expired),
            Self::Unbound(UnbindReason::Revoked) => Some(Denial::Revoked),
            Self::Unbound(UnbindReason::Deleted) => Some(Denial::Deleted),
            _ => None,
        }
    }

    /// Returns the reason code for an MQTT 5 DISCONNECT, or `None` if none is sent.
    pub fn disconnect_reason(self) -> Option<Reason> {
        match self {
            Self::Disconnected | Self::ConnectionLost | Self::ConnectTimeout | Self::Refused(_) => None,
            Self::Denied(_) => None,
            Self::Peer(reason) => Some(reason),
            Self::KeepAliveTimeout => Some(Reason::KEEP_ALIVE_TIMEOUT),
            Self::CredentialExpired | Self::Unbound(UnbindReason::Revoked) => Some(Reason::NOT_AUTHORIZED),
            Self::Unbound(UnbindReason::TakenOver) => Some(Reason::SESSION_TAKEN_OVER),
            Self::Unbound(UnbindReason::Kicked | UnbindReason::Deleted) => {
                Some(Reason::ADMINISTRATIVE_ACTION)
            }
            Self::ServerShuttingDown => Some(Reason::SERVER_SHUTTING_DOWN),
            Self::ServerUnavailable => Some(Reason::SERVER_BUSY),
            Self::TooSlow => Some(Reason::QUOTA_EXCEEDED),
            Self::UseAnotherServer => Some(Reason::USE_ANOTHER_SERVER),
            Self::ServerMoved => Some(Reason::SERVER_MOVED),
        }
    }

    /// Returns the reason code for CONNACK if the connection ends before that packet, or `None` if none is sent.
    pub fn connack_reason(self) -> Option<Reason> {
        match self {
            Self::Disconnected | Self::ConnectionLost | Self::ConnectTimeout => None,
            Self::Refused(reason) | Self::Peer(reason) => Some(reason),
            Self::Denied(_) => Some(Reason::NOT_AUTHORIZED),
            Self::CredentialExpired | Self::Unbound(UnbindReason::Revoked | UnbindReason::Deleted) => {
                Some(Reason::NOT_AUTHORIZED)
            }
            Self::Unbound(UnbindReason::Kicked) => Some(Reason::BANNED),
            Self::UseAnotherServer => Some(Reason::USE_ANOTHER_SERVER),
            Self::ServerMoved => Some(Reason::SERVER_MOVED),
            Self::KeepAliveTimeout
            | Self::Unbound(UnbindReason::TakenOver)
            | Self::ServerShuttingDown
            | Self::ServerUnavailable
            | Self::TooSlow => Some(Reason::SERVER_UNAVAILABLE),
        }
    }
}

/// Why the authentication of a CONNECT, or a re-authentication, has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AuthRefusal {
    /// The credential or the secret for a login step is missing or wrong.
    BadCredential,
    /// The client may not connect like this, for example because it names the wrong app or the id of a bridge.
    NotAuthorized,
    /// An authentic credential that is no longer valid.
    Denied(Denial),
    /// The edge cannot decide now, for example because it has no keys from a leader yet or a hook is unreachable.
    Unavailable,
    /// The login should be retried later, for example because too many are in progress.
    Busy,
    /// The app has reached its quota of terminals, or the terminal would have too many tags.
    Quota,
}

impl AuthRefusal {
    pub fn reason(self) -> Reason {
        match self {
            Self::BadCredential => Reason::BAD_USER_NAME_OR_PASSWORD,
            Self::NotAuthorized | Self::Denied(_) => Reason::NOT_AUTHORIZED,
            Self::Unavailable => Reason::SERVER_UNAVAILABLE,
            Self::Busy => Reason::SERVER_BUSY,
            Self::Quota => Reason::QUOTA_EXCEEDED,
        }
    }
}

/// Returns the reason code for CONNACK when the leader refuses a binding.
pub fn refused_bind(refused: RefuseReason) -> Reason {
    match refused {
        RefuseReason::NotAuthorized | RefuseReason::Revoked | RefuseReason::Deleted => Reason::NOT_AUTHORIZED,
        RefuseReason::Quota => Reason::QUOTA_EXCEEDED,
        RefuseReason::Stale | RefuseReason::Unavailable => Reason::SERVER_UNAVAILABLE,
    }
}

/// Returns the reason code for DISCONNECT when re-authentication fails. DISCONNECT lacks some codes of CONNACK.
pub fn refused_reauthentication(refused: AuthRefusal) -> Reason {
    match refused {
        AuthRefusal::BadCredential | AuthRefusal::NotAuthorized | AuthRefusal::Denied(_) => {
            Reason::NOT_AUTHORIZED
        }
        AuthRefusal::Unavailable | AuthRefusal::Busy => Reason::SERVER_BUSY,
        AuthRefusal::Quota => Reason::QUOTA_EXCEEDED,
    }
}

/// Returns the reason code for SUBACK, UNSUBACK, PUBACK or PUBREC when the leader refuses the request.
pub fn refused_request(refused: RefuseReason) -> Reason {
    match refused {
        RefuseReason::NotAuthorized | RefuseReason::Revoked | RefuseReason::Deleted => Reason::NOT_AUTHORIZED,
        RefuseReason::Quota => Reason::QUOTA_EXCEEDED,
        RefuseReason::Stale | RefuseReason::Unavailable => Reason::IMPLEMENTATION_SPECIFIC,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn return_codes_of_older_versions_follow_their_tables() {
        assert_eq!(Reason::UNSUPPORTED_VERSION.connack_v3(), 1);
        assert_eq!(Reason::BAD_USER_NAME_OR_PASSWORD.connack_v3(), 4);
        assert_eq!(Reason::IMPLEMENTATION_SPECIFIC.connack_v3(), 3);
        assert_eq!(Reason::GRANTED_QOS_1.suback_v3(), 1);
        assert_eq!(Reason::SHARED_SUBSCRIPTIONS_NOT_SUPPORTED.suback_v3(), 0x80);
    }
}
