//! Imports the devices of another push service. Each file is read twice: once to check it, and once while sending.

mod merger;
mod send;
mod survey;

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use clap::Args;
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde::Serialize;

use self::{
    send::Imported,
    survey::{Found, Survey},
};
use crate::cli::{
    Failure,
    client::{Client, level, rpc},
    input::{
        devices::{Devices, Options, Sdk, UNREACHABLE},
        files::named,
    },
    output::{
        Out,
        progress::{Progress, Unit},
        table,
    },
};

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
    /// Store the tags with these keys on the device and not on its user, separated by commas; or all
    #[arg(long, value_name = "KEYS", value_delimiter = ',')]
    device_tags: Vec<String>,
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

impl DeviceArgs {
    pub(super) fn is_given(&self) -> bool {
        self.sdk.is_some()
            || !self.ignore_columns.is_empty()
            || !self.device_tags.is_empty()
            || self.skip_faults
            || self.restore_deleted
    }

    /// Returns `None` if the file holds something else. A pipe is not opened, because that would consume its start.
    pub(super) fn open(&self, path: &Path) -> Result<Option<Devices<'static>>, Failure> {
        if !path.is_file() {
            return Ok(None);
        }
        let options = Options {
            sdk: self.sdk,
            ignored: [&self.ignore_columns[..], &self.also_ignored].concat(),
            device_tags: self.device_tags.clone(),
        };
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
    level::require(Feature::DeviceImport, &[("an import of devices", true)], client).await?;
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
        let counter = progress.counter(Some(*devices), Unit::Items("devices"));
        let imported = send::all(files, args, merger, client, |len| counter.add(len)).await?;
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

fn refused(file: &Path, why: &str) -> Failure {
    Failure::Refused(format!("{}: {why}\nNothing is imported.", file.display()))
}

impl Report {
    fn text(&self) -> String {
        let Found { devices, addresses, with_user, opted_out, left_out, faults, first_faults } = &self.found;
        let mut counts =
            vec![(if self.dry_run { "would be imported" } else { "imported" }.to_owned(), *devices)];
        counts.extend(addresses.iter().map(|(service, count)| (format!("  at {service}"), *count)));
        let mut more = vec![("  with a user", *with_user), ("  opted out", *opted_out)];
        if let Some(imported) = &self.imported {
            let Imported {
                added,
                changed,
                unchanged,
                have_library,
                duplicates,
                deleted,
                removed_addresses,
                address_taken,
            } = *imported;
            more.extend([("  new", added), ("  changed", changed), ("  unchanged", unchanged)]);
            more.extend([
                ("  have a Carillon library by now", have_library),
                ("  had another terminal's address", duplicates),
                ("  have lost their address to another terminal", address_taken),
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
