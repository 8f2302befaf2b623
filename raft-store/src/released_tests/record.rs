//! Records this version's layouts and logs in `tests/released/`. Run before each release.

use std::collections::BTreeSet;

use recorded::layout;
use tables::world::{Entry, Generator};

use super::{
    bounds, folder,
    kept_log::{BOUNDS, KeptLog, RANDOM, open},
    layouts,
};

/// The environment variable `RELEASE` names the new folder. An existing folder is never changed.
#[test]
#[ignore = "writes files: scripts/released.sh"]
fn keep_what_this_release_writes() {
    let release = std::env::var("RELEASE").expect("RELEASE names what is released");
    for (name, now) in layouts::texts() {
        layout::keep(&folder().join(name), &now);
    }
    let random = random();
    assert_has_every_command(&random);
    let logs = [(RANDOM, random), (BOUNDS, bounds::log())];
    let logs = logs.map(|(name, log)| (name, postcard::to_vec(&KeptLog::record(&log)).expect("encode")));
    let folder = folder().join(&release);
    std::fs::create_dir(&folder).expect("a new folder: what a release wrote is kept as it is");
    for (name, log) in logs {
        std::fs::write(folder.join(name), log).expect("write");
    }
}

#[test]
fn the_log_that_the_next_release_keeps_has_every_command() {
    assert_has_every_command(&random());
}

/// Draws at least 450 entries. Some commands need a rare state, so it continues until the log has every command.
fn random() -> Vec<Entry> {
    let directory = tempfile::tempdir().expect("temp");
    let (tables, mut machine) = open(directory.path(), 1 << 20);
    let mut generator = Generator::new(8_449_918, tables);
    let mut log = Vec::new();
    for n in 0..2_000 {
        if n >= 450 && n % 50 == 0 && missing_commands(&log).is_empty() {
            break;
        }
        let entry = if n == 0 { generator.world() } else { generator.entry_of_every_kind() };
        machine.apply(vec![entry.clone()], None, &mut Vec::new()).expect("apply");
        log.push(entry);
    }
    log
}

fn assert_has_every_command(log: &[Entry]) {
    let missing = missing_commands(log);
    assert!(missing.is_empty(), "the generator in tables::world draws none of {missing:?}");
}

/// Returns the variants that the layout of `CommandBody` lists and the log lacks.
fn missing_commands(log: &[Entry]) -> Vec<String> {
    let commands = log.iter().filter_map(|(_, batch)| batch.as_ref()).flat_map(|batch| &batch.commands);
    let number = |body| postcard::to_vec(body).expect("encode")[0];
    let drawn: BTreeSet<_> = commands.map(|command| number(&command.body)).collect();
    let [(_, layouts), ..] = layouts::texts();
    let body =
        layouts.split("\n\n").find(|layout| layout.starts_with("enum CommandBody\n")).expect("commands");
    let missing = (0..).zip(body.lines().skip(1)).filter(|(n, _)| !drawn.contains(n));
    missing.map(|(_, variant)| variant.to_owned()).collect()
}
