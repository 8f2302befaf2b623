//! The growth case that imports the devices of another push service.

use std::{
    fs::File,
    io::{BufWriter, Write as _},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use rand::{
    RngExt as _, SeedableRng as _,
    distr::{Alphanumeric, SampleString as _},
    rngs::StdRng,
};
use tokio::time::timeout;
use wake_mocks::{Kind, Mock};

use super::site::{Cost, Site};
use crate::bench::process::resident;

const TIME_MAX: Duration = Duration::from_secs(120);
const MEMORY_MAX: u64 = 200 << 20;

pub(super) async fn one_signal(site: &Site, rows: u32) -> Result<Cost> {
    write_export(File::create(site.dir.join("export.csv"))?, rows)?;
    let mut memory = 0;
    let cost = site.measure(async {
        let mut command = site.prepare("import export.csv")?.stdout(Stdio::null()).spawn()?;
        let pid = command.id().context("the command has ended")?;
        loop {
            memory = resident(pid).map_or(memory, |[_, peak]| peak);
            if let Ok(status) = timeout(Duration::from_millis(50), command.wait()).await {
                ensure!(status?.success(), "the import failed");
                return Ok(());
            }
        }
    });
    let cost = cost.await?;
    let counted = site.json("push --to address:native --ignore-opt-out --topic a --dry-run").await?;
    ensure!(counted["audience"] == rows, "not all addresses were imported: {counted}");
    ensure!(
        cost.took <= TIME_MAX && memory < MEMORY_MAX,
        "{rows} rows took {:.1?} and {} MiB",
        cost.took,
        memory >> 20
    );
    Ok(Cost { command_memory: Some(memory), ..cost })
}

/// Half of the devices are Android phones, 30 % iPhones and 20 % browsers. A user has two, and every tenth has opted out.
fn write_export(file: File, rows: u32) -> Result<()> {
    let browser = Mock::start().device(Kind::WebPush);
    let keys = format!("{},{}", browser.p256dh(), browser.auth());
    let (mut file, mut random) = (BufWriter::new(file), StdRng::seed_from_u64(0));
    writeln!(
        file,
        "id,identifier,device_type,web_p256,web_auth,language,timezone_id,tags,invalid_identifier,external_user_id"
    )?;
    for n in 0..rows {
        let [id, high, low] = random.random::<[u128; 3]>();
        let token = Alphanumeric.sample_string(&mut random, 134);
        let address = match n % 10 {
            0..5 => format!("{n:022}:APA91b{token},1,,"),
            5..8 => format!("{high:032x}{low:032x},0,,"),
            _ => format!("https://push.example.com/{token},5,{keys}"),
        };
        let place = ["en,America/New_York", "de,Europe/Berlin", "pt,America/Sao_Paulo"][n as usize % 3];
        let tags = format!(r#""{{""level"":""{}"",""city"":""c{}"",""news"":""yes""}}""#, n % 7, n % 500);
        writeln!(file, "{id:032x},{address},{place},{tags},{},user-{}", random.random_ratio(1, 10), n / 2)?;
    }
    // Otherwise the node's commits would wait while this file is written to their disk.
    Ok(file.into_inner()?.sync_all()?)
}
