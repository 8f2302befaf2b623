//! Checks that the layouts of all logged, stored and transmitted types, including openraft's, are unchanged since their
//! release.

use std::net::SocketAddr;

use cluster_proto::{
    AppReceipt, Audience, DropReason, Outcome, PushKind, Qos, TerminalNo, TerminalSet,
    access::{AccessChange, Revocation},
    audience::OptOut,
    audit::Shelf,
    bridge::{Loss, Protocol},
    campaign::Who,
    command::{
        AcceptOption, AudienceChange, BridgeChange, EventChange, ImportChange, OnLow, Pace, TerminalChange,
        legacy::FleetChange,
    },
    compare::Relation,
    credential::Scope,
    event::{What, Witnessed},
    link::{CopyPlace, Lane, ListenerKind, OutboundStage, PushName, RefuseReason, Step, WillFate},
    login::{JwtKeys, LoginApp, LoginChange, LoginMethod, TopicAction},
    owner::{Claimant, IdSharing, Owner, Registration, Subject},
    raft_rpc::LogTrust,
    receipts::At,
    restoration::{Fencing, Pause, RestorationChange},
    rows::{AudienceRow, ReleasePhase, Removal, Sender, Slice, WillState, Withdrawn},
    settings::UnknownIds,
    wake,
};
use openraft::{
    EntryPayload,
    raft::{AppendEntriesRequest, TransferLeaderError, TransferLeaderRequest, VoteResponse},
};
use recorded::layout::{self, Layouts};

use super::folder;
use crate::{
    CommandBatch, CommandBody,
    catch_up::CatchUp,
    log_trust::ProbeResponse,
    proposal::Proposal,
    snapshot::stream,
    type_config::{Entry, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig, Vote},
    wire::{AppendEntriesResponse, VoteRequest},
};

/// The current layouts, each with the name of the file that records them.
pub(super) fn texts() -> [(&'static str, String); 3] {
    [("commands.txt", commands()), ("tables.txt", tables()), ("raft.txt", raft())]
}

/// The types that are both logged and stored.
fn common() -> Layouts {
    Layouts::new()
        .with_value(&TerminalSet::one(TerminalNo(1)))
        .with_value(&(0..99).map(TerminalNo).collect::<TerminalSet>())
        .with::<AppReceipt>()
        .with::<Relation>()
        .with::<Who>()
        .with::<UnknownIds>()
        .with::<Protocol>()
        .with::<Loss>()
        .with::<SocketAddr>()
        .with::<wake::Service>()
        .with::<wake::AddressKind>()
        .with::<Audience>()
        .with::<ListenerKind>()
        .with::<TopicAction>()
        .with::<LoginApp>()
        .with::<JwtKeys>()
        .with::<LoginMethod>()
        .with::<wake::NativeApp>()
        .with::<wake::Target>()
        .with::<wake::Form>()
        .with::<wake::Unwakeable>()
        .with::<wake::Mark>()
        .with::<cluster_proto::command::IfPast>()
        .with::<cluster_proto::enough::Enough>()
        .with::<cluster_proto::fallback::Proof>()
        .with::<cluster_proto::fallback::Unless>()
}

/// The types in log entries.
fn commands() -> String {
    common()
        .with::<Qos>()
        .with::<PushKind>()
        .with::<DropReason>()
        .with::<RefuseReason>()
        .with_value(&cluster_proto::Assignment::first_of(1))
        .with::<Outcome>()
        .with::<Lane>()
        .with::<WillFate>()
        .with::<CopyPlace>()
        .with::<Step>()
        .with::<PushName>()
        .with::<OnLow>()
        .with::<Pace>()
        .with::<At>()
        .with::<Shelf>()
        .with::<Scope>()
        .with::<Revocation>()
        .with::<cluster_proto::join::JoinChange>()
        .with::<AccessChange>()
        .with::<OptOut>()
        .with::<IdSharing>()
        .with::<Claimant>()
        .with::<Subject>()
        .with::<Owner>()
        .with::<Registration>()
        .with::<cluster_proto::login::WillRight>()
        .with::<LoginChange>()
        .with::<FleetChange>()
        .with::<AcceptOption>()
        .with::<cluster_proto::sign_in::SignInChange>()
        .with::<TerminalChange>()
        .with::<AudienceChange>()
        .with::<BridgeChange>()
        .with::<ImportChange>()
        .with::<Witnessed>()
        .with::<EventChange>()
        .with::<Pause>()
        .with::<cluster_proto::acme::AcmeChange>()
        .with::<RestorationChange>()
        .with::<cluster_proto::monitoring::MonitoringChange>()
        .with::<wake::Registrant>()
        .with::<wake::AttemptResult>()
        .with::<wake::WakeChange>()
        .with::<cluster_proto::fallback::FallbackChange>()
        .with::<cluster_proto::user::UserChange>()
        .with::<CommandBody>()
        .with::<CommandBatch>()
        .text()
}

/// Every value of the tables; their keys are in the digests of the kept logs.
fn tables() -> String {
    let enums = common()
        .with::<Scope>()
        .with::<Revocation>()
        .with::<Shelf>()
        .with::<PushKind>()
        .with::<CopyPlace>()
        .with::<OutboundStage>()
        .with::<OnLow>()
        .with::<Pace>()
        .with::<At>()
        .with::<What>()
        .with::<Pause>()
        .with::<Fencing>()
        .with::<IdSharing>()
        .with::<Owner>()
        .with::<Removal>()
        .with::<cluster_proto::rows::QueueId>()
        .with::<cluster_proto::rows::Cause>()
        .with::<cluster_proto::rows::Work>()
        .with::<cluster_proto::erasure::SweepPlace>()
        .with::<WillState>()
        .with::<Withdrawn>()
        .with::<ReleasePhase>()
        .with::<Sender>()
        .with::<cluster_proto::provenance::WrittenAudience<'static>>()
        .with::<Slice>()
        .with::<AudienceRow>();
    tables::with_stored(enums).text()
}

/// The types stored beside the log entries, in snapshots, and in RPCs between members.
fn raft() -> String {
    Layouts::new()
        .with_value(&Vote::new(1, 1))
        .with::<Vote>()
        .with::<LogTrust>()
        .with::<LogId>()
        .with::<ProbeResponse>()
        .with::<CatchUp>()
        .with::<EntryPayload<Proposal, Membership>>()
        .with::<Entry>()
        .with::<StoredMembership>()
        .with::<SnapshotMeta>()
        .with::<stream::Header>()
        .with::<stream::Answer>()
        .with::<AppendEntriesRequest<TypeConfig>>()
        .with::<AppendEntriesResponse>()
        .with::<VoteRequest>()
        .with::<VoteResponse<TypeConfig>>()
        .with::<TransferLeaderRequest<TypeConfig>>()
        .with::<TransferLeaderError<TypeConfig>>()
        .text()
}

#[test]
fn everything_is_laid_out_as_it_was_released() {
    for (name, now) in texts() {
        layout::assert_kept(&folder().join(name), &now);
    }
}
