//! Converts internal errors to gRPC statuses, each with its [`Reason`]. No other module does this conversion. Callers
//! find the codes and reasons in `docs/reference/errors.md`.

use cluster_proto::{
    Level, PushId, TerminalId,
    bridge::BRIDGES_MAX,
    event::CHOICES_LEN_MAX,
    join::{JoinRefusal, TOKENS_MAX},
    limits::{PROPOSAL_LEN_MAX, SAVED_AUDIENCES_MAX},
};
use net::tokens::{AuthError, IssueError};
use raft_store::{MembershipError, NoResult, ProposeError};
use tables::{Applied, Refusal};
use tonic::{Code, Status};

use crate::reason::{self, Reason};

const UNKNOWN: &str = "the outcome is unknown: ";
/// Advice that goes with every unknown outcome.
const REPEAT: &str = "retry the call, and for a push use the same idempotency key";
/// Ends the message of a call that had no effect.
const NOT_DONE: &str = "; nothing was done, try again";
const SLOW: &str = "the leader is running, but is slow to commit or apply its log (see `carillon doctor`)";

/// The outcome is unknown: the call may or may not have taken effect.
pub fn unknown(why: &str) -> Status {
    Reason::OutcomeUnknown.status(format!("{UNKNOWN}{why}; {REPEAT}"))
}

/// No leader took the call: nothing was done, and another try may succeed.
pub fn unavailable(why: &str) -> Status {
    not_done(Reason::NoLeader, why)
}

/// The leader has a quorum, but could not confirm in time that its tables are current.
pub(crate) fn slow_read() -> Status {
    unavailable(SLOW)
}

/// Returns the cause that a status of this module names, without its advice.
pub(crate) fn cause(status: &Status) -> &str {
    let message = status.message();
    let unknown = || message.strip_prefix(UNKNOWN)?.strip_suffix(REPEAT)?.strip_suffix("; ");
    message.strip_suffix(NOT_DONE).or_else(unknown).unwrap_or(message)
}

/// The leader that answers a stream is none any more; what its caller does then.
pub(crate) fn leader_changed(what_to_do: &str) -> Status {
    // Much of the stream may be done.
    Reason::LeaderChanged.status(format!("the leader changed: {what_to_do}"))
}

/// The call depends on who is connected.
pub(crate) fn presence_unknown() -> Status {
    not_done(Reason::PresenceUnknown, "the leader does not know yet who is online")
}

/// This node answers no more.
pub(crate) fn going_down() -> Status {
    not_done(Reason::NodeNotReady, "this node is shutting down")
}

fn not_done(reason: Reason, why: &str) -> Status {
    reason.status(format!("{why}{NOT_DONE}"))
}

/// The method declares no valid policy in `carillon.proto`, so nobody may call it.
pub(crate) fn no_policy() -> Status {
    Reason::Internal
        .status("this method declares no valid access policy, so every call is refused; report this as a bug")
}

/// This node has no signing keys. It cannot know whether a cluster exists, so the caller should try another node.
pub(crate) fn waiting_for_cluster() -> Status {
    Reason::NodeNotReady.status(
        "this node is waiting to be added to a cluster, or for a new cluster to be bootstrapped: call another node, or \
         try again later",
    )
}

/// This node belongs to a cluster, but its tables may be out of date.
pub(crate) fn catching_up() -> Status {
    not_done(Reason::NodeNotReady, "this node is catching up with the cluster's state")
}

/// There is no signing key, because bootstrapping has not finished.
pub(crate) fn not_initialised() -> Status {
    Reason::ClusterNotInitialised.status("the cluster is not initialised: run `carillon cluster init` once")
}

/// A push that is not there, or belongs to another app.
pub(crate) fn no_push(push: PushId) -> Status {
    Reason::PushNotFound.status(format!(
        "there is no push {push} in this app (settled pushes are removed after push.retention or push.publish_retention)"
    ))
}

/// A terminal that is not registered.
pub(crate) fn no_terminal(id: &TerminalId) -> Status {
    Reason::TerminalNotFound
        .status(format!("terminal {id} is not registered: register it with `carillon terminal register`"))
}

/// An app that is not there.
pub fn no_app(name: &str) -> Status {
    Reason::AppNotFound.status(format!("there is no app {name:?}: `carillon app list` lists the apps"))
}

/// A proposal that failed.
pub(crate) fn propose(error: ProposeError) -> Status {
    match error {
        ProposeError::NotLeader { .. } => unavailable("this node is not the leader"),
        ProposeError::Unknown(NoResult::LeaderLost) => {
            unknown("the leader was lost while the call was in flight")
        }
        ProposeError::Unknown(NoResult::Slow) => unknown(SLOW),
        ProposeError::Full => {
            Reason::TooManyCalls.status("too many calls are waiting for the log: try again at a lower rate")
        }
        ProposeError::TooLarge => too_large(PROPOSAL_LEN_MAX),
        ProposeError::DiskFull => disk_full(),
        ProposeError::OldClusterRuns => unavailable(&error.to_string()),
        ProposeError::Level(needed) => upgrade_unfinished(needed, ""),
        ProposeError::Stopped => going_down(),
    }
}

/// Some control node is of a version that does not know what is asked.
pub(crate) fn upgrade_unfinished(needed: Level, waits_for: &str) -> Status {
    let waits_for = match waits_for {
        "" => "`carillon cluster status` lists the nodes that the upgrade waits for",
        waits_for => waits_for,
    };
    Reason::UpgradeUnfinished.status(format!(
        "the upgrade of the cluster is not finished: this feature needs release {} or a later one on every \
         control node; {waits_for}",
        needed.version()
    ))
}

/// An older node that leads would drop a part of the request.
pub(crate) fn field_too_new(field: &str) -> Status {
    Reason::UpgradeUnfinished.status(format!(
        "the upgrade of the cluster is not finished: some control node does not support {field} yet, and nothing was done; \
         `carillon cluster status` lists the nodes that the upgrade waits for"
    ))
}

/// The node that was asked, the leader as a rule, does not know the method.
pub(crate) fn older_node(api: &str) -> Status {
    Reason::UpgradeUnfinished.status(format!(
        "the upgrade of the cluster is not finished: the node at {api} runs a release that does not support \
         this call; upgrade that node, or transfer leadership to a newer one (carillon cluster transfer-leader)"
    ))
}

/// Refused before the log blocks.
pub(crate) fn disk_full() -> Status {
    Reason::DiskFull.status(
        "the leader's disk is nearly full (storage.disk_reserve), or the disks of most voters are: free space \
         there, or lower push.retention or push.publish_retention",
    )
}

/// An app that pushes faster than it may.
pub(crate) fn too_fast(wait_ms: u64) -> Status {
    Reason::RateExceeded.status_with(
        [(reason::WAIT_MS, wait_ms.to_string())],
        format!(
            "the app pushes faster than its rate limit allows; nothing was done, try again in {wait_ms} ms, or \
             raise its quota \
             (carillon app update --pushes-per-s)"
        ),
    )
}

/// A request that is larger than any may be.
pub(crate) fn too_large(limit: usize) -> Status {
    Reason::RequestTooLarge.status_with(
        [("max", limit.to_string())],
        format!("the request is larger than {limit} bytes; split the call"),
    )
}

/// A call of many parts that ended in the middle; the parts before are done. So it must not be taken for one of which
/// nothing is.
pub(crate) fn after(done: &str, status: &Status) -> Status {
    match status.code() {
        Code::Unavailable => unknown(&format!("{done}; then: {}", cause(status))),
        _ => reason::reworded(status, format!("{done}; then: {}", status.message())),
    }
}

/// What was asked is done, but how it stands could not be read any more.
pub(crate) fn done_but(status: Status) -> Status {
    match status.code() {
        Code::Unavailable => unknown(&format!(
            "the change was committed, but the new state could not be read: {}",
            cause(&status)
        )),
        _ => status,
    }
}

/// A refusal by the state machine.
pub(crate) fn refusal(refusal: &Refusal) -> Status {
    let reason = match refusal {
        Refusal::UnknownApp => Reason::AppNotFound,
        Refusal::UnknownTerminals(_) | Refusal::TerminalAccessEnded => Reason::TerminalNotFound,
        Refusal::UnknownPush(_) => Reason::PushNotFound,
        Refusal::NoRelease(_) => Reason::ReleaseNotFound,
        Refusal::NoWebhook => Reason::WebhookNotFound,
        Refusal::UnknownLogin(_) => Reason::LoginNotFound,
        Refusal::UnknownLabel(_) => Reason::PushNotFound,
        Refusal::UsersNotIndexed | Refusal::AddressesNotIndexed => Reason::UpgradeUnfinished,
        Refusal::UnknownAudience(_) => Reason::AudienceNotFound,
        Refusal::AudiencesFull => return over_quota("audiences", SAVED_AUDIENCES_MAX as u64, refusal),
        Refusal::AudienceTooLarge(_)
        | Refusal::TooManyValues(_)
        | Refusal::CampaignTooLarge(_)
        | Refusal::CampaignNarrowsNames
        | Refusal::UsersWithPace
        | Refusal::CampaignInWaves => {
            return Reason::AudienceInvalid
                .status_with([("field", "audience".to_owned())], refusal.to_string());
        }
        Refusal::AliasChanged => Reason::AliasChanged,
        Refusal::SettingsChanged => Reason::SettingsChanged,
        Refusal::NotSignedIn => Reason::NotSignedIn,
        Refusal::SignInOutdated => Reason::SignInOutdated,
        Refusal::TooManyWaiting(max) => return over_quota("waiting_pushes", *max, refusal),
        Refusal::OtherOwner | Refusal::TooManyTags => Reason::FieldInvalid,
        Refusal::TooManyMergedTags(_) | Refusal::TooManyUserTags(_) => {
            return over_quota("tags", cluster_proto::limits::TAGS_MAX as u64, refusal);
        }
        Refusal::TooManyQuietHours => {
            return over_quota(
                "quiet_hours",
                cluster_proto::profile::IRREGULAR_QUIET_HOURS_MAX as u64,
                refusal,
            );
        }
        Refusal::TooManyCategories => {
            return over_quota("categories", cluster_proto::limits::CATEGORIES_MAX as u64, refusal);
        }
        Refusal::UnknownBridge(_) => Reason::BridgeNotFound,
        Refusal::BridgeExists(_) | Refusal::BridgesOverlap(_) => Reason::BridgeExists,
        Refusal::BridgesFull => return over_quota("bridges", BRIDGES_MAX as u64, refusal),
        Refusal::ChoicesFull => return over_quota("event_filters", CHOICES_LEN_MAX as u64, refusal),
        Refusal::LoginsFull => Reason::LoginsFull,
        Refusal::KeyReused => Reason::IdempotencyKeyReused,
        Refusal::TerminalQuota(max) => return over_quota("terminals", *max, refusal),
        Refusal::StoredQuota(max) => return over_quota("stored_bytes", *max, refusal),
        Refusal::BacklogFull(max) => {
            return Reason::BacklogFull.status_with([("max", max.to_string())], refusal.to_string());
        }
        Refusal::RevocationsFull(max) => return over_quota("revocations", *max, refusal),
        Refusal::AppBeingRemoved => Reason::AppBeingRemoved,
        Refusal::DefaultApp => Reason::AppProtected,
        Refusal::Join(refusal) => return join(*refusal),
        Refusal::LastNode(_) => Reason::LastNode,
        // Terminals are answered so, never calls.
        Refusal::TooManySubscriptions | Refusal::RetainedQuota | Refusal::Stale => Reason::Internal,
    };
    reason.status(refusal.to_string())
}

/// A join token that cannot be created or used.
pub(crate) fn join(refusal: JoinRefusal) -> Status {
    let reason = match refusal {
        JoinRefusal::Unknown | JoinRefusal::Revoked => Reason::JoinTokenInvalid,
        JoinRefusal::Expired => Reason::JoinTokenExpired,
        JoinRefusal::UsedUp => Reason::JoinTokenUsedUp,
        JoinRefusal::EdgesOnly
        | JoinRefusal::OtherRole(_)
        | JoinRefusal::Removed(_)
        | JoinRefusal::TooManyWaiting(_) => Reason::JoinRefused,
        JoinRefusal::TooManyTokens => {
            return over_quota("join_tokens", TOKENS_MAX as u64, &Refusal::Join(refusal));
        }
    };
    reason.status(refusal.to_string())
}

fn over_quota(quota: &str, max: u64, refusal: &Refusal) -> Status {
    let facts = [("quota", quota.to_owned()), ("max", max.to_string())];
    Reason::QuotaExceeded.status_with(facts, refusal.to_string())
}

/// Converts a result that the command should not have on success: a refusal, or else a bug.
pub(crate) fn unexpected(applied: &Applied) -> Status {
    match applied {
        Applied::Refused(reason) => refusal(reason),
        other => {
            tracing::error!(?other, "unexpected result for command");
            Reason::Internal.status("the command had an unexpected result; see the leader's log")
        }
    }
}

/// A membership change that failed.
pub(crate) fn membership(error: MembershipError) -> Status {
    match error {
        MembershipError::NotLeader { .. } => unavailable("this node is not the leader"),
        MembershipError::Unknown => Reason::OutcomeUnknown.status(
            "the outcome is unknown: the leader was lost during the change; check with `carillon cluster status`",
        ),
        // Released versions time out with this reason, so callers already retry it.
        MembershipError::ElectedAgain(_) => Reason::OutcomeUnknown.status(error.to_string()),
        MembershipError::UnknownNode(id) => Reason::NodeNotFound
            .status(format!("node {id} is not a member: `carillon cluster status` lists the members")),
        other => Reason::MembershipRefused.status(other.to_string()),
    }
}

/// A token that does not verify.
pub(crate) fn auth(error: &AuthError) -> Status {
    let reason = match error {
        AuthError::Expired(_) => Reason::TokenExpired,
        AuthError::Malformed | AuthError::UnknownKey(_) | AuthError::Signature | AuthError::Audience => {
            Reason::TokenInvalid
        }
    };
    reason.status(format!("{error}: issue an API token with `carillon token`"))
}

/// A token that could not be made.
pub(crate) fn issue(error: &IssueError) -> Status {
    tracing::error!(%error, "failed to sign a token");
    Reason::Internal.status("the token could not be signed with the signing key; see the leader's log")
}

/// All codes: their names in `google.rpc.Code`, and the HTTP status of each.
pub const CODES: [(Code, &str, u16); 17] = [
    (Code::Ok, "OK", 200),
    (Code::Cancelled, "CANCELLED", 499),
    (Code::Unknown, "UNKNOWN", 500),
    (Code::InvalidArgument, "INVALID_ARGUMENT", 400),
    (Code::DeadlineExceeded, "DEADLINE_EXCEEDED", 504),
    (Code::NotFound, "NOT_FOUND", 404),
    (Code::AlreadyExists, "ALREADY_EXISTS", 409),
    (Code::PermissionDenied, "PERMISSION_DENIED", 403),
    (Code::ResourceExhausted, "RESOURCE_EXHAUSTED", 429),
    (Code::FailedPrecondition, "FAILED_PRECONDITION", 400),
    (Code::Aborted, "ABORTED", 409),
    (Code::OutOfRange, "OUT_OF_RANGE", 400),
    (Code::Unimplemented, "UNIMPLEMENTED", 501),
    (Code::Internal, "INTERNAL", 500),
    (Code::Unavailable, "UNAVAILABLE", 503),
    (Code::DataLoss, "DATA_LOSS", 500),
    (Code::Unauthenticated, "UNAUTHENTICATED", 401),
];

pub(crate) fn row(code: Code) -> (Code, &'static str, u16) {
    CODES.into_iter().find(|(known, ..)| *known == code).unwrap_or((Code::Unknown, "UNKNOWN", 500))
}

/// As the documentation and other tools write it.
pub fn code_name(code: Code) -> &'static str {
    row(code).1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certainly_not_done_and_maybe_done_are_different_codes() {
        assert_eq!(propose(ProposeError::NotLeader { leader: None }).code(), Code::Unavailable);
        assert_eq!(propose(ProposeError::Stopped).code(), Code::Unavailable);
        assert_eq!(propose(ProposeError::LEADER_LOST).code(), Code::Unknown);
        assert!(propose(ProposeError::LEADER_LOST).message().contains("same idempotency key"));
    }

    #[test]
    fn a_slow_commit_has_the_code_and_reason_of_a_lost_leader_but_is_called_slow() {
        let slow = propose(ProposeError::Unknown(NoResult::Slow));
        assert_eq!(cause(&slow), SLOW);
        for status in [slow, after("2 terminals are changed", &slow_read()), done_but(slow_read())] {
            assert_eq!((status.code(), &*reason::info(&status).reason), (Code::Unknown, "OUTCOME_UNKNOWN"));
            let message = status.message();
            assert!(
                message.contains("slow") && !message.contains("lost") && !message.contains(NOT_DONE),
                "{message}"
            );
        }
    }

    #[test]
    fn what_is_done_of_a_call_is_told_beside_why_it_ended() {
        let full = after("2 terminals are changed", &propose(ProposeError::Full));
        assert!(!full.message().contains("nothing was done"), "{}", full.message());
        let refused = refusal(&Refusal::TerminalQuota(5));
        let after = after("2 terminals are changed", &refused);
        assert_eq!(
            (after.code(), reason::info(&after).reason),
            (refused.code(), "QUOTA_EXCEEDED".to_owned())
        );
        assert_eq!(reason::info(&after).metadata, reason::info(&refused).metadata);
        assert!(after.message().starts_with("2 terminals are changed; then: the app may have 5 "));
        assert_eq!(reason::info(&done_but(refused)).reason, "QUOTA_EXCEEDED");
        assert_eq!(reason::info(&done_but(unavailable("gone"))).reason, "OUTCOME_UNKNOWN");
    }

    #[test]
    fn codes_are_named_as_in_the_documentation() {
        assert_eq!(code_name(Code::AlreadyExists), "ALREADY_EXISTS");
        assert_eq!(code_name(Code::Unknown), "UNKNOWN");
    }
}
