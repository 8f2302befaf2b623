//! Reads the `policy` option of each method in `carillon.proto`: which node serves a call, who may call, and whether a
//! client may retry.
//!
//! The option is the only place that states these facts. The forwarding layer looks a call's [`Method`] up, checks the
//! caller's rights before it reads the request, and attaches the `Method` to the request. The handler then checks the
//! rights again from that attachment. A method whose policy is missing or incomplete gets [`Need::Nobody`].

use std::{collections::HashMap, sync::LazyLock};

pub use cluster_grpc::admin::method_policy::{Kind, Retry};
use cluster_grpc::admin::{self, MethodPolicy, method_policy};
use cluster_proto::credential::Scope;
use prost_reflect::{DescriptorPool, MethodDescriptor};

const OPTION: &str = "carillon.v1.policy";

/// The size limit of a request to a method with [`Need::Open`].
pub(crate) const OPEN_LEN_MAX: usize = 32 * 1024;

/// The method with which one node asks another about a token.
pub(crate) const CHECK_TOKEN: &str = "/carillon.v1.Access/CheckToken";
/// The method that describes the caller, and names the cluster's level.
pub(crate) const CALLER: &str = "/carillon.v1.Access/Caller";
/// The method that bootstraps a cluster.
pub(crate) const INIT: &str = "/carillon.v1.Cluster/Init";
/// The method with which a new machine redeems a join token.
pub(crate) const JOIN: &str = "/carillon.v1.Joins/Join";
/// The method with which `carillon doctor` examines a node.
pub(crate) const REPORT: &str = "/carillon.v1.ThisNode/Report";

static API: LazyLock<Option<DescriptorPool>> =
    LazyLock::new(|| DescriptorPool::decode(admin::DESCRIPTORS).ok());

static BY_PATH: LazyLock<HashMap<String, Method>> = LazyLock::new(|| {
    let services = own_api().into_iter().flat_map(DescriptorPool::services);
    let descriptors = services.flat_map(|service| service.methods().collect::<Vec<_>>());
    descriptors.map(Method::of).map(|method| (method.path.clone(), method)).collect()
});

/// A method of the API, with its declared policy.
#[derive(Debug)]
pub struct Method {
    /// The gRPC path, such as `/carillon.v1.Pushes/Push`.
    pub path: String,
    /// Which node serves a call. Never `Unspecified`.
    pub kind: Kind,
    /// Whether a client may retry a call whose response was lost. Never `Unspecified`.
    pub retry: Retry,
    /// The rights that a caller needs.
    pub need: Need,
    /// The method's protobuf descriptor.
    pub descriptor: MethodDescriptor,
}

/// The rights that a method demands. A handler may demand more, depending on the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// This scope. The handler checks that the token may act in the request's app.
    Scope(Scope),
    /// This scope, in a token that is not limited to one app.
    AllApps(Scope),
    /// Like `AllApps`, or else the certificate of a control node.
    AllAppsOrControlNode(Scope),
    /// One of the scopes that allow a trace. The request determines which.
    Trace,
    /// This client certificate, whatever token comes with it.
    Certificate(Certificate),
    /// No token or certificate. The handler checks any proof that the request contains.
    Open,
    /// The method has no valid policy, so every call is refused.
    Nobody,
}

/// A kind of client certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Certificate {
    /// An operator's certificate.
    Operator,
    /// An operator's certificate, to bootstrap a cluster. Only the error message differs from `Operator`.
    BootstrapOperator,
    /// The certificate of any node.
    Node,
    /// The certificate of a control node.
    ControlNode,
}

/// Returns the method at a gRPC path, such as `/carillon.v1.Pushes/Push`.
///
/// Returns `None` for unknown paths, and for the health and reflection services.
pub fn find(path: &str) -> Option<&'static Method> {
    BY_PATH.get(path)
}

/// Returns all methods, in no particular order.
pub fn all() -> impl Iterator<Item = &'static Method> {
    BY_PATH.values()
}

/// Returns the descriptors of this program's API.
pub(crate) fn own_api() -> Option<&'static DescriptorPool> {
    API.as_ref()
}

/// Whether back-ends call the method at high rates. Such calls leave no audit record, so their origin is not forwarded.
pub(crate) fn is_frequent(path: &str) -> bool {
    ["/carillon.v1.Pushes/Push", "/carillon.v1.Terminals/Register", "/carillon.v1.Terminals/IssueCredentials"]
        .iter()
        .any(|prefix| path.starts_with(prefix))
}

impl Method {
    fn of(descriptor: MethodDescriptor) -> Self {
        let path = format!("/{}/{}", descriptor.parent_service().full_name(), descriptor.name());
        let policy = policy(&descriptor).unwrap_or_default();
        match need(&policy) {
            Some(need) => Self { path, kind: policy.kind(), retry: policy.retry(), need, descriptor },
            None => Self { path, kind: Kind::Local, retry: Retry::Unsafe, need: Need::Nobody, descriptor },
        }
    }
}

fn policy(method: &MethodDescriptor) -> Option<MethodPolicy> {
    let option = method.parent_pool().get_extension_by_name(OPTION)?;
    method.options().get_extension(&option).as_message()?.transcode_to().ok()
}

/// Returns `None` if the policy is incomplete or contradicts itself.
fn need(policy: &MethodPolicy) -> Option<Need> {
    if policy.kind() == Kind::Unspecified || policy.retry() == Retry::Unspecified {
        return None;
    }
    let certificate = match policy.certificate() {
        method_policy::Certificate::Unspecified => None,
        method_policy::Certificate::Operator => Some(Certificate::Operator),
        method_policy::Certificate::BootstrapOperator => Some(Certificate::BootstrapOperator),
        method_policy::Certificate::AnyNode => Some(Certificate::Node),
        method_policy::Certificate::ControlNode => Some(Certificate::ControlNode),
    };
    let has_modifier = policy.all_apps || policy.or_control_node;
    if policy.open {
        let has_scope = policy.scope != i32::from(method_policy::Scope::Unspecified);
        let is_alone = !has_scope && !has_modifier && certificate.is_none();
        return (is_alone && policy.kind() == Kind::Local).then_some(Need::Open);
    }
    let scope = match policy.scope() {
        method_policy::Scope::Unspecified => {
            return certificate.filter(|_| !has_modifier).map(Need::Certificate);
        }
        _ if certificate.is_some() => return None,
        method_policy::Scope::Trace => return (!has_modifier).then_some(Need::Trace),
        method_policy::Scope::Read => Scope::Read,
        method_policy::Scope::Send => Scope::Send,
        method_policy::Scope::Push => Scope::Push,
        method_policy::Scope::Terminals => Scope::Terminals,
        method_policy::Scope::Admin => Scope::Admin,
        method_policy::Scope::Backup => Scope::Backup,
    };
    match (policy.all_apps, policy.or_control_node) {
        (false, false) => Some(Need::Scope(scope)),
        (true, false) => Some(Need::AllApps(scope)),
        (true, true) => Some(Need::AllAppsOrControlNode(scope)),
        (false, true) => None,
    }
}

/// Returns `Pushes/Push` as it would be without its `policy` option.
#[cfg(test)]
pub(crate) fn without_policy() -> &'static Method {
    use prost::Message as _;

    // `prost_types` drops the options that it does not know.
    let set = prost_types::FileDescriptorSet::decode(admin::DESCRIPTORS).expect("descriptors");
    let pool = DescriptorPool::from_file_descriptor_set(set).expect("pool");
    let pushes = pool.get_service_by_name("carillon.v1.Pushes").expect("service");
    let push = pushes.methods().next().expect("method");
    Box::leak(Box::new(Method::of(push)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_declares_a_valid_policy() {
        assert!(all().count() > 100);
        for method in all() {
            let path = &method.path;
            assert_ne!(method.need, Need::Nobody, "{path}: the option `policy` is missing or incomplete");
            // Other requests are buffered whole, so that they can be sent again.
            assert_eq!(method.descriptor.is_client_streaming(), method.kind == Kind::Stream, "{path}");
            let writes = matches!(method.kind, Kind::Write | Kind::Stream);
            assert!(!writes || method.retry != Retry::Safe, "{path} writes");
            assert!(method.kind != Kind::Read || method.retry != Retry::Unsafe, "{path} is retried");
        }
    }

    /// A forwarded call would arrive with the forwarding node's certificate.
    #[test]
    fn methods_that_accept_a_node_certificate_are_never_forwarded() {
        for method in all() {
            if let Need::Certificate(Certificate::Node | Certificate::ControlNode)
            | Need::AllAppsOrControlNode(_) = method.need
            {
                assert_eq!(method.kind, Kind::Local, "{}", method.path);
            }
        }
    }

    #[test]
    fn only_the_methods_for_joining_and_renewing_are_open() {
        let mut open: Vec<_> =
            all().filter(|it| it.need == Need::Open).map(|it| it.descriptor.name()).collect();
        open.sort_unstable();
        assert_eq!(open, ["GetAuthority", "Join", "RenewCertificate"]);
    }

    #[test]
    fn a_method_without_the_option_is_for_nobody_and_is_not_forwarded() {
        let method = without_policy();
        assert_eq!((method.need, method.kind), (Need::Nobody, Kind::Local));
    }

    #[test]
    fn an_incomplete_or_contradictory_policy_is_not_valid() {
        let valid = policy(&find("/carillon.v1.Pushes/Push").expect("method").descriptor).expect("policy");
        assert_eq!(need(&valid), Some(Need::Scope(Scope::Send)));
        for invalid in [
            MethodPolicy { kind: 0, ..valid },
            MethodPolicy { retry: 0, ..valid },
            MethodPolicy { scope: 0, ..valid },
            MethodPolicy { scope: 99, ..valid },
            MethodPolicy { certificate: method_policy::Certificate::AnyNode.into(), ..valid },
            MethodPolicy { or_control_node: true, ..valid },
            MethodPolicy { open: true, scope: 0, ..valid },
            MethodPolicy { open: true, kind: Kind::Local.into(), ..valid },
        ] {
            assert_eq!(need(&invalid), None, "{invalid:?}");
        }
    }
}
