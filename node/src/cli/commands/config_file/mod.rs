//! `carillon config export`, `diff` and `apply`: keep the cluster's configuration in one TOML file.
//!
//! ```text
//!  Configurations/Get ──► current ──► write ──► the exported file
//!                            │
//!  the file ──► read ──► wanted ──► Configurations/Check ──► new ──► difference, order ──► calls
//! ```
//! The server validates the wanted configuration, compares its secrets, and returns it in the spelling of the current one.
//! So this module knows the keys of the file, but not which values are valid or mean the same.

mod call;
mod difference;
mod fault;
mod order;
mod path;
mod plan;
mod read;
mod reference;
mod schema;
mod settings;
mod value;
mod write;

#[cfg(test)]
mod tests;

use std::{
    path::{Path, PathBuf},
    pin::pin,
};

use clap::Args;
use serde_json::{Value, json};

use self::{call::Call, difference::Difference, fault::Fault, plan::Plan};
use crate::cli::{
    Failure,
    client::Client,
    output::{Out, note},
};

/// How many items a list on standard error has. `--json` has all.
const LISTED_MAX: usize = 20;

#[derive(Debug, Args)]
pub(super) struct DiffArgs {
    /// The file, in the format of `carillon config export`
    file: PathBuf,
    /// Also remove or reset what the file does not mention
    #[arg(long)]
    prune: bool,
}

#[derive(Debug, Args)]
pub(super) struct ApplyArgs {
    #[command(flatten)]
    compared: DiffArgs,
    /// With --prune: delete this app, which the file lacks, and all its data; may be repeated
    #[arg(long, value_name = "NAME", requires = "prune")]
    delete_app: Vec<String>,
}

pub(super) async fn export((): (), client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let (current, _) = call::fetch(client, "").await?;
    for key in schema::Settings::from(current.settings.clone().unwrap_or_default()).rest.values.keys() {
        note(&format!(
            "warning: the setting {key} is left out: export it with the cluster's version of carillon"
        ));
    }
    let tables = write::tables(&current);
    let text = write::text(&tables);
    out.result(&json!({ "toml": text, "secret_files": write::secret_files(&tables) }), || text)
}

pub(super) async fn diff(args: DiffArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let plan = compare(&args, client, out).await?;
    show(&plan, report(&plan), out)?;
    if plan.differences.is_empty() {
        note(&format!("the cluster matches {}", args.file.display()));
        return Ok(());
    }
    let summary = difference::summary(&plan.differences);
    Err(Failure::Differs(format!("the cluster differs from {}: {summary}", args.file.display())))
}

pub(super) async fn apply(args: ApplyArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let ApplyArgs { compared, delete_app } = args;
    let plan = compare(&compared, client, out).await?;
    let unasked = plan.unasked_deletions(compared.prune, &delete_app);
    if !unasked.is_empty() {
        return Err(refuse(&compared.file, unasked, out));
    }
    // Standard output is written only afterwards, because a closed pipe ends the process.
    let (done, failure) = make_calls(&plan, client, out.is_json()).await;
    let titles: Vec<_> = plan.calls.iter().map(Call::title).collect();
    let mut json = report(&plan);
    json["applied"] = json!(titles[..done]);
    json["failed"] = json!(titles.get(done));
    json["not_attempted"] = json!(titles.get(done + 1..).unwrap_or_default());
    let Some(failure) = failure else {
        show(&plan, json, out)?;
        let outcome =
            if done == 0 { "nothing was changed: the cluster matches" } else { "the cluster now matches" };
        note(&format!("{outcome} {}", compared.file.display()));
        return Ok(());
    };
    if out.is_json() {
        out.json(&json)?;
    } else {
        list("not attempted", &titles[done + 1..]);
    }
    let (all, failed) = (titles.len(), &titles[done]);
    Err(failure.after(&format!(
        "{done} of {all} changes were applied, and repeating the command makes the others; it stopped at `{failed}`"
    )))
}

/// Returns how many calls have succeeded, and why the next one has not.
async fn make_calls(plan: &Plan, client: &mut Client, is_quiet: bool) -> (usize, Option<Failure>) {
    let mut interrupted = pin!(tokio::signal::ctrl_c());
    for (done, call) in plan.calls.iter().enumerate() {
        let result = tokio::select! {
            biased;
            _ = &mut interrupted => Err(Failure::Unknown("interrupted, so its outcome is unknown".to_owned())),
            result = Box::pin(call.make(&plan.current, client)) => result,
        };
        if let Err(failure) = result {
            return (done, Some(failure));
        }
        if !is_quiet {
            note(&format!("applied: {}", call.title()));
        }
    }
    (plan.calls.len(), None)
}

async fn compare(args: &DiffArgs, client: &mut Client, out: &mut Out) -> Result<Plan, Failure> {
    Box::pin(plan::make(&args.file, args.prune, client))
        .await?
        .map_err(|faults| refuse(&args.file, faults, out))
}

fn refuse(file: &Path, mut faults: Vec<Fault>, out: &mut Out) -> Failure {
    faults.sort_by_key(|fault| fault.line);
    if out.is_json()
        && let Err(failure) =
            out.json(&json!({ "faults": faults.iter().map(Fault::json).collect::<Vec<_>>() }))
    {
        return failure;
    }
    let file = file.display();
    let lines = faults.iter().map(|fault| match fault.key_text() {
        key if key.is_empty() => format!("\n{file}:{}: {}", fault.line, fault.message),
        key => format!("\n{file}:{}: {key}: {}", fault.line, fault.message),
    });
    let count = if faults.len() == 1 { "a fault".to_owned() } else { format!("{} faults", faults.len()) };
    Failure::Refused(format!("nothing was changed, because {file} has {count}:{}", lines.collect::<String>()))
}

fn report(plan: &Plan) -> Value {
    let differences: Vec<_> = plan.differences.iter().map(Difference::json).collect();
    let mut not_compared: Vec<_> = plan.not_compared.iter().map(ToString::to_string).collect();
    not_compared.sort();
    json!({ "differences": differences, "kept": kept(plan), "adopted": plan.adopted, "left_adopted": plan.left_adopted, "not_compared": not_compared })
}

fn kept(plan: &Plan) -> Vec<String> {
    plan.unmentioned.iter().map(ToString::to_string).collect()
}

fn show(plan: &Plan, json: Value, out: &mut Out) -> Result<(), Failure> {
    if out.is_json() {
        return out.json(&json);
    }
    if !plan.differences.is_empty() {
        out.text(&plan.differences.iter().map(Difference::text).collect::<Vec<_>>().join("\n"));
    }
    list("not in the file, and kept without --prune", &kept(plan));
    list("adopted from the nodes' files, and stored by apply", &plan.adopted);
    for key in &plan.left_adopted {
        note(&format!(
            "warning: {key} stays adopted: keep it in the nodes' files, or store it for all edges with `carillon cluster settings`"
        ));
    }
    if !plan.not_compared.is_empty() {
        let count = plan.not_compared.len();
        note(&format!(
            "secrets that stay as stored, because their file or variable is missing: {count}; --json lists them"
        ));
    }
    Ok(())
}

fn list(heading: &str, items: &[String]) {
    items.iter().take(LISTED_MAX).for_each(|item| note(&format!("{heading}: {item}")));
    if items.len() > LISTED_MAX {
        note(&format!("{heading}: {} more, which --json lists", items.len() - LISTED_MAX));
    }
}

/// Reads a file whose references lead nowhere, and returns its export. Returns `None` if the file has a fault.
#[cfg(any(test, feature = "fuzzing"))]
pub(in crate::cli) fn rewritten(text: &str) -> Option<String> {
    let contents = read::Document::parse(text).ok()?.read(Default::default(), reference::Surroundings::Empty);
    contents.faults.is_empty().then(|| write::text(&write::tables(&contents.wanted)))
}
