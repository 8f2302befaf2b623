//! Imports the devices of another push service. Each file is read twice: once to check it, and once while sending.

mod merger;
mod survey;

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use clap::Args;
use cluster_grpc::admin;
use cluster_proto::Level;
use serde::Serialize;
use tokio::sync::mpsc;

use self::{
    merger::Merger,
    survey::{Found, Survey},
};
use crate::cli::{
    Failure,
    client::{Client, level, rpc},
    input::{
        devices::{Content, Devices, Options, Row, Sdk, UNREACHABLE},
        files::named,
    },
    output::{
        Out,
        progress::{Progress, Unit},
        table,
    },
};

const CALL_DEVICES_MAX: usize = 1_000;
/// Half of what a node takes in a request.
const CALL_LEN_MAX: usize = 2 * 1024 * 1024;
const NUMERIC_IDS: &str = "Some ids are numbers. If another table has the same numbers for other devices, its rows \
                           would replace these: then pass --ignore-columns id.";

#[derive(Debug, Args)]
#[command(next_help_heading = "Devices")]
pub(super) struct DeviceArgs {
    /// What shows notifications in the installed apps [default: onesignal for OneSignal's export, otherwise platform]
    #[arg(long, value_name = "SDK")]
    sdk: Option<Sdk>,
    /// Do not read these columns, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    ignore_columns: Vec<String>,
    /// The names of `--ignore-column`, which is also for files of users.
    #[arg(skip)]
    pub(super) also_ignored: Vec<String>,
    /// Import despite faults: leave out a faulty language, zone or tag, and a row with any other fault
    #[arg(long)]
    skip_faults: bool,
    /// Also import the devices whose terminals were deleted after an earlier import
    #[arg(long)]
    restore_deleted: bool,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    dry_run: bool,
    #[serde(flatten)]
    found: Found,
    /// `None` in a dry run.
    imported: Option<Imported>,
    advice: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
struct Imported {
    added: u64,
    changed: u64,
    unchanged: u64,
    have_library: u64,
    duplicates: u64,
    deleted: u64,
    removed_addresses: u64,
}

/// The devices of one call, and the file and line of the first.
type Call = ((usize, usize), Vec<admin::Device>);

impl DeviceArgs {
    pub(super) fn is_given(&self) -> bool {
        self.sdk.is_some() || !self.ignore_columns.is_empty() || self.skip_faults || self.restore_deleted
    }

    /// Returns `None` if the file holds something else. A pipe is not opened, because that would consume its start.
    pub(super) fn open(&self, path: &Path) -> Result<Option<Devices<'static>>, Failure> {
        if !path.is_file() {
            return Ok(None);
        }
        let options =
            Options { sdk: self.sdk, ignored: [&self.ignore_columns[..], &self.also_ignored].concat() };
        Devices::open(File::open(path).map_err(|error| named(path, &error))?, &options)
            .map_err(|why| refused(path, &why))
    }

    fn reopen(&self, path: &Path) -> Result<Devices<'static>, Failure> {
        self.open(path)?.ok_or_else(|| {
            refused(path, "this is not a regular file with devices: import the files of a broker with a command of their own")
        })
    }
}

pub(super) async fn run(
    files: &[PathBuf],
    args: &DeviceArgs,
    dry_run: bool,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let progress = Progress::start("importing");
    progress.step("checking the files");
    let (mut advice, mut survey) = (Vec::new(), Survey::default());
    let counter = progress.counter(None, Unit::Items("rows"));
    for file in files {
        let rows = args.reopen(file)?;
        advice.extend(rows.notes());
        let surveyed = survey.add_file(file.display().to_string(), rows.inspect(|_| counter.add(1)));
        surveyed.map_err(|why| refused(file, &why))?;
    }
    advice.extend(survey.has_numeric_ids.then(|| NUMERIC_IDS.to_owned()));
    let (found, merger) =
        survey.finish().map_err(|why| Failure::Refused(format!("{why}\nNothing is imported.")))?;
    let mut report = Report { dry_run, found, imported: None, advice };
    let Found { faults, first_faults, devices, addresses, left_out, .. } = &report.found;
    if *faults > 0 && !args.skip_faults {
        return Err(Failure::Refused(format!(
            "{}\nFaults in all: {faults}. Nothing is imported. Correct them, or pass --skip-faults.",
            first_faults.join("\n")
        )));
    }
    if *devices == 0 && !left_out.contains_key(UNREACHABLE) {
        return Err(Failure::Refused("no row has a device that can be imported".to_owned()));
    }
    level::require(Level::V0_4, &[("an import of devices", true)], client).await?;
    // A token that may only import cannot list the services.
    if let Ok(settings) =
        client.call(admin::ListWakeServicesRequest { app: client.app.clone() }, rpc!(wakes.list)).await
    {
        let missing = addresses.keys().filter(|name| settings.services.iter().all(|it| it.service != **name));
        report.advice.extend(
            missing.map(|name| format!("The app has no {name} account yet: run `carillon wake set {name}`.")),
        );
    }
    if !dry_run {
        progress.step("sending");
        let (counter, mut imported) =
            (progress.counter(Some(*devices), Unit::Items("devices")), Imported::default());
        let opened = files.iter().map(|file| Ok((file.clone(), args.reopen(file)?)));
        let mut calls = read_calls(opened.collect::<Result<_, Failure>>()?, merger);
        while let Some(call) = calls.recv().await {
            let ((file, line), devices) = call.map_err(Failure::Refused)?;
            let len = devices.iter().filter(|device| !device.unreachable).count();
            let restore_deleted = args.restore_deleted;
            let request = admin::ImportDevicesRequest { app: client.app.clone(), devices, restore_deleted };
            let counts = client.call(request, rpc!(wakes.import_devices)).await;
            imported.add(counts.map_err(|failure| stopped(&files[file], line, failure))?);
            counter.add(len);
        }
        let Imported { added, changed, unchanged, have_library, deleted, .. } = imported;
        if added + changed + unchanged + have_library + deleted != *devices {
            return Err(Failure::Refused(
                "a file changed while it was being imported: run the command again".to_owned(),
            ));
        }
        report.imported = Some(imported);
    }
    drop(progress);
    out.result(&report, || report.text())
}

/// Reads on a thread of its own, so that the next call is ready when one returns.
fn read_calls(
    files: Vec<(PathBuf, Devices<'static>)>,
    mut merger: Merger,
) -> mpsc::Receiver<Result<Call, String>> {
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
    receiver
}

fn refused(file: &Path, why: &str) -> Failure {
    Failure::Refused(format!("{}: {why}\nNothing is imported.", file.display()))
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
}

impl Report {
    fn text(&self) -> String {
        let Found { devices, addresses, with_user, opted_out, left_out, faults, first_faults } = &self.found;
        let mut counts =
            vec![(if self.dry_run { "would be imported" } else { "imported" }.to_owned(), *devices)];
        counts.extend(addresses.iter().map(|(service, count)| (format!("  at {service}"), *count)));
        let mut more = vec![("  with a user", *with_user), ("  opted out", *opted_out)];
        if let Some(imported) = &self.imported {
            let Imported { added, changed, unchanged, have_library, duplicates, deleted, removed_addresses } =
                *imported;
            more.extend([("  new", added), ("  changed", changed), ("  unchanged", unchanged)]);
            more.extend([
                ("  have a Carillon library by now", have_library),
                ("  had another terminal's address", duplicates),
                ("  stay deleted without --restore-deleted", deleted),
                ("addresses removed from devices that are left out", removed_addresses),
            ]);
        }
        counts.extend(
            more.into_iter().filter(|(_, count)| *count > 0).map(|(name, count)| (name.to_owned(), count)),
        );
        counts.extend(left_out.iter().map(|(what, count)| (format!("left out: {what}"), *count)));
        let rows: Vec<_> = counts.into_iter().map(|(name, count)| vec![name, count.to_string()]).collect();
        let mut lines = vec![table(&["", "DEVICES"], &rows).trim_end().to_owned()];
        lines.extend(self.advice.iter().chain(first_faults).map(|sentence| format!("- {sentence}")));
        lines.extend((*faults > first_faults.len() as u64).then(|| format!("- Faults in all: {faults}.")));
        lines.join("\n")
    }
}
