//! Measures how long one node takes to accept a push with texts to millions of terminals, and to count it by user.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use bench_report::{Report, Target::AtMost};
use cluster_grpc::admin::{
    FunnelRequest, FunnelRow, IfPast, NewTerminal, PushRequest, Release, ReleasePhase, SendingRules,
    StatusResponse, Text, UpdateAppRequest, Variant, apps_client::AppsClient, archive_client::ArchiveClient,
};
use harness::{
    back_end::{BackEnd, push_to},
    cluster::Cluster,
};
use jiff::{SignedDuration, Timestamp};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

const LANGUAGES: [&str; 10] = ["ar", "de", "en", "es", "fr", "hi", "ja", "pt", "ru", "zh"];
/// From west to east. No two have the same offset, in any season, so none share a release.
const ZONES: [&str; 30] = [
    "Pacific/Pago_Pago",
    "Pacific/Honolulu",
    "Pacific/Marquesas",
    "Pacific/Gambier",
    "Pacific/Pitcairn",
    "America/Phoenix",
    "America/Mexico_City",
    "America/Lima",
    "America/Caracas",
    "America/Sao_Paulo",
    "America/Noronha",
    "Atlantic/Cape_Verde",
    "UTC",
    "Africa/Lagos",
    "Africa/Johannesburg",
    "Africa/Nairobi",
    "Asia/Tehran",
    "Asia/Dubai",
    "Asia/Kabul",
    "Asia/Karachi",
    "Asia/Kolkata",
    "Asia/Kathmandu",
    "Asia/Dhaka",
    "Asia/Yangon",
    "Asia/Jakarta",
    "Asia/Shanghai",
    "Asia/Tokyo",
    "Australia/Darwin",
    "Australia/Brisbane",
    "Pacific/Noumea",
];
const TERMINALS_PER_CALL: u64 = 20_000;
const TEXT_LEN: usize = 200;
const ROUNDS: usize = 5;
const ACCEPT_TARGET: Duration = Duration::from_millis(200);
const PERSONAL_TARGET: Duration = Duration::from_millis(500);
const ENTRY_TARGET: Duration = Duration::from_millis(50);
/// The pushes per day that the cap allows. The last rounds exceed it.
const CAP: usize = 3;
const STATUS_TARGET: Duration = Duration::from_secs(1);

/// Fails if a count is wrong.
pub(super) async fn run(dir: &Path, terminals: u64, report: &mut Report) -> Result<()> {
    let mut cluster = Cluster::start(dir, 1, 0).await?;
    let back_end = BackEnd::new(&cluster)?;
    let (users, began) = (terminals.div_ceil(2), Instant::now());
    let east_of_utc = register(&back_end, terminals, users).await?;
    report.add(&format!("registering {terminals} terminals of {users} users"), [began.elapsed()]);

    let cases = [
        ("at a local time to come", Some(local_time_in(SignedDuration::from_hours(24))), 0),
        ("unscheduled", None, 0),
        (
            "at a local time that is past east of UTC",
            Some(local_time_in(SignedDuration::from_mins(45))),
            east_of_utc,
        ),
    ];
    for (case, release, expired) in cases {
        let (mut accepting, mut counting) = (Vec::new(), Vec::new());
        for round in 0..ROUNDS {
            let request = request(&format!("{case}, {round}"), release.clone());
            let began = Instant::now();
            let accepted = back_end.push(request).await?;
            accepting.push(began.elapsed());
            ensure!(accepted.audience == terminals, "the push is not for all terminals: {accepted:?}");
            back_end.status_when(accepted.push, "past zones expire", |it| it.expired == expired).await?;

            let began = Instant::now();
            let counts = count_by_user(&back_end, accepted.push).await?;
            counting.push(began.elapsed());
            ensure!(counts.pending + counts.expired == users, "the states do not add up: {counts:?}");
        }
        add_times(&format!("{case}: accepted"), accepting, Some(ACCEPT_TARGET), report);
        add_times(&format!("{case}: status by user"), counting, Some(STATUS_TARGET), report);
    }
    add_times("a reminder to users: accepted", remind(&back_end).await?, None, report);

    // A restart resets the metric of the longest entry.
    cluster.node(1).stop().await?;
    cluster.heal()?;
    cluster.wait_ready().await?;
    let [accepting, releasing] = personalize(&back_end, terminals).await?;
    add_times("a capped template with two variants: accepted", accepting, Some(PERSONAL_TARGET), report);
    add_times("a capped template with two variants: released", releasing, None, report);
    let longest = Duration::from_secs_f64(cluster.node(1).metric("carillon_apply_longest_seconds").await?);
    report.check("its longest log entry", [longest], AtMost(ENTRY_TARGET));
    cluster.stop().await
}

/// Draws languages and zones at random, so that their sets do not compress. Returns how many are east of UTC.
async fn register(back_end: &BackEnd, terminals: u64, users: u64) -> Result<u64> {
    let utc = ZONES.iter().position(|zone| *zone == "UTC").context("UTC is not among the zones")?;
    let (mut random, mut east_of_utc) = (StdRng::seed_from_u64(0), 0);
    for first in (0..terminals).step_by(TERMINALS_PER_CALL as usize) {
        let mut batch = Vec::new();
        for no in first..terminals.min(first + TERMINALS_PER_CALL) {
            let zone = random.random_range(0..ZONES.len());
            east_of_utc += u64::from(zone > utc);
            batch.push(NewTerminal {
                id: format!("terminal-{no:08}"),
                alias: Some(format!("user-{:08}", no % users)),
                language: Some(LANGUAGES[random.random_range(0..LANGUAGES.len())].to_owned()),
                time_zone: Some(ZONES[zone].to_owned()),
                ..Default::default()
            });
        }
        back_end.register(batch).await?;
    }
    Ok(east_of_utc)
}

/// Times pushes to the users of one large push, without those of another. Nothing connects, so `pending` stands in for
/// `delivered` and `opened`.
async fn remind(back_end: &BackEnd) -> Result<Vec<Duration>> {
    let delivered = back_end.push(push_to("sample:0-60%", "delivered")).await?.push;
    let opened = back_end.push(push_to("sample:0-10%", "opened")).await?.push;
    let audience = format!("users(pending:{delivered}) and not users(pending:{opened})");
    let mut times = Vec::new();
    for round in 0..ROUNDS {
        let began = Instant::now();
        let accepted = back_end.push(push_to(&audience, &format!("reminder {round}"))).await?;
        times.push(began.elapsed());
        ensure!(accepted.audience > 0, "the reminder is for nobody: {accepted:?}");
    }
    Ok(times)
}

/// Returns how long a capped template with two variants takes to be accepted, and to be released to all terminals.
async fn personalize(back_end: &BackEnd, terminals: u64) -> Result<[Vec<Duration>; 2]> {
    let sending = Some(SendingRules { caps: Some(format!("sale={CAP}/1d")), ..Default::default() });
    let update = UpdateAppRequest { name: "default".to_owned(), sending, ..Default::default() };
    back_end
        .call(update, |channel, request| async move { AppsClient::new(channel).update(request).await })
        .await?;
    let variants = ["a", "b"].map(|name| {
        let text = format!("Hi {{{{first_name|there}}}}, {}", name.repeat(TEXT_LEN));
        Variant {
            name: name.to_owned(),
            text: Some(Text { text, ..Default::default() }),
            ..Default::default()
        }
    });
    let (mut accepting, mut releasing) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let (category, variants) = ("sale".to_owned(), variants.to_vec());
        let request =
            PushRequest { template: true, category, variants, ..push_to("all", &format!("sale {round}")) };
        let began = Instant::now();
        let push = back_end.push(request).await?.push;
        accepting.push(began.elapsed());
        let is_released =
            |it: &StatusResponse| it.release.as_ref().is_none_or(|it| it.phase() == ReleasePhase::Released);
        let status = back_end.status_when(push, "the push is released", is_released).await?;
        releasing.push(began.elapsed());
        let expected = if round < CAP { [terminals, 0] } else { [0, terminals] };
        ensure!([status.pending, status.dropped] == expected, "the cap was not applied: {status:?}");
    }
    Ok([accepting, releasing])
}

/// Returns a release at the local time that UTC reaches after `delay`. Zones where that time has passed are skipped.
fn local_time_in(delay: SignedDuration) -> Release {
    let at_local = (Timestamp::now() + delay).strftime("%Y-%m-%dT%H:%M").to_string();
    Release { at_local, if_past: IfPast::Skip.into(), ..Default::default() }
}

fn request(key: &str, release: Option<Release>) -> PushRequest {
    let texts = LANGUAGES.map(|language| {
        (language.to_owned(), Text { text: language.repeat(TEXT_LEN / language.len()), ..Default::default() })
    });
    PushRequest { texts: texts.into(), release, ..push_to("all", key) }
}

async fn count_by_user(back_end: &BackEnd, push: u64) -> Result<FunnelRow> {
    let request = FunnelRequest { push, by: "user".to_owned(), ..Default::default() };
    let funnel = back_end
        .call(request, |channel, request| async move { ArchiveClient::new(channel).funnel(request).await });
    funnel.await?.total.context("the funnel has no total")
}

/// The target applies to the median.
fn add_times(what: &str, mut times: Vec<Duration>, target: Option<Duration>, report: &mut Report) {
    let first = times[0];
    times.sort_unstable();
    match target {
        Some(target) => report.check(what, [times[ROUNDS / 2]], AtMost(target)),
        None => report.add(what, [times[ROUNDS / 2]]),
    }
    report.add(&format!("  the first of these {ROUNDS}; the longest"), [first, times[ROUNDS - 1]]);
}
