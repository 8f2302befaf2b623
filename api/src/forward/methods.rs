//! Which methods may be made again when their answer is lost.

/// What one node asks another about a token.
pub(super) const CHECK_TOKEN: &str = "/carillon.v1.Access/CheckToken";

/// What a method needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Whatever is asked, this node answers: health, reflection.
    Local,
    /// The leader's view if there is a leader, else this node's.
    View,
    /// Any control node answers, leader or not; an edge passes it on. May be made again.
    Near,
    /// Changes nothing: may be made again.
    Read,
    /// May have been done when its answer is lost.
    Write,
    /// As that; and the request is a stream, which is passed on as it comes, once.
    Stream,
}

/// The methods by path, and what they need.
const METHODS: &[(&str, Kind)] = &[
    ("/carillon.v1.Pushes/Push", Kind::Write),
    ("/carillon.v1.Pushes/PushBatch", Kind::Write),
    ("/carillon.v1.Pushes/PushStream", Kind::Stream),
    ("/carillon.v1.Pushes/DryRun", Kind::Read),
    ("/carillon.v1.Pushes/Cancel", Kind::Write),
    ("/carillon.v1.Pushes/Hold", Kind::Write),
    ("/carillon.v1.Pushes/Resume", Kind::Write),
    ("/carillon.v1.Pushes/Status", Kind::Read),
    ("/carillon.v1.Pushes/Watch", Kind::Read),
    ("/carillon.v1.Pushes/ListTargets", Kind::Read),
    ("/carillon.v1.Pushes/ListTargetsPage", Kind::Read),
    ("/carillon.v1.Pushes/Explain", Kind::Read),
    ("/carillon.v1.Pushes/Receipts", Kind::Read),
    ("/carillon.v1.Pushes/ReceiptsPage", Kind::Read),
    ("/carillon.v1.Archive/List", Kind::Read),
    ("/carillon.v1.Archive/ListPage", Kind::Read),
    ("/carillon.v1.Archive/Content", Kind::Read),
    ("/carillon.v1.Archive/Breakdown", Kind::Read),
    ("/carillon.v1.Archive/Timeline", Kind::Read),
    ("/carillon.v1.Archive/Campaign", Kind::Read),
    ("/carillon.v1.Archive/CancelCampaign", Kind::Write),
    ("/carillon.v1.Archive/Tags", Kind::Read),
    ("/carillon.v1.Terminals/Register", Kind::Write),
    ("/carillon.v1.Terminals/RegisterStream", Kind::Stream),
    ("/carillon.v1.Terminals/Update", Kind::Write),
    ("/carillon.v1.Terminals/Delete", Kind::Write),
    ("/carillon.v1.Terminals/Get", Kind::Read),
    ("/carillon.v1.Terminals/List", Kind::Read),
    ("/carillon.v1.Terminals/ListPage", Kind::Read),
    ("/carillon.v1.Terminals/Subscriptions", Kind::Read),
    ("/carillon.v1.Terminals/Kick", Kind::Write),
    ("/carillon.v1.Terminals/IssueCredentials", Kind::Write),
    ("/carillon.v1.Terminals/IssueCredentialsPage", Kind::Write),
    ("/carillon.v1.Terminals/LogOut", Kind::Write),
    ("/carillon.v1.Terminals/Revoke", Kind::Write),
    ("/carillon.v1.Terminals/Readmit", Kind::Write),
    ("/carillon.v1.Terminals/SetOwner", Kind::Write),
    ("/carillon.v1.Audiences/Save", Kind::Write),
    ("/carillon.v1.Audiences/Remove", Kind::Write),
    ("/carillon.v1.Audiences/List", Kind::Read),
    ("/carillon.v1.Audiences/OptOut", Kind::Write),
    ("/carillon.v1.Audiences/OptIn", Kind::Write),
    ("/carillon.v1.Audiences/ListOptOuts", Kind::Read),
    ("/carillon.v1.Logins/Add", Kind::Write),
    ("/carillon.v1.Logins/List", Kind::Read),
    ("/carillon.v1.Logins/Remove", Kind::Write),
    ("/carillon.v1.Logins/Test", Kind::Read),
    ("/carillon.v1.Logins/SetRevocationList", Kind::Write),
    ("/carillon.v1.Logins/SetUsers", Kind::Write),
    ("/carillon.v1.Logins/RemoveUsers", Kind::Write),
    ("/carillon.v1.Logins/ListUsers", Kind::Read),
    ("/carillon.v1.Logins/SetRules", Kind::Write),
    ("/carillon.v1.Logins/GetRules", Kind::Read),
    ("/carillon.v1.Bridges/Add", Kind::Write),
    ("/carillon.v1.Bridges/List", Kind::Read),
    ("/carillon.v1.Bridges/Remove", Kind::Write),
    ("/carillon.v1.Events/Choose", Kind::Write),
    ("/carillon.v1.Events/GetChoice", Kind::Read),
    ("/carillon.v1.Events/Follow", Kind::Read),
    ("/carillon.v1.Events/FollowPage", Kind::Read),
    ("/carillon.v1.Events/SetWebhook", Kind::Write),
    ("/carillon.v1.Events/GetWebhook", Kind::Read),
    ("/carillon.v1.Events/RemoveWebhook", Kind::Write),
    ("/carillon.v1.Apps/Create", Kind::Write),
    ("/carillon.v1.Apps/Get", Kind::Read),
    ("/carillon.v1.Apps/Update", Kind::Write),
    ("/carillon.v1.Apps/Delete", Kind::Write),
    ("/carillon.v1.Apps/List", Kind::Read),
    ("/carillon.v1.Apps/Import", Kind::Write),
    // A token that nobody received harms nobody: as good as a read.
    ("/carillon.v1.Apps/IssueToken", Kind::Read),
    ("/carillon.v1.Apps/SetWebhook", Kind::Write),
    ("/carillon.v1.Apps/GetWebhook", Kind::Read),
    ("/carillon.v1.Apps/RemoveWebhook", Kind::Write),
    ("/carillon.v1.Access/Caller", Kind::Near),
    ("/carillon.v1.Access/ListTokens", Kind::Read),
    ("/carillon.v1.Access/RevokeToken", Kind::Write),
    ("/carillon.v1.Access/ListKeys", Kind::Read),
    ("/carillon.v1.Access/RotateKey", Kind::Write),
    ("/carillon.v1.Access/RetireKey", Kind::Write),
    (CHECK_TOKEN, Kind::Local),
    ("/carillon.v1.Access/Audit", Kind::Read),
    ("/carillon.v1.Diagnosis/Examine", Kind::Near),
    ("/carillon.v1.Diagnosis/History", Kind::Near),
    ("/carillon.v1.Diagnosis/GetLogLevel", Kind::Near),
    ("/carillon.v1.Diagnosis/SetLogLevel", Kind::Near),
    ("/carillon.v1.Diagnosis/Trace", Kind::Near),
    ("/carillon.v1.Diagnosis/TracePage", Kind::Near),
    // Never passed on: they would come with this node's certificate, which is all that they ask for.
    ("/carillon.v1.ThisNode/Report", Kind::Local),
    ("/carillon.v1.ThisNode/Edges", Kind::Local),
    ("/carillon.v1.ThisNode/Log", Kind::Local),
    ("/carillon.v1.ThisNode/Record", Kind::Local),
    ("/carillon.v1.ThisNode/Counted", Kind::Local),
    ("/carillon.v1.ThisNode/Follow", Kind::Local),
    // Repeatable until it has answered.
    ("/carillon.v1.Cluster/Init", Kind::Read),
    ("/carillon.v1.Cluster/Status", Kind::View),
    ("/carillon.v1.Cluster/AddNode", Kind::Write),
    ("/carillon.v1.Cluster/Promote", Kind::Write),
    ("/carillon.v1.Cluster/RemoveNode", Kind::Write),
    ("/carillon.v1.Cluster/TransferLeader", Kind::Write),
    ("/carillon.v1.Cluster/Drain", Kind::Write),
    ("/carillon.v1.Cluster/Undrain", Kind::Write),
    ("/carillon.v1.Cluster/Rebalance", Kind::Write),
    ("/carillon.v1.Cluster/AbortRebalance", Kind::Write),
    ("/carillon.v1.Cluster/GetDrains", Kind::Read),
    ("/carillon.v1.Cluster/AcceptLoss", Kind::Local),
    ("/carillon.v1.Cluster/Backup", Kind::Read),
    ("/carillon.v1.Cluster/GetSettings", Kind::Read),
    ("/carillon.v1.Cluster/UpdateSettings", Kind::Write),
    ("/carillon.v1.Cluster/Resume", Kind::Write),
    ("", Kind::Local),
];

/// Any other path is refused by the services here.
pub(super) fn method(path: &str) -> (&'static str, Kind) {
    METHODS.iter().copied().find(|(known, _)| *known == path).unwrap_or(("", Kind::Local))
}

/// What back-ends call at high rates. It leaves no audit record, so nobody asks where it comes from.
pub(super) fn is_frequent(path: &str) -> bool {
    ["/carillon.v1.Pushes/Push", "/carillon.v1.Terminals/Register", "/carillon.v1.Terminals/IssueCredentials"]
        .iter()
        .any(|beginning| path.starts_with(beginning))
}

#[cfg(test)]
mod tests {
    use cluster_proto::admin::DESCRIPTORS;
    use prost::Message as _;

    use super::*;

    #[test]
    fn every_method_of_the_api_is_routed() {
        let set = prost_types::FileDescriptorSet::decode(DESCRIPTORS).expect("descriptors");
        let file = set.file.iter().find(|file| file.package() == "carillon.v1").expect("file");
        for service in &file.service {
            for rpc in &service.method {
                let path = format!("/carillon.v1.{}/{}", service.name(), rpc.name());
                let (known, kind) = method(&path);
                assert_eq!(known, path, "is not routed");
                // Other requests are kept whole, to be sent again.
                assert_eq!(rpc.client_streaming(), kind == Kind::Stream, "{path}");
            }
        }
    }
}
