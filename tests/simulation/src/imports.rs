//! The import of a device that has no Carillon library.

use cluster_proto::{
    AppId,
    command::NewTerminal,
    profile::ProfileChange,
    wake::{Address, Device, DeviceImport, NativeApp, Target},
};
use raft_store::CommandBody;

use crate::message::{self, CHANNEL};

/// Returns the command of an operation. Each has another address.
pub(crate) fn command(terminal: usize, operation: usize) -> CommandBody {
    let token = format!("imported-{operation}");
    let target = match operation % 3 {
        0 => Target::Webhook(format!("{CHANNEL}:{token}")),
        1 => Target::Apns(token),
        _ => Target::FcmToken(token),
    };
    let device = Device {
        terminal: NewTerminal { id: message::id(terminal), tags: None, alias: None },
        profile: ProfileChange::default(),
        address: Some(Address { target, key: None }.of_native(Some(NativeApp::Platform))),
        is_opted_out: false,
        declined_categories: Vec::new(),
        is_unreachable: false,
        user_tag_keys: Vec::new(),
        record: None,
    };
    CommandBody::ImportDevices(Box::new(DeviceImport {
        app: AppId::DEFAULT,
        signed_by: None,
        restores_deleted: false,
        devices: vec![device],
    }))
}
