//! Refuses requests that use fields which the cluster does not support yet, while an upgrade is unfinished.
//!
//! An older leader silently drops the fields that it does not know: a push with a new kind of pace would go out to
//! everyone at once. So the node that receives a request compares it with the released API of the cluster's level.

use std::sync::OnceLock;

use cluster_proto::level::{Level, RELEASED};
use net::level::ReportedLevel;
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor, MethodDescriptor};
use tables::Tables;
use tonic::Status;

use crate::{
    intake::wire::{self, PREFIX_LEN, Value},
    methods::{INIT, own_api},
    status,
};

/// Looks at requests as long as the cluster is behind this node.
#[derive(Clone, Debug)]
pub(crate) enum VersionGuard {
    /// A control node reads the cluster's level.
    Read(Tables),
    /// An edge is told it.
    Reported(ReportedLevel),
}

impl VersionGuard {
    /// Returns the cluster's level, unless this is an edge that has not learnt it yet.
    pub(super) fn level(&self) -> Option<Level> {
        match self {
            Self::Read(tables) => Some(tables.level()),
            Self::Reported(told) => told.get(),
        }
    }

    /// Refuses a framed request that says something the cluster does not know. Its items are counted, so its depth is
    /// bounded.
    pub(crate) fn check(&self, path: &str, framed: &[u8]) -> Result<(), Status> {
        // Before it is bootstrapped, a cluster has the first level, whatever its nodes know.
        if path == INIT {
            return Ok(());
        }
        // An older leader may ignore `known_level`, because the caller then knows the cluster's level anyway.
        if path == "/carillon.v1.Cluster/Backup" {
            return Ok(());
        }
        let Some(known) = self.level().and_then(api_of) else { return Ok(()) };
        match framed.get(PREFIX_LEN..).and_then(|message| unknown(known, path, message)) {
            Some(field) => Err(status::field_too_new(&field)),
            None => Ok(()),
        }
    }
}

/// The API of a level that a later one has added to; `None` of the newest.
fn api_of(level: Level) -> Option<&'static DescriptorPool> {
    static POOLS: OnceLock<Vec<(u32, DescriptorPool)>> = OnceLock::new();
    if level >= Level::NEWEST {
        return None;
    }
    let read =
        |(level, descriptors): &(u32, &[u8])| Some((*level, DescriptorPool::decode(*descriptors).ok()?));
    let pools = POOLS.get_or_init(|| RELEASED.iter().filter_map(read).collect());
    pools.iter().find(|(of, _)| *of == level.number()).map(|(_, api)| api)
}

/// Whether a method came after the first version.
pub(crate) fn is_new(path: &str) -> bool {
    api_of(Level::V0_1).is_some_and(|first| method(first, path).is_none())
}

fn method(api: &DescriptorPool, path: &str) -> Option<MethodDescriptor> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    api.get_service_by_name(service)?.methods().find(|method| method.name() == name)
}

/// Where a message says something that this program knows and `known` does not. What neither knows, and what cannot be
/// read, is answered as ever.
fn unknown(known: &DescriptorPool, path: &str, message: &[u8]) -> Option<String> {
    unknown_in(&method(known, path)?.input(), message)
}

fn unknown_in(known: &MessageDescriptor, mut message: &[u8]) -> Option<String> {
    let own = own_api()?.get_message_by_name(known.full_name())?;
    std::iter::from_fn(|| wire::next_field(&mut message)).find_map(|(number, value)| {
        let Some(field) = known.get_field(number) else {
            return Some(format!("{} of {}", own.get_field(number)?.name(), known.name()));
        };
        match (field.kind(), value) {
            (Kind::Message(inner), Value::Delimited(bytes)) => unknown_in(&inner, bytes),
            (Kind::Enum(known), Value::Varint(number)) if known.get_value(number as i32).is_none() => {
                let newer = own_api()?.get_enum_by_name(known.full_name())?.get_value(number as i32)?;
                Some(format!("{} of {}", newer.name(), field.name()))
            }
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use cluster_grpc::admin::{self, PushRequest, Release, Stages};
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    const PUSH: &str = "/carillon.v1.Pushes/Push";

    /// This program's API without the key that collapses pushes, and without HALT.
    fn earlier() -> DescriptorPool {
        let mut set = FileDescriptorSet::decode(admin::DESCRIPTORS).expect("descriptors");
        for file in &mut set.file {
            for message in &mut file.message_type {
                message.field.retain(|field| field.name() != "collapse_key");
            }
            for of_enum in &mut file.enum_type {
                of_enum.value.retain(|value| value.name() != "HALT");
            }
        }
        DescriptorPool::from_file_descriptor_set(set).expect("pool")
    }

    fn staged(on_low: i32) -> PushRequest {
        let stages = Stages { on_low, ..Default::default() };
        let release = Release { pace: Some(admin::release::Pace::Stages(stages)), ..Default::default() };
        PushRequest { release: Some(release), ..Default::default() }
    }

    #[test]
    fn what_came_later_is_named_wherever_it_stands() {
        let look = |push: &PushRequest| unknown(&earlier(), PUSH, &push.encode_to_vec());
        assert_eq!(look(&PushRequest { topic: "news".to_owned(), ..staged(0) }), None);
        let collapsing = PushRequest { collapse_key: "k".to_owned(), ..Default::default() };
        assert_eq!(look(&collapsing).as_deref(), Some("collapse_key of PushRequest"));
        assert_eq!(look(&staged(1)).as_deref(), Some("HALT of on_low"));
    }

    #[test]
    fn what_no_version_knows_is_answered_as_ever() {
        assert_eq!(unknown(&earlier(), PUSH, &staged(77).encode_to_vec()), None);
        // Field 1000, a varint; then bytes that are no message; then a method that does not exist.
        assert_eq!(unknown(&earlier(), PUSH, &[0xc0, 0x3e, 1]), None);
        assert_eq!(unknown(&earlier(), PUSH, &[0xff]), None);
        assert_eq!(unknown(&earlier(), "/carillon.v1.Pushes/Nothing", &[]), None);
    }

    /// As it is kept of a version: what matters to who reads a request.
    fn bare() -> Vec<u8> {
        let mut set = FileDescriptorSet::decode(admin::DESCRIPTORS).expect("descriptors");
        set.file.retain(|file| file.package() == "carillon.v1");
        for file in &mut set.file {
            file.dependency.clear();
            file.extension.clear();
            (file.options, file.source_code_info) = (None, None);
            file.service
                .iter_mut()
                .flat_map(|service| &mut service.method)
                .for_each(|method| method.options = None);
        }
        set.encode_to_vec()
    }

    #[test]
    fn the_api_of_every_earlier_level_is_kept() {
        let missing: Vec<_> = Level::all().skip(1).filter(|level| api_of(*level).is_none()).collect();
        assert_eq!(missing, [], "`make released` writes them");
    }

    #[test]
    fn the_api_grows_with_a_level_that_is_not_released() {
        let newest = RELEASED.iter().find(|(level, _)| *level == Level::NEWEST.number());
        if let Some((level, kept)) = newest {
            assert!(*kept == bare(), "level {level} is released: what is new in the API begins the next one");
        }
    }

    #[test]
    #[ignore = "writes a file: scripts/released.sh"]
    fn keep_what_this_release_writes() {
        let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cluster-proto/released");
        std::fs::write(folder.join(format!("api-{}.binpb", Level::NEWEST)), bare()).expect("write");
    }

    #[test]
    fn methods_of_the_first_version_are_not_new() {
        assert!(!is_new(PUSH));
        assert!(is_new("/carillon.v1.Cluster/GetSettings"));
    }
}
