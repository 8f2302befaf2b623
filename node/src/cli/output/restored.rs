//! Formats what a restore or recovery has paused, held or lost, for the commands that report it.

use api::{RELINK_EDGES, diagnosis::restored_findings, restored_status};
use cluster_grpc::admin::{Gap, Restored};
use raft_store::{
    MachineClock as _, SystemClock,
    recovery::{HeldFallback, Outcome, Unfinished},
};
use serde_json::{Value, json};

use super::{table, time};

const REHEARSAL: &str = "
The rehearsal signs with a new key, so the tokens and credentials that it issues do not work in production.
Production's tokens and credentials work in it, and its disk holds production's secrets: protect and erase it like a backup.
Your current context may be production: give --context or --api with every command that is meant for the rehearsal.
";
const FROM_REHEARSAL: &str = "
This is the data of a rehearsal. The tokens and credentials that the rehearsal issued are now void, but its other changes
remain, including users, login steps and webhooks: prefer a backup of production.
";

/// Returns one line for each decision that the operator must make.
pub(in crate::cli) fn lines(state: &Restored) -> Vec<String> {
    let findings = restored_findings(state, "this restored cluster").into_iter();
    let mut lines: Vec<_> = findings.map(|found| format!("{}; {}", found.what, found.advice)).collect();
    if !state.missing_edges.is_empty() {
        let ids: Vec<_> = state.missing_edges.iter().map(u64::to_string).collect();
        lines.push(format!(
            "these edges of the old cluster have not linked yet: {}; {RELINK_EDGES}; run `carillon cluster remove ID` \
             for an edge that is gone",
            ids.join(", ")
        ));
    }
    if !state.held_fallback_apps.is_empty() {
        lines.push(format!(
            "fallbacks are held in these apps, because receipts may have been lost: {}; list them with `carillon fallback \
             show`, then run `carillon fallback send-held` or `carillon fallback discard-held` (all take --app)",
            state.held_fallback_apps.join(", ")
        ));
    }
    lines
}

pub(in crate::cli) fn to_json(state: &Restored) -> Value {
    json!({
        "rehearsal": state.rehearsal,
        "outbound_paused": state.outbound_paused,
        "delivery_paused": state.delivery_paused,
        "old_cluster_found": state.old_cluster_found,
        "held_pushes": state.held_pushes,
        "missing_edges": state.missing_edges,
        "held_fallback_apps": state.held_fallback_apps,
    })
}

fn status(outcome: &Outcome) -> Restored {
    let held: Vec<_> = outcome.held.iter().map(|release| release.push).collect();
    let status =
        outcome.state.as_ref().map(|state| restored_status(state, &held, &outcome.edges)).unwrap_or_default();
    Restored {
        held_fallback_apps: outcome.held_fallbacks.iter().map(|(app, _)| app.clone()).collect(),
        ..status
    }
}

fn held_fallbacks(outcome: &Outcome) -> impl Iterator<Item = (&String, &HeldFallback)> {
    outcome.held_fallbacks.iter().flat_map(|(app, all)| all.iter().map(move |held| (app, held)))
}

fn fallback_words(outcome: &Outcome) -> String {
    let row = |(app, held): (&String, &HeldFallback)| {
        let delivered = format!("{} of {}", held.delivered, held.audience);
        vec![app.clone(), held.push.to_string(), time(held.accepted_ms), delivered, expiry(held.expires_ms)]
    };
    let rows: Vec<_> = held_fallbacks(outcome).map(row).collect();
    if rows.is_empty() {
        return String::new();
    }
    let table = table(&["APP", "PUSH", "ACCEPTED", "DELIVERED TO", "EXPIRES"], &rows);
    format!("\nThe fallbacks of these pushes were unfinished, and are held:\n{}\n", table.trim_end())
}

fn expiry(expires_ms: u64) -> String {
    if expires_ms <= SystemClock.read().wall_ms { "expired".to_owned() } else { time(expires_ms) }
}

/// Paragraphs for the output of `restore` and `recover`, each after an empty line.
pub(in crate::cli) fn outcome_words(outcome: &Outcome) -> String {
    let mut words = String::from(match (status(outcome).rehearsal, outcome.was_rehearsal) {
        (true, _) => REHEARSAL,
        (false, true) => FROM_REHEARSAL,
        (false, false) => "",
    });
    for (releases, heading) in [
        (&outcome.held, "These releases became due after the end of the data, and are held:"),
        (
            &outcome.scheduled,
            "These releases go out when they are due; recall again those that were recalled since:",
        ),
    ] {
        if !releases.is_empty() {
            let rows: Vec<_> = releases.iter().map(row).collect();
            let table = table(&["APP", "PUSH", "DUE", "RELEASED TO", "EXPIRES"], &rows);
            words += &format!("\n{heading}\n{}\n", table.trim_end());
        }
    }
    words += &fallback_words(outcome);
    words + &lines(&status(outcome)).iter().map(|line| format!("\nNote: {line}.\n")).collect::<String>()
}

fn row(Unfinished { app, push, due_ms, expires_ms, released, audience }: &Unfinished) -> Vec<String> {
    let expires = expiry(*expires_ms);
    vec![app.clone(), push.to_string(), time(*due_ms), format!("{released} of {audience}"), expires]
}

/// Adds the facts of [`outcome_words`] to the JSON output.
pub(in crate::cli) fn add_outcome(json: &mut Value, outcome: &Outcome) {
    let release = |Unfinished { app, push, due_ms, expires_ms, released, audience }: &Unfinished| {
        json!({
            "app": app, "push": push.0, "due_at_ms": due_ms, "expires_at_ms": expires_ms, "released": released, "audience": audience,
        })
    };
    json["restored"] = to_json(&status(outcome));
    json["held_releases"] = outcome.held.iter().map(release).collect();
    let fallback = |(app, held): (&String, &HeldFallback)| {
        json!({
            "app": app, "push": held.push.0, "accepted_at_ms": held.accepted_ms, "expires_at_ms": held.expires_ms,
            "audience": held.audience, "delivered": held.delivered,
        })
    };
    json["held_fallbacks"] = held_fallbacks(outcome).map(fallback).collect();
    json["scheduled_releases"] = outcome.scheduled.iter().map(release).collect();
}

pub(in crate::cli) fn gap_json(gap: Gap) -> Value {
    json!({ "from_ms": gap.from_ms, "until_ms": gap.until_ms })
}

/// Describes a gap in a stream. `what` names the items of the stream.
pub(in crate::cli) fn gap_words(what: &str, gap: Gap) -> String {
    format!(
        "the cluster was restored or recovered: {what} from {} to {} are lost",
        time(gap.from_ms),
        time(gap.until_ms)
    )
}
