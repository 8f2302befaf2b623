//! The setup of a growth case: one node, an app that is loaded through the command line, and a terminal of another app.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use cluster_grpc::admin::{Audience, PushRequest, audience::Of};
use cluster_proto::Level;
use harness::cluster::{Cluster, Listeners, Node, Setup, find_binary};
use tokio::{
    process::Command,
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    api::Api,
    bench::process::{cli, output},
    terminal::connection::{Connection, Incoming, Login},
};

pub(super) const APP: &str = "grows";
/// Shorter than the allowed wait, so that no longer stall can fall between two pushes.
const PUSH_EVERY: Duration = Duration::from_millis(200);
const LIMIT: Duration = Duration::from_secs(600);

/// The cost of the measured part of a case.
#[derive(Debug)]
pub(super) struct Cost {
    pub(super) cpu: Duration,
    pub(super) took: Duration,
    /// The CPU time of the longest log entry, possibly one of the preparation.
    pub(super) longest_entry: Duration,
    /// The longest time from a push of the other app to its terminal.
    pub(super) waited: Duration,
    /// The largest resident memory of the command line in bytes, if the case measures that.
    pub(super) command_memory: Option<u64>,
}

pub(super) struct Site {
    cluster: Cluster,
    pub(super) dir: PathBuf,
}

impl Site {
    pub(super) async fn start(
        dir: &Path,
        binary: PathBuf,
        edges: u64,
        settings: &'static str,
    ) -> Result<Self> {
        let listeners = Listeners { anonymous: true, websocket: false };
        let cluster =
            Cluster::start_from(dir, &Setup { binary, control: 1, edges, listeners, settings }).await?;
        let site = Self { cluster, dir: dir.to_owned() };
        site.command(&format!("app create {APP}")).await?;
        Ok(site)
    }

    /// Restarts the node with the program under test. At either size, the prepared data is then on disk and not in memory.
    pub(super) async fn restart(&mut self) -> Result<()> {
        self.cluster.node(1).stop().await?;
        self.cluster.set_binary(&find_binary()?);
        self.cluster.heal()?;
        self.cluster.wait_ready().await?;
        self.wait_idle().await
    }

    pub(super) async fn stop(self) -> Result<()> {
        self.cluster.stop().await?;
        Ok(fs::remove_dir_all(self.dir)?)
    }

    /// Runs `carillon` with these words, and returns its output.
    pub(super) async fn command(&self, line: &str) -> Result<String> {
        output(&mut self.prepare(line)?).await
    }

    /// Returns `carillon` with these words, in [`Self::dir`].
    pub(super) fn prepare(&self, line: &str) -> Result<Command> {
        let mut command = cli(&self.cluster, line)?;
        command.env("CARILLON_APP", APP);
        Ok(command)
    }

    pub(super) async fn json(&self, line: &str) -> Result<serde_json::Value> {
        Ok(serde_json::from_str(&self.command(&format!("{line} --json")).await?)?)
    }

    /// Waits until the node has finished the flushes, compactions and scans that the preparation has caused.
    pub(super) async fn wait_idle(&self) -> Result<()> {
        loop {
            let before = self.cpu().await?;
            sleep(5 * PUSH_EVERY).await;
            if self.cpu().await? - before < PUSH_EVERY / 2 {
                return Ok(());
            }
        }
    }

    /// Makes the node write the rows of recent pushes, which number `targets`. The node keeps recent rows in memory until
    /// later entries file them, which would make only the smaller size cheap.
    pub(super) async fn file_recent_pushes(&self, targets: u32) -> Result<()> {
        sleep(Duration::from_secs(2)).await;
        for _ in 0..=targets / 8_000 {
            self.command("terminal register beside --app default").await?;
        }
        self.wait_idle().await
    }

    pub(super) async fn wait_raised(&self) -> Result<()> {
        let api = Api::patient(&self.cluster, LIMIT)?;
        while api.cluster_status().await?.level < Level::NEWEST.number() {
            sleep(PUSH_EVERY).await;
        }
        Ok(())
    }

    /// Registers `t0` and so on, spread evenly over `parts` values of the tag `part`.
    pub(super) async fn register(&self, count: u32, parts: u32) -> Result<()> {
        fs::write(
            self.dir.join("list"),
            (0..count).map(|n| format!("t{n} part={}\n", n % parts)).collect::<String>(),
        )?;
        self.command("terminal register --from-file list").await.map(drop)
    }

    /// Like [`Self::register`], with one of 25 time zones for each.
    pub(super) async fn register_in_zones(&self, count: u32) -> Result<()> {
        let line = |n: u32| format!("t{n},Etc/GMT{:+}\n", i64::from(n % 25) - 12);
        fs::write(
            self.dir.join("list.csv"),
            format!("id,time_zone\n{}", (0..count).map(line).collect::<String>()),
        )?;
        self.command("terminal register --from-file list.csv --profile-columns").await.map(drop)
    }

    /// Like [`Self::register`] in seven parts, with the alias that `user` returns for each.
    pub(super) async fn register_users(&self, count: u32, user: impl Fn(u32) -> String) -> Result<()> {
        let lines: String = (0..count).map(|n| format!("t{n},{},{}\n", user(n), n % 7)).collect();
        fs::write(self.dir.join("list.csv"), format!("id,alias,part\n{lines}"))?;
        self.command("terminal register --from-file list.csv").await.map(drop)
    }

    /// Connects `t0` and so on to the last node, without persistent sessions, and subscribes each to these filters.
    pub(super) async fn subscribers(&self, count: u32, filters: &[String]) -> Result<Vec<Connection>> {
        let mut connections = self.connect(count, false).await?;
        subscribe(&mut connections, filters).await?;
        Ok(connections)
    }

    /// Connects `t0` and so on to the last node.
    pub(super) async fn connect(&self, count: u32, persistent: bool) -> Result<Vec<Connection>> {
        self.connect_with(count, |login| Connection::v5(&Login { persistent, ..login })).await
    }

    /// Like [`Self::connect`], with the connection that `connection_of` returns for each login.
    pub(super) async fn connect_with(
        &self,
        count: u32,
        connection_of: impl Fn(Login) -> Connection,
    ) -> Result<Vec<Connection>> {
        fs::write(self.dir.join("ids"), (0..count).map(|n| format!("t{n}\n")).collect::<String>())?;
        self.command("terminal credential --from-file ids --out credentials").await?;
        let credentials = fs::read_to_string(self.dir.join("credentials"))?;
        let node = self.cluster.nodes.last().context("no node")?;
        let mut connections = Vec::new();
        for line in credentials.lines() {
            let [id, _, token] = line.split(' ').collect::<Vec<_>>()[..] else {
                bail!("a credential has three fields")
            };
            let login = Login {
                id: id.to_owned(),
                token: Some(token.to_owned()),
                address: node.at(node.ports.mqtt),
                persistent: false,
                will: None,
            };
            let mut connection = connection_of(login).with_keep_alive(LIMIT);
            while !matches!(connection.next().await?, Incoming::Connected { .. }) {}
            connections.push(connection);
        }
        Ok(connections)
    }

    pub(super) async fn kill_edge(&mut self) -> Result<()> {
        self.cluster.node(2).kill().await
    }

    pub(super) async fn wait_logged(&self, text: &str) -> Result<()> {
        while !self.node().log()?.contains(text) {
            sleep(PUSH_EVERY).await;
        }
        Ok(())
    }

    /// Repeats a command until its output lacks `text`.
    pub(super) async fn wait_without(&self, line: &str, text: &str) -> Result<()> {
        while self.command(line).await?.contains(text) {
            sleep(PUSH_EVERY).await;
        }
        Ok(())
    }

    /// Waits until a push has an audience, of which `count` terminals are pending.
    pub(super) async fn wait_pending(&self, push: &str, count: u64) -> Result<()> {
        self.wait_status(push, |status| status["audience"] != 0 && status["pending"] == count).await
    }

    pub(super) async fn wait_status(
        &self,
        push: &str,
        is_reached: impl Fn(&serde_json::Value) -> bool,
    ) -> Result<()> {
        while !is_reached(&self.json(&format!("status {push}")).await?) {
            sleep(PUSH_EVERY).await;
        }
        Ok(())
    }

    /// Sends `count` pushes, and returns the id of the last. In `fields`, `{i}` is the index and `{n}` the index modulo 1,000.
    pub(super) async fn push(&self, count: u32, fields: &str) -> Result<String> {
        let line = |i: u32| {
            let fields = fields.replace("{n}", &(i % 1_000).to_string()).replace("{i}", &i.to_string());
            format!("{{\"topic\": \"a\", {fields}}}\n")
        };
        fs::write(self.dir.join("batch"), (0..count).map(line).collect::<String>())?;
        let answers = self.command("push --batch batch").await?;
        Ok(answers
            .rsplit("push ")
            .next()
            .and_then(|last| last.split(' ').next())
            .context("no answer")?
            .to_owned())
    }

    /// Sends a push to a terminal that is owed no other, and connects the terminal until the push has arrived.
    pub(super) async fn catch_up(&self, terminal: &str) -> Result<()> {
        self.command(&format!("push --to terminal:{terminal} --topic a")).await?;
        let credential = self.command(&format!("terminal credential {terminal}")).await?;
        let token = credential.split('"').skip_while(|word| *word != "token").nth(2).context("no token")?;
        receive(&mut self.connection(terminal, Some(token.to_owned()))).await
    }

    /// Deletes an app, and waits until its name is free.
    pub(super) async fn delete_app(&self, app: &str) -> Result<()> {
        self.command(&format!("app delete {app} --confirm {app}")).await?;
        while self.command(&format!("app create {app}")).await.is_err() {
            sleep(PUSH_EVERY).await;
        }
        Ok(())
    }

    /// Waits until the status of this push is gone.
    pub(super) async fn wait_purged(&self, push: &str) -> Result<()> {
        loop {
            match self.command(&format!("status {push}")).await {
                Ok(_) => sleep(PUSH_EVERY).await,
                Err(error) if error.to_string().contains("PUSH_NOT_FOUND") => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) async fn measure(&self, work: impl Future<Output = Result<()>>) -> Result<Cost> {
        self.command("terminal register beside --app default").await?;
        let api = Api::patient(&self.cluster, LIMIT)?;
        let mut beside = self.connection("beside", None);
        let audience = Some(Audience { of: Some(Of::Expression("terminal:beside".to_owned())) });
        let push = PushRequest { audience, topic: "a".to_owned(), qos: 1, ..PushRequest::default() };
        let mut wait = async || {
            let began = Instant::now();
            api.push_at(0, push.clone()).await?;
            receive(&mut beside).await.map(|()| began.elapsed())
        };
        wait().await?;
        let done = watch::Sender::new(false);
        let cpu = self.cpu().await?;
        let began = Instant::now();
        let work = async {
            timeout(LIMIT, work).await.context("the command timed out")??;
            done.send_replace(true);
            anyhow::Ok((self.cpu().await? - cpu, began.elapsed()))
        };
        let waits = async {
            let mut longest = Duration::ZERO;
            while !*done.borrow() {
                longest = longest.max(wait().await?);
                sleep(PUSH_EVERY).await;
            }
            Ok(longest)
        };
        let ((cpu, took), waited) = tokio::try_join!(Box::pin(work), Box::pin(waits))?;
        let longest_entry =
            Duration::from_secs_f64(self.node().metric("carillon_apply_longest_seconds").await?);
        Ok(Cost { cpu, took, longest_entry, waited, command_memory: None })
    }

    /// Returns the node's CPU time from its metric. The kernel's ticks of 10 ms would be too coarse for the smaller size.
    async fn cpu(&self) -> Result<Duration> {
        Ok(Duration::from_secs_f64(self.node().metric("process_cpu_seconds_total").await?))
    }

    fn connection(&self, id: &str, token: Option<String>) -> Connection {
        let address = self.node().at(self.node().ports.mqtt);
        Connection::v5(&Login { id: id.to_owned(), token, address, persistent: false, will: None })
    }

    fn node(&self) -> &Node {
        &self.cluster.nodes[0]
    }
}

pub(super) async fn subscribe(connections: &mut [Connection], filters: &[String]) -> Result<()> {
    for connection in connections {
        for some in filters.chunks(500) {
            connection.subscribe(some)?;
            while !matches!(connection.next().await?, Incoming::Subscribed) {}
        }
    }
    Ok(())
}

pub(super) async fn receive(connection: &mut Connection) -> Result<()> {
    loop {
        if let Incoming::Message { receipt, .. } = connection.next().await? {
            return connection.acknowledge(&receipt);
        }
    }
}
