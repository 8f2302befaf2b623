//! Registers the terminals of the benchmark, with four tags each, and measures the cost.

use anyhow::Result;
use bench_report::{Report, Value};
use cluster_proto::{
    Audience, TerminalId,
    command::{Command, CommandBody, NewTerminal},
};

use super::{
    clock::Cost,
    log::{APP, Log},
};

const PER_ENTRY: u32 = 20_000;

pub(super) fn id(no: u32) -> String {
    format!("terminal-{no:08}")
}

/// Returns the audience of the terminals whose numbers have these upper 16 bits.
pub(super) fn cell(block: u32) -> Audience {
    tag("cell", &block.to_string())
}

pub(super) fn tag(key: &str, value: &str) -> Audience {
    Audience::Tag { key: key.to_owned(), value: value.to_owned() }
}

pub(super) fn register(log: &mut Log, terminals: u32, report: &mut Report) -> Result<()> {
    let mut cost = Cost::default();
    for first in (1..=terminals).step_by(PER_ENTRY as usize) {
        let last = terminals.min(first + PER_ENTRY - 1);
        let new = (first..=last).map(terminal).collect::<Result<_>>()?;
        let body = CommandBody::RegisterTerminals { app: APP, terminals: new };
        cost.add(log.apply(vec![Command::own(body)])?.cost);
    }
    log.flush()?;
    report.add("registering a terminal with 4 tags, CPU", [cost.cpu / terminals]);
    report.add("the registry on disk", [Value::bytes(log.on_disk(&["terminals"])?)]);
    Ok(())
}

/// The tables assign numbers in the order of registration, so this terminal gets the number `no`.
fn terminal(no: u32) -> Result<NewTerminal> {
    let os = ["tv", "phone", "watch", "car"][no as usize % 4];
    // Hashed, so that no region is a range of numbers.
    let region = ((u64::from(no) * 2_654_435_761) >> 7) % 16;
    let plan = if no.is_multiple_of(10) { "paid" } else { "free" };
    let tags = [
        ("cell", (no >> 16).to_string()),
        ("os", os.into()),
        ("plan", plan.into()),
        ("region", region.to_string()),
    ];
    Ok(NewTerminal {
        id: TerminalId::new(id(no))?,
        tags: Some(tags.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()),
        alias: None,
    })
}
