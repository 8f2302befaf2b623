//! Checks that the frames of the link and of Raft keep their released layouts, so that every later version can read
//! them.

use std::path::PathBuf;

use cluster_proto::{
    AppReceipt, DropReason, Message, Outcome, PushKind, Qos, TerminalNo, TerminalSet, access::Revocation,
    link, login, owner, raft_rpc, wake,
};
use recorded::layout::{self, Layouts};

/// Returns the path of the released layouts and the current layouts, for each protocol.
fn protocols() -> [(PathBuf, String); 2] {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    [(folder.join("link.txt"), link()), (folder.join("raft.txt"), raft())]
}

fn link() -> String {
    Layouts::new()
        .with_value(&TerminalSet::one(TerminalNo(1)))
        .with_value(&(0..99).map(TerminalNo).collect::<TerminalSet>())
        .with::<Qos>()
        .with::<PushKind>()
        .with::<DropReason>()
        .with_value(&cluster_proto::Assignment::first_of(1))
        .with::<Outcome>()
        .with::<AppReceipt>()
        .with::<Revocation>()
        .with::<cluster_proto::bridge::Protocol>()
        .with::<cluster_proto::bridge::Loss>()
        .with::<link::Lane>()
        .with::<link::ListenerKind>()
        .with::<login::TopicAction>()
        .with::<login::LoginApp>()
        .with::<login::JwtKeys>()
        .with::<login::LoginMethod>()
        .with::<owner::IdSharing>()
        .with::<owner::Claimant>()
        .with::<owner::Subject>()
        .with::<owner::Registration>()
        .with::<login::WillRight>()
        .with::<login::LoginAsk>()
        .with::<login::LoginAnswer>()
        .with::<link::FilterUse>()
        .with::<link::UnbindReason>()
        .with::<link::RefuseReason>()
        .with::<link::WillFate>()
        .with::<link::CopyPlace>()
        .with::<link::OutboundStage>()
        .with::<link::Step>()
        .with::<link::PushName>()
        .with::<link::PublishOutcome>()
        .with::<Result<link::PublishOutcome, link::RefuseReason>>()
        .with::<std::net::SocketAddr>()
        .with::<cluster_proto::event::Witnessed>()
        .with::<link::PublishBody>()
        .with::<wake::Service>()
        .with::<wake::NativeApp>()
        .with::<wake::Target>()
        .with::<link::InboxCaller>()
        .with::<link::InboxCall>()
        .with::<link::InboxRefusal>()
        .with::<link::InboxReply>()
        .with::<link::Lookup>()
        .with::<link::LookupReply>()
        .with::<link::SessionRequestBody>()
        .with::<link::SessionReplyBody>()
        // The top-level frames of each stream.
        .with::<link::StreamHeader>()
        .with::<link::EdgeControl>()
        .with::<link::LeaderControl>()
        .with::<link::SessionRequest>()
        .with::<link::SessionReply>()
        .with::<link::Deliver>()
        .with::<link::Receipts>()
        .with::<link::Committed>()
        .with::<link::Publish>()
        .with::<link::Published>()
        .with::<link::Fetch>()
        .with::<link::Payload>()
        .with::<link::Transient>()
        .with::<Message>()
        .text()
}

fn raft() -> String {
    Layouts::new()
        .with::<raft_rpc::RaftCall>()
        .with::<raft_rpc::RaftStream>()
        .with::<raft_rpc::RaftResult>()
        .with::<raft_rpc::RaftRequest>()
        .with::<raft_rpc::RaftAnswer>()
        .with::<raft_rpc::LogTrust>()
        .with::<raft_rpc::LogTrustRequest>()
        .with::<raft_rpc::ReportRequest>()
        .with::<raft_rpc::Report>()
        .with::<Qos>()
        .with::<PushKind>()
        .with::<wake::Form>()
        .with::<wake::Service>()
        .with::<wake::NativeApp>()
        .with::<wake::Target>()
        .with::<wake::Unwakeable>()
        .with::<wake::Verdict>()
        .with::<wake::WakeRequest>()
        .with::<wake::WakeReply>()
        .text()
}

#[test]
fn frames_are_laid_out_as_they_were_released() {
    for (path, now) in protocols() {
        layout::assert_kept(&path, &now);
    }
}

#[test]
#[ignore = "writes files: scripts/released.sh"]
fn keep_what_this_release_writes() {
    for (path, now) in protocols() {
        layout::keep(&path, &now);
    }
}
