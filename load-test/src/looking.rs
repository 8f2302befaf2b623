//! `carillon-load looking`: times the console, searches and campaign commands on a cluster with many terminals.

use std::{fs, path::Path, time::Instant};

use anyhow::{Result, ensure};
use bench_report::{Report, Value};
use chaos_tests::bench::process::{as_administrator, cli, output};
use harness::cluster::Cluster;

/// Prints five times in ms, sorted: from requesting the console with an empty cache until nothing on it is loading.
const FIRST_VIEW: &str = "
import { execSync } from 'node:child_process';
import { chromium } from '@playwright/test';

const executablePath = execSync('command -v chromium').toString().trim();
const browser = await chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-background-networking'] });
const times = [];
while (times.length < 5) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  const logIn = (token) => localStorage.setItem('carillon.login', JSON.stringify({ token, atMs: Date.now() }));
  await page.addInitScript(logIn, process.env.CARILLON_TOKEN);
  await page.goto(`https://${process.env.CARILLON_API.split(',')[0]}/`, { waitUntil: 'commit' });
  const isShown = () => document.querySelector('canvas') && !document.querySelector('.loading') && performance.now();
  times.push(await (await page.waitForFunction(isShown)).jsonValue());
  await page.close();
}
await browser.close();
console.log(JSON.stringify(times.sort((one, other) => one - other)));
";

#[derive(clap::Args, Debug)]
pub(crate) struct LookingArgs {
    /// Number of registered terminals, which are all owed one push
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    terminals: u64,
    /// Number of personal pushes in the campaign
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    texts: u64,
}

pub(crate) async fn run(LookingArgs { terminals, texts }: LookingArgs) -> Result<()> {
    let has_driver = Path::new("console/node_modules").is_dir();
    ensure!(has_driver, "console/node_modules is missing; run `make bench-looking` in a Carillon checkout");
    let (mut report, dir) = (Report::start(), tempfile::tempdir()?);
    let cluster = Cluster::start(dir.path(), 3, 0).await?;
    let terminal = |n| format!("tv-{n} fw=1.{} region={}\n", n % 5, n * 7 % 16);
    fs::write(dir.path().join("terminals"), (1..=terminals).map(terminal).collect::<String>())?;
    let text = |n| {
        format!(
            r#"{{"to": "terminal:tv-{n}", "topic": "sale", "payload": "Dear {n}", "label": "campaign=sale"}}"#
        ) + "\n"
    };
    fs::write(dir.path().join("texts"), (1..=texts).map(text).collect::<String>())?;
    let time = async |line: &str| {
        let began = Instant::now();
        output(cli(&cluster, line)?.args(["--timeout", "10m"])).await.map(|_| [began.elapsed()])
    };
    time("terminal register --from-file terminals").await?;
    let broad = cluster.command(&["push", "--to", "all", "--topic", "news", "--payload", "hello"]).await?;

    report.note(&format!("{terminals} terminals, {texts} texts."));
    report.add("sending the campaign", time("push --batch texts").await?);
    let mut browser = as_administrator(&cluster, "node");
    browser.current_dir("console").args(["--input-type=module", "--eval", FIRST_VIEW]);
    let [_, _, median, _, longest]: [f64; 5] = serde_json::from_str(&output(&mut browser).await?)?;
    report.add(
        "the console's first view: median of five; longest",
        [median, longest].map(|ms| Value(ms * 1e3, "µs")),
    );
    for (what, line) in [
        ("the newest 50 pushes", "pushes --limit 50"),
        ("all that one terminal was sent", "pushes --terminal tv-1 --since 7d --limit 0"),
        ("the push to all, by tag", &format!("explain {}", broad["push"])),
        ("the campaign's status", "status --label campaign=sale"),
        ("the campaign's reminder", "push --to pending:campaign=sale --topic sale --payload Last-day"),
        ("the campaign's recall", "cancel --label campaign=sale"),
    ] {
        report.add(what, time(line).await?);
    }
    cluster.stop().await
}
