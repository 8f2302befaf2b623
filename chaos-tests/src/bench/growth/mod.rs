//! Checks that CPU cost grows with the work done, and not with the amount of idle stored data. Each case runs on a fresh
//! node at one size and at ten times that size, while a client of another app must not be delayed.

mod import;
mod long_commands;
mod site;

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};
use bench_report::{Report, Target::AtMost, Value};
use clap::ValueEnum;
use harness::{cluster::find_binary, released};
use jiff::Timestamp;
use tokio::time::{Instant, sleep, sleep_until};

use self::site::{APP, Cost, Site};

const WAIT_MAX: Duration = Duration::from_millis(250);
const ENTRY_MAX: Duration = Duration::from_millis(50);
const ONE_PART: &str = r#""to": "tag:part=0""#;
const IDLE: Duration = Duration::from_secs(15);
const SCHEDULED_IN: Duration = Duration::from_secs(40);

/// A workload whose CPU cost is measured at two sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Case {
    /// Doing nothing, after 12,000 pushes have expired.
    Idle,
    /// After a restart, with 1,000 pushes pending for a seventh of 100,000 terminals: listing 100, and connecting 10.
    Owed,
    /// Deleting an app of 10,000 terminals with 1,000 pushes pending, each for 1,429 of them at either size.
    Delete,
    /// A batch of 200 pushes to a seventh of a million terminals.
    Batch,
    /// 20,000 scheduled pushes that are released, expire and are purged at the same time.
    Due,
    /// Giving new users to 5,000 terminals with 100 pushes pending.
    ChangeUsers,
    /// Deleting 5,000 terminals with 100 pushes pending.
    DeleteTerminals,
    /// 100 subscribers, each owed 1,000 pushes, that lose their connections together.
    Stalled,
    /// Ten shares with backlogs of 1,000 pushes lose their last member.
    Share,
    /// Reminding the pending terminals of a campaign with 10,000 personal pushes, and recalling the campaign.
    Campaign,
    /// Ending a session with 10,000 subscriptions.
    Subscriptions,
    /// Resuming a session with 10,000 subscriptions.
    Resume,
    /// 1,000 lost connections, whose delayed wills are published and retained, and then expire like their sessions.
    Wills,
    /// Handing 100,000 terminals over to a fallback webhook.
    Fallback,
    /// Losing an edge with 1,000 sessions.
    LostEdge,
    /// A push to the users of a seventh of 100,000 terminals, at once and with a late audience.
    Users,
    /// A push to a list of 10,000 ids.
    Names,
    /// Opting an alias of 20,000 terminals out of a category, and in again.
    OptIn,
    /// Pushes to all of 100,000 terminals: one is recalled, one is replaced, and 20 expire together.
    Withdraw,
    /// A push at a local time to all of 100,000 terminals in 25 time zones.
    LocalTime,
    /// A batch of 1,000 pushes to a topic with 1,000 subscribers.
    Burst,
    /// Recalling a push that 1,000 persistent sessions have left unacknowledged.
    Recorded,
    /// 1,000 receipts that are enough for their users, each of whom has nine more devices.
    Enough,
    /// Registering the first devices of 5,000 users, for each of whom a push waits.
    Waiting,
    /// Raising the level of the last release to 9, with 2,000 broad pushes pending. It needs `CARILLON_RELEASED`.
    Raise,
    /// Listing the two pushes of an app, and deleting it, while another app stores 50,000.
    QuietApp,
    /// Erasing 500 users with two devices each, beside 50,000 other users with a push each.
    Erase,
    /// The sweep and the rewrite of the files that all erasures of six hours share, with as many users and pushes.
    Sweep,
    /// Importing OneSignal's export of 100,000 devices. The command may take two minutes and 200 MiB at either size.
    Import,
}

impl Case {
    /// Returns the highest allowed ratio of the CPU time at the larger size to that at the smaller.
    fn ratio_max(self) -> f64 {
        match self {
            Self::Idle | Self::QuietApp | Self::Erase => 2.0,
            // The smaller import almost fits into the memtables, so only the larger one pays for lookups in files.
            Self::Import => 20.0,
            _ => 15.0,
        }
    }

    fn settings(self) -> &'static str {
        if self == Self::Due { "[push]\nretention = \"1s\"\n" } else { "" }
    }

    async fn cost(self, site: &mut Site, times: u32) -> Result<Cost> {
        match self {
            Self::Idle => {
                site.register(1_000, 7).await?;
                let last = site.push(12_000 * times, r#""to": "terminal:t{n}", "ttl": "1s""#).await?;
                site.command(&format!("status {last} --watch")).await?;
                site.measure(async {
                    sleep(IDLE).await;
                    Ok(())
                })
                .await
            }
            Self::Owed => {
                site.register(100_000, 7).await?;
                site.push(1_000 * times, ONE_PART).await?;
                site.restart().await?;
                site.measure(async {
                    for n in 1..=10 {
                        site.catch_up(&format!("t{}", 7 * n + 1)).await?;
                    }
                    site.command("terminal list").await.map(drop)
                })
                .await
            }
            Self::Delete => {
                site.register(10_000 * times, 7 * times).await?;
                site.push(1_000 * times, ONE_PART).await?;
                site.restart().await?;
                site.measure(site.delete_app(APP)).await
            }
            Self::Batch => {
                site.register(1_000_000, 7).await?;
                site.restart().await?;
                site.measure(async { site.push(200 * times, ONE_PART).await.map(drop) }).await
            }
            Self::Due => due_together(site, 20_000 * times).await,
            Self::ChangeUsers => long_commands::change_users(site, 5_000 * times).await,
            Self::DeleteTerminals => long_commands::delete_terminals(site, 5_000 * times).await,
            Self::Stalled => long_commands::drop_stalled(site, 100 * times).await,
            Self::Share => long_commands::end_shares(site, 1_000 * times).await,
            Self::Campaign => long_commands::remind_and_recall(site, 10_000 * times).await,
            Self::Subscriptions => long_commands::end_large_session(site, 10_000 * times).await,
            Self::Resume => long_commands::resume_large_session(site, 10_000 * times).await,
            Self::Wills => long_commands::expire_sessions(site, 1_000 * times).await,
            Self::Fallback => long_commands::hand_over(site, 100_000 * times).await,
            Self::LostEdge => long_commands::lose_edge(site, 1_000 * times).await,
            Self::Users => long_commands::push_to_users(site, 100_000 * times).await,
            Self::Names => long_commands::push_to_names(site, 10_000 * times).await,
            Self::OptIn => long_commands::opt_out_and_in(site, 20_000 * times).await,
            Self::Withdraw => long_commands::withdraw(site, 100_000 * times).await,
            Self::LocalTime => long_commands::push_at_local_time(site, 100_000 * times).await,
            Self::Burst => long_commands::burst(site, 1_000 * times).await,
            Self::Recorded => long_commands::recall_recorded(site, 1_000 * times).await,
            Self::Enough => long_commands::acknowledge_enough(site, 1_000 * times).await,
            Self::Waiting => long_commands::release_waiting(site, 5_000 * times).await,
            Self::Raise => long_commands::raise(site, 2_000 * times).await,
            Self::QuietApp => long_commands::delete_quiet_app(site, 50_000 * times).await,
            Self::Erase => long_commands::erase(site, 50_000 * times).await,
            Self::Sweep => long_commands::sweep(site, 50_000 * times).await,
            Self::Import => import::one_signal(site, 100_000 * times).await,
        }
    }
}

async fn due_together(site: &mut Site, count: u32) -> Result<Cost> {
    site.register(1_000, 7).await?;
    let at = Timestamp::now() + SCHEDULED_IN;
    let due = Instant::now() + SCHEDULED_IN;
    let last = site.push(count, &format!(r#""to": "terminal:t{{n}}", "ttl": "5s", "at": "{at}""#)).await?;
    site.restart().await?;
    let begin = due - Duration::from_secs(1);
    ensure!(Instant::now() < begin, "the pushes were not all accepted before their scheduled time");
    sleep_until(begin).await;
    site.measure(site.wait_purged(&last)).await
}

/// Runs the cases in `only`, or all if it is empty.
pub(super) async fn run(dir: &Path, only: &[Case], report: &mut Report) -> Result<()> {
    for case in if only.is_empty() { Case::value_variants() } else { only } {
        let binary = if *case == Case::Raise { released::all()?.pop() } else { Some(find_binary()?) };
        let Some(binary) = binary else {
            report.note(&format!("{case:?} is left out: CARILLON_RELEASED names no released program"));
            continue;
        };
        let mut cpu = Vec::new();
        for times in [1, 10] {
            let edges = u64::from(*case == Case::LostEdge);
            let mut site =
                Site::start(&dir.join(format!("{case:?}-{times}")), binary.clone(), edges, case.settings())
                    .await?;
            let cost = Box::pin(case.cost(&mut site, times)).await?;
            site.stop().await?;
            let row = |what| format!("{case:?}, {times} N: {what}");
            report.add(&row("CPU; elapsed"), [cost.cpu, cost.took]);
            report.check(&row("the longest entry"), [cost.longest_entry], AtMost(ENTRY_MAX));
            report.check(&row("the other app's longest wait"), [cost.waited], AtMost(WAIT_MAX));
            if let Some(memory) = cost.command_memory {
                report.add(&row("the command's memory"), [Value::bytes(memory)]);
            }
            cpu.push(cost.cpu);
        }
        let ratio = Value(cpu[1].div_duration_f64(cpu[0]), "×");
        report.check(
            &format!("{case:?}: CPU at 10 N against N"),
            [ratio],
            AtMost(Value(case.ratio_max(), "×")),
        );
    }
    Ok(())
}
