//! Sends the devices of checked files, in calls of a bounded size.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use cluster_grpc::admin;
use serde::Serialize;
use tokio::sync::mpsc;

use super::{DeviceArgs, merger::Merger};
use crate::cli::{
    Failure,
    client::{Client, rpc},
    input::devices::{Content, Row},
};

const CALL_DEVICES_MAX: usize = 1_000;
/// Half of what a node takes in a request.
const CALL_LEN_MAX: usize = 2 * 1024 * 1024;

#[derive(Debug, Default, Serialize)]
pub(super) struct Imported {
    pub(super) added: u64,
    pub(super) changed: u64,
    pub(super) unchanged: u64,
    pub(super) have_library: u64,
    pub(super) duplicates: u64,
    pub(super) deleted: u64,
    pub(super) removed_addresses: u64,
    pub(super) address_taken: u64,
}

/// The file and line of a call's first device, and its devices.
type Call = ((usize, usize), Vec<admin::Device>);

/// Calls `on_sent` with the number of reachable devices in each call.
pub(super) async fn all(
    files: &[PathBuf],
    args: &DeviceArgs,
    merger: Merger,
    client: &mut Client,
    on_sent: impl Fn(usize),
) -> Result<Imported, Failure> {
    let mut send = async |((file, line), devices): Call| {
        let restore_deleted = args.restore_deleted;
        let request = admin::ImportDevicesRequest { app: client.app.clone(), devices, restore_deleted };
        let counts = client.call(request, rpc!(wakes.import_devices)).await;
        counts.map_err(|failure| stopped(&files[file], line, failure))
    };
    let (mut imported, mut to_repeat) = (Imported::default(), BTreeSet::new());
    let mut calls = read_calls(files, args, merger.clone())?;
    while let Some(call) = calls.recv().await {
        let call = call.map_err(Failure::Refused)?;
        let (start, len) = (call.0, call.1.iter().filter(|device| !device.unreachable).count());
        let counts = send(call).await?;
        to_repeat.extend((counts.address_taken > 0).then_some(start));
        imported.add(counts);
        on_sent(len);
    }
    // A later row may have freed an address that was taken.
    if !to_repeat.is_empty() {
        let mut calls = read_calls(files, args, merger)?;
        while let Some(call) = calls.recv().await {
            let call = call.map_err(Failure::Refused)?;
            if to_repeat.contains(&call.0) {
                imported.add_repeated(send(call).await?);
            }
        }
    }
    Ok(imported)
}

/// Reads on a thread of its own, so that the next call is ready when one returns.
fn read_calls(
    paths: &[PathBuf],
    args: &DeviceArgs,
    mut merger: Merger,
) -> Result<mpsc::Receiver<Result<Call, String>>, Failure> {
    let files = paths.iter().map(|path| Ok((path.clone(), args.reopen(path)?)));
    let files = files.collect::<Result<Vec<_>, Failure>>()?;
    let (calls, receiver) = mpsc::channel(1);
    // Health: the caller gets the outcome.
    tokio::task::spawn_blocking(move || {
        let (mut call, mut len) = (Call::default(), 0);
        let rows = files.into_iter().enumerate().flat_map(|(file, (path, rows))| {
            rows.enumerate()
                .map(move |(at, row)| (file, at, row.map_err(|why| format!("{}: {why}", path.display()))))
        });
        for (file, at, row) in rows {
            let (line, device) = match row {
                Ok(Row { line, content: Content::Device(device), .. }) => (line, *device),
                Ok(_) => continue,
                Err(why) => return calls.blocking_send(Err(why)).ok(),
            };
            let Some(device) = merger.merge((file as u8, at as u32), device) else { continue };
            if call.1.is_empty() {
                (call.0, len) = ((file, line), 0);
            }
            len += prost::Message::encoded_len(&device);
            call.1.push(device);
            if call.1.len() == CALL_DEVICES_MAX || len >= CALL_LEN_MAX {
                calls.blocking_send(Ok(std::mem::take(&mut call))).ok()?;
            }
        }
        if call.1.is_empty() { None } else { calls.blocking_send(Ok(call)).ok() }
    });
    Ok(receiver)
}

fn stopped(file: &Path, line: usize, failure: Failure) -> Failure {
    let file = file.display();
    failure.after(&format!(
        "the import stopped in the rows from line {line} of {file} on, and the same command continues there"
    ))
}

impl Imported {
    fn add(&mut self, counts: admin::ImportDevicesResponse) {
        self.added += counts.added;
        self.changed += counts.changed;
        self.unchanged += counts.unchanged;
        self.have_library += counts.have_library;
        self.duplicates += counts.duplicates;
        self.deleted += counts.deleted;
        self.removed_addresses += counts.removed_addresses;
    }

    /// Only a device that gets its address back changes when its call is repeated.
    fn add_repeated(&mut self, counts: admin::ImportDevicesResponse) {
        let returned = counts.changed.min(self.unchanged);
        self.changed += returned;
        self.unchanged -= returned;
        self.address_taken += counts.address_taken;
    }
}
