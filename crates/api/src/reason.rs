//! Defines the reasons for which a call fails: stable names for programs, sent in the `google.rpc.ErrorInfo` of every
//! status ([AIP-193](https://google.aip.dev/193)). `docs/reference/errors.md` is generated from these definitions.
//!
//! Every status is constructed here: `clippy.toml` forbids the constructors that set no reason.

use std::{collections::HashMap, time::Duration};

use tonic::{Code, Status};
use tonic_types::{ErrorDetails, ErrorInfo, StatusExt as _};

/// The domain of every `ErrorInfo`.
const DOMAIN: &str = "carillon";
/// The metadata key for the delay before a retry.
pub(crate) const WAIT_MS: &str = "waitMs";
/// A message travels twice, escaped, among headers, of which some clients take no more than 8 KiB.
const MESSAGE_LEN_MAX: usize = 1_500;

/// Defines all reasons, grouped by status code. A name is never changed or reused.
///
/// The doc comment of a reason says when it occurs, and the text after `=>` says what to do. Both appear in the reference.
macro_rules! reasons {
    ($($code:ident { $($(#[doc = $when:literal])+ $reason:ident = $name:literal => $advice:literal,)+ })+) => {
        /// The machine-readable cause of an error.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($($(#[doc = $when])+ $reason,)+)+
        }

        impl Reason {
            /// All reasons.
            pub const ALL: &'static [Self] = &[$($(Self::$reason,)+)+];

            /// Returns the gRPC status code, which says how a caller should react.
            pub fn code(self) -> Code {
                match self {
                    $($(Self::$reason)|+ => Code::$code,)+
                }
            }

            /// Returns the name that is sent and documented.
            pub fn name(self) -> &'static str {
                match self {
                    $($(Self::$reason => $name,)+)+
                }
            }

            /// Describes when the reason occurs.
            pub fn when(self) -> &'static str {
                match self {
                    $($(Self::$reason => concat!($($when),+).trim_start(),)+)+
                }
            }

            /// Describes what the caller should do.
            pub fn advice(self) -> &'static str {
                match self {
                    $($(Self::$reason => $advice,)+)+
                }
            }
        }
    };
}

reasons! {
    InvalidArgument {
        /// A required `field` is missing or empty.
        FieldMissing = "FIELD_MISSING" => "Set the field.",
        /// A `field` has a value that is not allowed, such as `qos` 3.
        FieldInvalid = "FIELD_INVALID" => "Correct the value as the message says.",
        /// A `field` has more bytes or items than its `max`.
        FieldTooLarge = "FIELD_TOO_LARGE" => "Shorten the field, or split the call.",
        /// Two fields exclude or contradict each other, such as `payload` and `text`, or a tag is both set and
        /// removed.
        FieldsConflict = "FIELDS_CONFLICT" => "Omit or correct one of the fields.",
        /// A topic is empty, too long, below `$SYS`, or has a wildcard.
        TopicInvalid = "TOPIC_INVALID" => "Correct the topic.",
        /// The payload has more bytes than `max`.
        PayloadTooLarge = "PAYLOAD_TOO_LARGE" => "Store the content elsewhere, and push its address.",
        /// The message does not fit into a wake.
        WakeTooLarge = "WAKE_TOO_LARGE" => "Shorten the message, or wake with the form `SIGNAL`.",
        /// The lifetime of a push, credential or token exceeds `max`.
        TtlTooLong = "TTL_TOO_LONG" => "Request a shorter lifetime, or omit it for the default.",
        /// A terminal id is not valid, or is reserved for a bridge.
        TerminalIdInvalid = "TERMINAL_ID_INVALID" => "Correct the id.",
        /// A terminal's tag or alias, or a push's label, is not valid.
        LabelInvalid = "LABEL_INVALID" => "Correct it as the message says.",
        /// An audience expression has a syntax error.
        ExpressionMalformed = "EXPRESSION_MALFORMED" => "Correct the expression at `position`, in characters from 1.",
        /// An audience has an empty operator, an invalid range or too many parts, or uses `topic` outside a push.
        AudienceInvalid = "AUDIENCE_INVALID" => "Correct the audience.",
        /// A schedule, pace or stage is not valid.
        ReleaseInvalid = "RELEASE_INVALID" => "Correct the release as the message says.",
        /// A cursor is malformed, ahead of the log, or from another stream, app or cluster.
        CursorInvalid = "CURSOR_INVALID" => "Pass a cursor from this stream, or none.",
        /// An HTTP request does not fit the method, or a call to a TLS port was not encrypted.
        RequestMalformed = "REQUEST_MALFORMED" => "See the message and `/openapi.json`.",
    }
    Unauthenticated {
        /// The call has no token. An edge that is shown only an operator certificate lists control nodes in
        /// `control_api`.
        TokenMissing = "TOKEN_MISSING" => "Send `authorization: Bearer TOKEN`.",
        /// The token is not a valid API token of this cluster, or its app is deleted.
        TokenInvalid = "TOKEN_INVALID" => "Get a new token.",
        /// The token has expired.
        TokenExpired = "TOKEN_EXPIRED" => "Get a new token; the message has the command.",
        /// An administrator has revoked the token.
        TokenRevoked = "TOKEN_REVOKED" => "Get a new token.",
        /// The join token is malformed, revoked, or unknown to this cluster.
        JoinTokenInvalid = "JOIN_TOKEN_INVALID" => "Check the address, or run `carillon join-token create`.",
        /// The join token has expired.
        JoinTokenExpired = "JOIN_TOKEN_EXPIRED" => "Run `carillon join-token create`.",
        /// As many machines have joined as the join token allows.
        JoinTokenUsedUp = "JOIN_TOKEN_USED_UP" => "Run `carillon join-token create`.",
    }
    PermissionDenied {
        /// The token lacks the `scope` that the call needs.
        ScopeMissing = "SCOPE_MISSING" => "Use a token with that scope.",
        /// The token is limited to one `app`, and the call is for another app or for the whole cluster.
        AppNotAllowed = "APP_NOT_ALLOWED" => "Set `app` in the request to the token's app, or use another token.",
        /// The method needs an operator's or a node's certificate, which is missing or expired.
        OperatorNeeded = "OPERATOR_NEEDED" => "Present a valid certificate.",
    }
    NotFound {
        /// The app does not exist.
        AppNotFound = "APP_NOT_FOUND" => "Create the app, or correct its name.",
        /// The app has no push with this id or label, or the push was removed after `push.retention` or `push.publish_retention`.
        PushNotFound = "PUSH_NOT_FOUND" => "Treat the push as settled.",
        /// A terminal that the request names is not registered.
        TerminalNotFound = "TERMINAL_NOT_FOUND" => "Register the terminal, or omit it.",
        /// A push without a schedule, pace or stages cannot be held or resumed.
        ReleaseNotFound = "RELEASE_NOT_FOUND" => "To stop the push, cancel it.",
        /// The app has no webhook.
        WebhookNotFound = "WEBHOOK_NOT_FOUND" => "Set a webhook.",
        /// The app has no account at this push service, or at any.
        WakeServiceNotFound = "WAKE_SERVICE_NOT_FOUND" => "Run `carillon wake set`.",
        /// The terminal has no wake address.
        WakeAddressNotFound = "WAKE_ADDRESS_NOT_FOUND" => "Run `carillon terminal address`.",
        /// No API token has this id or name.
        TokenNotFound = "TOKEN_NOT_FOUND" => "See `carillon token list`.",
        /// No join token has this id.
        JoinTokenNotFound = "JOIN_TOKEN_NOT_FOUND" => "See `carillon join-token list`.",
        /// No login step has this name.
        LoginNotFound = "LOGIN_NOT_FOUND" => "See `carillon login list`.",
        /// No audience is saved under this name.
        AudienceNotFound = "AUDIENCE_NOT_FOUND" => "See `carillon audience list`.",
        /// No bridge has this name.
        BridgeNotFound = "BRIDGE_NOT_FOUND" => "See `carillon bridge list`.",
        /// No signing key has this id.
        KeyNotFound = "KEY_NOT_FOUND" => "See `carillon key list`.",
        /// The node is unknown, or is not a member of the control group.
        NodeNotFound = "NODE_NOT_FOUND" => "See `carillon cluster status`.",
        /// No method has this HTTP path.
        PathNotFound = "PATH_NOT_FOUND" => "See `/openapi.json`.",
    }
    AlreadyExists {
        /// The idempotency key was used for a different request.
        IdempotencyKeyReused = "IDEMPOTENCY_KEY_REUSED" => "Choose a new key.",
        /// A login step with this name exists.
        LoginExists = "LOGIN_EXISTS" => "Choose another name, or set `replace`.",
        /// A bridge has this name, or forwards some of these topics to the same broker.
        BridgeExists = "BRIDGE_EXISTS" => "Choose another name or other topics, or remove that bridge.",
        /// The cluster is already initialised.
        ClusterInitialised = "CLUSTER_INITIALISED" => "Use the cluster as it is.",
    }
    FailedPrecondition {
        /// The cluster is not initialised.
        ClusterNotInitialised = "CLUSTER_NOT_INITIALISED" => "Run `carillon cluster init`.",
        /// The control group cannot be changed in this way, or not at this moment.
        MembershipRefused = "MEMBERSHIP_REFUSED" => "See the message.",
        /// A machine cannot join or renew its certificate, because of its role, address, clock or release, or because it
        /// was removed.
        JoinRefused = "JOIN_REFUSED" => "See the message.",
        /// The called node cannot sign certificates.
        NoIssuer = "NO_ISSUER" => "Call another control node, or issue the certificate with `carillon certs`.",
        /// The cluster does not obtain a public certificate.
        NoDomains = "NO_DOMAINS" => "Set `acme.domains`: see docs/security/tls.md.",
        /// No other node could take over the work of the node to be drained.
        LastNode = "LAST_NODE" => "Start or undrain another node.",
        /// A deleted app with this name is still being removed.
        AppBeingRemoved = "APP_BEING_REMOVED" => "Retry later.",
        /// The app `default` cannot be deleted.
        AppProtected = "APP_PROTECTED" => "Delete its terminals instead.",
        /// The call would invalidate the token that it is made with.
        TokenInUse = "TOKEN_IN_USE" => "Call with another token.",
        /// The current signing key cannot be retired.
        KeyInUse = "KEY_IN_USE" => "Run `carillon key rotate` first.",
        /// The terminal to log out has a different alias than the request names.
        AliasChanged = "ALIAS_CHANGED" => "Do nothing, or omit `alias` to log out the current user.",
        /// The user has signed out of the terminal, or the terminal was revoked or deleted.
        NotSignedIn = "NOT_SIGNED_IN" => "Have the user sign in again.",
        /// The terminal has a sign-in or sign-out with a later `requested_at_ms`.
        SignInOutdated = "SIGN_IN_OUTDATED" => "Do nothing if the call was delayed; otherwise check your clocks.",
        /// Settings of this kind have changed since the revision in `carillon-if-unchanged-since`.
        SettingsChanged = "SETTINGS_CHANGED" => "Read the settings again, and retry with the new revision.",
        /// A control node runs a version that lacks this feature.
        UpgradeUnfinished = "UPGRADE_UNFINISHED" => "Finish the upgrade: see docs/operate/upgrade.md.",
        /// The leader cannot read the stored keys of a push service.
        WakeKeysUnreadable = "WAKE_KEYS_UNREADABLE" => "Correct `wake.key_file`, or set the service again.",
        /// The cluster encrypts the keys of push services, but the leader has no `wake.key_file`.
        WakeKeyFileMissing = "WAKE_KEY_FILE_MISSING" => "Set `wake.key_file` on every control node.",
        /// The cluster has no `backup.url`.
        BackupUrlMissing = "BACKUP_URL_MISSING" => "Set the URL with `carillon cluster settings`.",
        /// The leader cannot use the directory or bucket at `backup.url`.
        BackupStoreFailed = "BACKUP_STORE_FAILED" => "Correct what the message names, and retry.",
        /// A restore or recovery has paused outbound traffic.
        OutboundPaused = "OUTBOUND_PAUSED" => "Run `carillon cluster resume`: see docs/operate/backup-restore.md.",
        /// A cluster that was restored with `--rehearsal` makes no outbound connections, and never fences the old
        /// cluster.
        Rehearsal = "REHEARSAL" => "Restore without `--rehearsal`: see docs/operate/backup-restore.md.",
    }
    ResourceExhausted {
        /// The request or its log entry has more bytes than `max`.
        RequestTooLarge = "REQUEST_TOO_LARGE" => "Split the call.",
        /// The `quota` is used up: an app's `terminals`, `stored_bytes`, `retained`, `audiences` or `revocations`, or
        /// the cluster's `bridges`, `event_filters`, `keys` or `revocations`.
        /// A user has the quota `waiting_pushes`.
        QuotaExceeded = "QUOTA_EXCEEDED" => "Make room, or raise the quota.",
        /// A subscriber of the topic has `max` pushes waiting, and the app's `when_full` is `WHEN_FULL_WAIT`.
        BacklogFull = "BACKLOG_FULL" => "Retry later; `carillon doctor` names the subscriber.",
        /// Login steps, ACL rules and revocation lists have together reached their size limit.
        LoginsFull = "LOGINS_FULL" => "Remove some: see docs/reference/limits.md.",
        /// The app pushes faster than its rate limit allows.
        RateExceeded = "RATE_EXCEEDED" => "Retry after `waitMs`, or raise the quota.",
        /// Too many calls are waiting for the log, the app has used up its memory for requests, or another backup is
        /// being taken.
        TooManyCalls = "TOO_MANY_CALLS" => "Retry more slowly.",
        /// The node already serves its maximum number of live traces.
        TooManyTraces = "TOO_MANY_TRACES" => "End another trace.",
        /// The leader's disk is nearly full, or the disks of most voters are.
        DiskFull = "DISK_FULL" => "Free disk space.",
    }
    Unavailable {
        /// No leader accepted the call, or the leader is slow to apply its log.
        NoLeader = "NO_LEADER" => "Retry.",
        /// The leader changed during a stream.
        LeaderChanged = "LEADER_CHANGED" => "Reopen the stream, with the last cursor for receipts and events.",
        /// A new leader does not know yet which terminals are online.
        PresenceUnknown = "PRESENCE_UNKNOWN" => "Retry.",
        /// The node is shutting down, or does not know the cluster's state yet: it is empty, catching up, being repaired, or an edge before its first link.
        NodeNotReady = "NODE_NOT_READY" => "Retry at another node.",
    }
    Unknown {
        /// The leader was lost, or did not apply the entry in time. The call may have taken effect.
        OutcomeUnknown = "OUTCOME_UNKNOWN" => "Retry; for a push, use the same idempotency key.",
    }
    Cancelled {
        /// The request was cut short or sent too slowly, or a backup was read too slowly.
        RequestIncomplete = "REQUEST_INCOMPLETE" => "Retry.",
    }
    Unimplemented {
        /// The path exists, but only for other HTTP methods.
        MethodNotAllowed = "METHOD_NOT_ALLOWED" => "Use a method from the `Allow` header.",
    }
    Internal {
        /// Carillon failed, or the request is not valid protobuf.
        Internal = "INTERNAL" => "Read the message and the leader's log.",
    }
}

impl Reason {
    /// Returns a status with this reason. The message says what is wrong, and what to do.
    pub fn status(self, message: impl Into<String>) -> Status {
        self.status_with([], message)
    }

    /// Like [`Self::status`], with metadata for programs, such as the field or the limit.
    pub fn status_with<const N: usize>(
        self,
        facts: [(&str, String); N],
        message: impl Into<String>,
    ) -> Status {
        let facts: HashMap<_, _> = facts.into_iter().map(|(name, fact)| (name.to_owned(), fact)).collect();
        with_details(self.code(), self.name(), facts, self.wait(), clipped(message.into()))
    }

    /// Returns the delay before a retry, or `None` if a retry would be refused again.
    fn wait(self) -> Option<Duration> {
        match (self, self.code()) {
            (Self::RequestTooLarge, _) => None,
            (Self::TooManyCalls | Self::RateExceeded, _) | (_, Code::Unavailable) => {
                Some(Duration::from_secs(1))
            }
            (Self::TooManyTraces, _) => Some(Duration::from_secs(10)),
            // Somebody has to make room.
            (_, Code::ResourceExhausted) => Some(Duration::from_secs(60)),
            _ => None,
        }
    }
}

/// Builds a status from the parts that a batch's result has of it. A newer node may have given an unknown reason.
pub(crate) fn rebuild(
    code: Code,
    reason: &str,
    metadata: HashMap<String, String>,
    message: String,
) -> Status {
    let wait = Reason::ALL.iter().find(|known| known.name() == reason).and_then(|known| known.wait());
    with_details(code, reason, metadata, wait, message)
}

/// `wait` is the delay before a retry, unless the metadata has one.
fn with_details(
    code: Code,
    reason: &str,
    metadata: HashMap<String, String>,
    wait: Option<Duration>,
    message: String,
) -> Status {
    let told = metadata.get(WAIT_MS).and_then(|ms| ms.parse().ok()).map(Duration::from_millis);
    let mut details = ErrorDetails::with_error_info(reason, DOMAIN, metadata);
    if let Some(wait) = told.or(wait) {
        details.set_retry_info(Some(wait));
    }
    Status::with_error_details(code, message, details)
}

/// Returns the same status with another message.
pub fn reworded(status: &Status, message: String) -> Status {
    // Made anew: the details repeat the message, and some libraries show that one.
    Status::with_error_details(status.code(), clipped(message), status.get_error_details())
}

/// Returns the reason and metadata of a status. Both are empty if the gRPC library made the status.
pub fn info(status: &Status) -> ErrorInfo {
    let none = || ErrorInfo { reason: String::new(), domain: String::new(), metadata: HashMap::new() };
    status.get_details_error_info().unwrap_or_else(none)
}

/// What its `google.rpc.RetryInfo` says.
pub(crate) fn wait(status: &Status) -> Option<Duration> {
    status.get_details_retry_info()?.retry_delay
}

/// What is wrong comes first in a message, and what to do last; between them may be what the caller sent.
fn clipped(message: String) -> String {
    if message.len() <= MESSAGE_LEN_MAX {
        return message;
    }
    let half = MESSAGE_LEN_MAX / 2;
    let first = message.floor_char_boundary(half);
    let last = message.ceil_char_boundary(message.len() - half);
    format!("{} … {}", &message[..first], &message[last..])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_name_is_of_one_reason_and_as_the_standard_wants_it() {
        let names: BTreeSet<_> = Reason::ALL.iter().map(|reason| reason.name()).collect();
        assert_eq!(names.len(), Reason::ALL.len());
        for name in names {
            let is_allowed = |c: char| c.is_ascii_uppercase() || c == '_';
            assert!(name.len() <= 63 && name.chars().all(is_allowed), "{name}");
        }
    }

    #[test]
    fn rewording_a_status_keeps_reason_and_metadata() {
        let status = Reason::QuotaExceeded.status_with([("max", "7".to_owned())], "too many");
        let reworded = reworded(&status, "3 are done; then: too many".to_owned());
        assert_eq!((reworded.code(), reworded.message()), (status.code(), "3 are done; then: too many"));
        let ErrorInfo { reason, domain, metadata } = info(&reworded);
        assert_eq!((reason.as_str(), domain.as_str()), ("QUOTA_EXCEEDED", "carillon"));
        assert_eq!(metadata["max"], "7");
    }

    /// Otherwise a client would see a broken stream instead of what is wrong.
    #[test]
    fn what_a_caller_sent_does_not_make_a_refusal_too_large_to_be_sent() {
        let status = Reason::FieldInvalid.status(format!("name: {}: choose another", "é".repeat(100_000)));
        assert!(status.message().starts_with("name: é") && status.message().ends_with("é: choose another"));
        let headers = status.into_http::<()>().into_parts().0.headers;
        let len = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum::<usize>();
        assert!(len < 8_192, "{len}");
    }

    #[test]
    fn what_may_pass_says_when_to_try_again() {
        assert_eq!(wait(&crate::status::too_fast(250)), Some(Duration::from_millis(250)));
        for reason in Reason::ALL {
            let may_pass = matches!(reason.code(), Code::ResourceExhausted | Code::Unavailable);
            let expected = may_pass && *reason != Reason::RequestTooLarge;
            assert_eq!(wait(&reworded(&reason.status(""), String::new())).is_some(), expected, "{reason:?}");
        }
    }
}
