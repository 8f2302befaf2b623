//! `carillon terminal export`: writes an app's terminals with their addresses to a file that `carillon import` reads.

use std::{io::Write as _, path::PathBuf};

use clap::Args;
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde_json::json;

use crate::{
    cli::{
        Failure,
        client::{self, Client, level, rpc},
        input::{devices::DeviceRecord, files::named},
        output::{
            Out,
            progress::{Progress, Unit},
        },
    },
    private_file::PrivateFile,
};

/// A stream that breaks this often without a page in between ends the command.
const BREAKS_MAX: u32 = 3;

#[derive(Debug, Args)]
pub(in crate::cli) struct ExportArgs {
    /// The file to write, with one JSON object on each line; only its owner can read it
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

pub(super) async fn run(
    ExportArgs { out: path }: ExportArgs,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    if path.as_os_str() == "-" {
        return Err(Failure::Usage(
            "--out needs a file, because the export has the keys of all devices".to_owned(),
        ));
    }
    level::require(Feature::DeviceImport, &[("terminal export", true)], client).await?;
    let mut file = PrivateFile::create(&path)?;
    let progress = Progress::start("exporting");
    let mut request = admin::ExportDevicesRequest { app: client.app.clone(), after: String::new() };
    let (mut count, mut breaks) = (0, 0);
    'calls: loop {
        let mut stream = client.call(request.clone(), rpc!(wakes.export_devices)).await?;
        loop {
            let devices = match stream.message().await {
                Ok(Some(page)) => page.devices,
                Ok(None) => break 'calls,
                Err(status) if client::is_broken(status.code()) && breaks < BREAKS_MAX => break,
                Err(status) => return Err(client::refused(&status)),
            };
            (count, breaks) = (count + devices.len() as u64, 0);
            for device in devices {
                request.after.clone_from(&device.id);
                writeln!(file, "{}", json!(DeviceRecord::from(device)))
                    .map_err(|error| named(&path, &error))?;
            }
            progress.count(count, None, Unit::Items("terminals"));
        }
        breaks += 1;
        client.broken();
    }
    file.finish()?;
    drop(progress);
    out.result(&json!({ "terminals": count, "file": path }), || {
        format!("{count} terminals are in {}", path.display())
    })
}
