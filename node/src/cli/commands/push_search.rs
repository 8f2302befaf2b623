//! Commands about many pushes or many terminals: `carillon pushes`, `status --label`, `cancel --label`, and `explain`
//! without a terminal. They call the `Archive` service.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use cluster_grpc::admin;
use cluster_proto::{Feature, campaign::PushLabel};
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use raft_store::{MachineClock as _, SystemClock};
use serde_json::{Value, json};

use crate::{
    cli::{
        Failure,
        client::{Client, args::ClientArgs, level, rpc},
        output::{Out, Table, note, push_status::PushStatus, table, time},
    },
    config::parse_duration,
};

const PAGE_LEN: u64 = 1_000;
const DAY_MS: u64 = 86_400_000;
/// The longest audience or text in a table, in characters.
const CELL_CHARS_MAX: usize = 40;
/// The state columns of a breakdown by tag. A state without terminals is omitted.
const STATES: [&str; 7] = ["delivered", "sent", "pending", "expired", "cancelled", "collapsed", "dropped"];

#[derive(Debug, Args)]
pub(super) struct PushesArgs {
    /// Only pushes accepted within this duration, or from this date (UTC) or time on [default: all stored pushes]
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| parse_time(text, 0))]
    since: Option<u64>,
    /// Only pushes accepted up to and including this date (UTC), before this time, or at least this long ago
    #[arg(long, value_name = "DATE", value_parser = |text: &str| parse_time(text, DAY_MS))]
    until: Option<u64>,
    /// Only pushes of this kind
    #[arg(long, value_name = "KIND")]
    kind: Option<Kind>,
    /// The same as --kind scheduled
    #[arg(long, conflicts_with = "kind")]
    scheduled: bool,
    /// Only pushes to this topic, or to topics that match this filter with + and #
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Only pushes with this label; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE")]
    labels: Vec<PushLabel>,
    /// Only pushes whose audience includes this terminal
    #[arg(long, value_name = "ID")]
    terminal: Option<String>,
    /// Only pushes that named this user, or were for one of the user's devices
    #[arg(long, value_name = "ALIAS", conflicts_with = "terminal")]
    user: Option<String>,
    /// Only pushes with a terminal in this state (expired), or that meet a condition ('pending=0', 'dropped>1%')
    ///
    /// With --terminal, a state without a comparison refers to that terminal.
    #[arg(long, value_name = "CONDITION")]
    state: Option<String>,
    /// Only the push with this idempotency key
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// Continue an earlier list with the pushes older than this one
    #[arg(long, value_name = "PUSH")]
    before: Option<u64>,
    /// Maximum number of pushes to list; 0 lists all, which is the default with --csv
    #[arg(long, value_name = "N", default_value_t = 100, default_value_if("csv", "true", "0"))]
    limit: u64,
    #[command(flatten)]
    pub shared: ClientArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// Sent through the API
    BackEnd,
    /// With a label
    Campaign,
    /// With a time, pace or stages, and not fully released; includes held pushes
    Scheduled,
    /// With a release that is held
    Held,
    /// Published by a terminal or a bridge
    Terminal,
}

/// Parses a duration before now, a time or a date, and returns milliseconds since the Unix epoch. A date stands for the
/// time `into_day_ms` after its start.
fn parse_time(text: &str, into_day_ms: u64) -> Result<u64, String> {
    let ms = |time: Timestamp| u64::try_from(time.as_millisecond()).unwrap_or(0);
    if let Ok(time) = text.parse() {
        return Ok(ms(time));
    }
    // `str::parse` would drop a time of day that has no offset.
    if let Ok(day) = Date::strptime("%F", text).and_then(|date| date.to_zoned_datetime(TimeZone::UTC)) {
        return Ok(ms(day.timestamp()) + into_day_ms);
    }
    let ago = parse_duration(text)
        .map_err(|why| format!("{why}; a date is written 2027-01-02, and a time 2027-01-02T09:00+01:00"))?;
    Ok(SystemClock.read().wall_ms.saturating_sub(ago.as_millis().try_into().unwrap_or(u64::MAX)))
}

/// Lists the matching pushes page by page. With `--json`, prints one push per line.
pub(super) async fn list(args: PushesArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(
        Feature::ReleaseControl,
        &[("--kind", args.kind.is_some()), ("--scheduled", args.scheduled)],
        client,
    )
    .await?;
    let kind = match args.kind.or(args.scheduled.then_some(Kind::Scheduled)) {
        None => admin::ListKind::Any,
        Some(Kind::BackEnd) => admin::ListKind::BackEnd,
        Some(Kind::Campaign) => admin::ListKind::Campaign,
        Some(Kind::Scheduled) => admin::ListKind::Scheduled,
        Some(Kind::Held) => admin::ListKind::Held,
        Some(Kind::Terminal) => admin::ListKind::Terminal,
    };
    let mut columns =
        vec!["PUSH", "ACCEPTED", "TOPIC", "AUDIENCE", "DELIVERED", "SENT", "PENDING", "OTHER", "LABELS"];
    let has_state = args.terminal.is_some() || args.user.is_some();
    columns.extend(has_state.then_some("TERMINAL"));
    columns.extend(["DUE", "SENDER", "TO", "TEXT"]);
    level::require(Feature::UserRecords, &[("--user", args.user.is_some())], client).await?;
    let mut request = admin::ListPushesRequest {
        app: client.app.clone(),
        since_ms: args.since.unwrap_or_default(),
        // 0 would mean no bound.
        until_ms: args.until.map_or(0, |ms| ms.max(1)),
        kind: kind.into(),
        topic: args.topic.unwrap_or_default(),
        labels: args.labels.iter().map(PushLabel::to_string).collect(),
        terminal: args.terminal.unwrap_or_default(),
        user: args.user.unwrap_or_default(),
        state: args.state.unwrap_or_default(),
        idempotency_key: args.idempotency_key.unwrap_or_default(),
        before: args.before.unwrap_or_default(),
        ..Default::default()
    };
    let mut table = Table::new(&columns);
    let mut listed = 0;
    loop {
        request.limit = if args.limit == 0 { PAGE_LEN } else { PAGE_LEN.min(args.limit - listed) } as u32;
        let admin::PushesPage { pushes, next, .. } =
            client.call(request.clone(), rpc!(archive.list_page)).await?;
        (request.before, listed) = (next, listed + pushes.len() as u64);
        if out.is_json() {
            pushes.into_iter().try_for_each(|push| out.json(&as_json(push)))?;
        } else if !pushes.is_empty() {
            out.rows(&mut table, &pushes.into_iter().map(|push| row(push, has_state)).collect::<Vec<_>>());
        }
        if next == 0 || (listed == args.limit && listed > 0) {
            break;
        }
    }
    match (listed, request.before) {
        (0, _) if !out.is_json() => note("no push was found"),
        (_, 0) => {}
        (_, next) => {
            note(&format!("there may be more: continue with --before {next}, or list all with --limit 0"))
        }
    }
    Ok(())
}

fn terminal_state(push: &admin::ListedPush) -> Option<String> {
    (push.state() != admin::TargetState::Unspecified).then(|| push.state().as_str_name().to_ascii_lowercase())
}

pub(super) fn as_json(push: admin::ListedPush) -> Value {
    let state = terminal_state(&push);
    let mut json = json!(PushStatus::from(push.status.unwrap_or_default()));
    if !push.preview.is_empty() {
        json["preview"] = push.preview.into();
    }
    if let Some(state) = state {
        json["terminal_state"] = state.into();
    }
    json
}

fn row(push: admin::ListedPush, has_state: bool) -> Vec<String> {
    let (state, summary) = (terminal_state(&push), summary(&push));
    let status = push.status.unwrap_or_default();
    let admin::StatusResponse { audience, delivered, sent, pending, .. } = status;
    let mut row = vec![status.push.to_string(), time(status.accepted_at_ms), status.topic.clone()];
    let status = PushStatus::from(status);
    let other = audience.saturating_sub(delivered + sent + pending);
    row.push(status.audience());
    row.extend([delivered, sent, pending, other].map(|count| count.to_string()));
    row.push(Some(status.labels()).filter(|text| !text.is_empty()).unwrap_or_else(|| "-".to_owned()));
    row.extend(has_state.then(|| state.unwrap_or_else(|| "-".to_owned())));
    row.extend(summary);
    row
}

/// Returns the cells DUE, SENDER, TO and TEXT.
pub(super) fn summary(push: &admin::ListedPush) -> [String; 4] {
    use admin::ReleasePhase::{Held, HeldLow, WaitingForTime};
    let Some(status) = &push.status else { return Default::default() };
    let due = match status.release.as_ref().map(|release| (release.phase(), release.next_at_ms)) {
        _ if status.recalled => "recalled".to_owned(),
        Some((WaitingForTime, at_ms)) if !status.waits_for_device => time(at_ms),
        Some((Held | HeldLow, _)) => "held".to_owned(),
        _ => String::new(),
    };
    let sender = if status.from_terminal { "(terminal)" } else { &status.sender };
    [due.as_str(), sender, &status.to, &push.preview].map(|text| {
        match text.char_indices().nth(CELL_CHARS_MAX) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None if text.is_empty() => "-".to_owned(),
            None => text.to_owned(),
        }
    })
}

pub(super) fn sums_json(sums: &PushStatus) -> Value {
    let mut status = json!(sums);
    if let Some(status) = status.as_object_mut() {
        // These fields make sense only for a single push.
        status.retain(|name, _| !["push", "topic"].contains(&name.as_str()));
    }
    status
}

/// Shows a campaign. With `recall_wakes`, which says whether to wake, recalls it first.
pub(super) async fn campaign(
    label: &PushLabel,
    recall_wakes: Option<bool>,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let (cancels, wake) = (recall_wakes.is_some(), recall_wakes == Some(true));
    let request = admin::CampaignRequest { app: client.app.clone(), label: label.to_string(), wake };
    let admin::CampaignStatus { pushes, unsettled, status, purged_pushes } = if cancels {
        client.call(request, rpc!(archive.cancel_campaign)).await?
    } else {
        client.call(request, rpc!(archive.campaign)).await?
    };
    let is_recalled = status.as_ref().is_some_and(|status| status.recalled);
    let sums = PushStatus::from(status.unwrap_or_default());
    let status = sums_json(&sums);
    let json = json!({ "label": label.to_string(), "pushes": pushes, "purged_pushes": purged_pushes, "unsettled": unsettled, "status": status });
    out.result(&json, || {
        let es = if pushes == 1 { "" } else { "es" };
        let done = if cancels || is_recalled { " is recalled" } else { "" };
        format!("{label}{done}: {pushes} push{es}, {unsettled} of them not finished\n{}", sums.states_table())
    })
}

pub(super) async fn breakdown(push: u64, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = admin::StatusRequest { push, app: client.app.clone() };
    let admin::BreakdownResponse { audience, lacking, words, tags } =
        client.call(request, rpc!(archive.breakdown)).await?;
    let tag_json = |tag: &admin::TagStates| {
        json!({
            "key": tag.key, "value": tag.value, "audience": tag.audience, "lacking": tag.lacking,
            "states": tag.states.iter().collect::<BTreeMap<_, _>>(), "stands_out": tag.stands_out,
        })
    };
    let listed: Vec<_> = tags.iter().map(tag_json).collect();
    let json =
        json!({ "push": push, "audience": audience, "lacking": lacking, "words": words, "tags": listed });
    out.result(&json, || format!("push {push}, audience {audience}: {words}\n{}", tags_table(&tags)))
}

fn tags_table(tags: &[admin::TagStates]) -> String {
    if tags.is_empty() {
        return String::new();
    }
    let states: Vec<_> =
        STATES.into_iter().filter(|state| tags.iter().any(|tag| tag.states.contains_key(*state))).collect();
    let heads: Vec<_> =
        ["tag", "audience", "lacking"].iter().chain(&states).map(|head| head.to_uppercase()).collect();
    let row = |tag: &admin::TagStates| {
        let percent = (tag.lacking * 100).checked_div(tag.audience).unwrap_or_default();
        let mark = if tag.stands_out { ", stands out" } else { "" };
        let counts = states.iter().map(|state| tag.states.get(*state).unwrap_or(&0).to_string());
        let first =
            [format!("{}={}", tag.key, tag.value), tag.audience.to_string(), format!("{percent} %{mark}")];
        first.into_iter().chain(counts).collect()
    };
    table(&heads.iter().map(String::as_str).collect::<Vec<_>>(), &tags.iter().map(row).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_covers_its_whole_day_and_a_time_needs_an_offset() {
        assert_eq!([0, DAY_MS].map(|ms| parse_time("1970-01-02", ms)), [Ok(DAY_MS), Ok(2 * DAY_MS)]);
        assert_eq!(parse_time("1970-01-02T01:00+01:00", DAY_MS), Ok(DAY_MS));
        assert!(parse_time("1970-01-02T01:00", 0).is_err() && parse_time("1970-02-30", 0).is_err());
    }
}
