//! Starts the worker processes and exchanges messages with them. They are stopped when their handle is dropped.

use std::{env, process::Stdio, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, ChildStdin, ChildStdout, Command},
    sync::mpsc,
    time::timeout,
};

use crate::step::{Answer, Assignment, Order, Progress, Step, Tally};

/// The capacity of the queue of unread answers. A worker reports once a second, so the queue does not fill.
const ANSWERS_MAX: usize = 1024;
/// A worker is killed if it has not exited this long after its input was closed.
const END_WITHIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Workers {
    all: Vec<Worker>,
    answers: mpsc::Receiver<(usize, Result<Answer>)>,
}

#[derive(Debug)]
struct Worker {
    process: Child,
    input: ChildStdin,
    progress: Progress,
}

impl Workers {
    pub(crate) async fn start(assignments: &[Assignment]) -> Result<Self> {
        let (sender, answers) = mpsc::channel(ANSWERS_MAX);
        let mut workers = Self { all: Vec::new(), answers };
        for (number, assignment) in assignments.iter().enumerate() {
            let (worker, output) = Worker::start()?;
            workers.all.push(worker);
            tokio::spawn(listen(number, output, sender.clone()));
            workers.tell(number, assignment).await?;
        }
        Ok(workers)
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn pids(&self) -> impl Iterator<Item = u32> {
        self.all.iter().filter_map(|worker| worker.process.id())
    }

    pub(crate) async fn begin(&mut self, number: usize, step: Step) -> Result<()> {
        self.tell(number, &Order::Step(step)).await
    }

    /// Ends the current step of all workers.
    pub(crate) async fn stop(&mut self) -> Result<()> {
        for number in 0..self.all.len() {
            self.tell(number, &Order::Stop).await?;
        }
        Ok(())
    }

    /// Waits until any worker has finished its step. Cancel-safe.
    pub(crate) async fn done(&mut self) -> Result<Tally> {
        loop {
            let (number, answer) = self.answers.recv().await.context("all worker processes have exited")?;
            match answer.with_context(|| format!("worker {number}"))? {
                Answer::Progress(progress) => self.all[number].progress = progress,
                Answer::Done(tally) => return Ok(*tally),
                Answer::Failed(why) => bail!("worker {number} failed: {why}"),
            }
        }
    }

    /// Returns the sum of the workers' latest progress reports.
    pub(crate) fn progress(&self) -> Progress {
        let mut sum = Progress::default();
        for Worker { progress, .. } in &self.all {
            sum.connected += progress.connected;
            sum.published += progress.published;
            sum.received += progress.received;
        }
        sum
    }

    /// Lets the workers close their connections and exit.
    pub(crate) async fn end(self) {
        // Dropping the rest of each `Worker` closes its input.
        let processes: Vec<_> = self.all.into_iter().map(|worker| worker.process).collect();
        for mut process in processes {
            // A worker that does not exit is killed when `process` is dropped.
            let _ = timeout(END_WITHIN, process.wait()).await;
        }
    }

    async fn tell<T: serde::Serialize>(&mut self, number: usize, message: &T) -> Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        if let Err(error) = self.all[number].input.write_all(&line).await {
            // The worker has exited, and its last answer gives the reason.
            self.done().await?;
            return Err(error).with_context(|| format!("send a command to worker {number}"));
        }
        Ok(())
    }
}

impl Worker {
    fn start() -> Result<(Self, ChildStdout)> {
        let program = env::current_exe().context("find the path of this program")?;
        let mut process = Command::new(program)
            .arg("worker")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("start a worker process")?;
        let input = process.stdin.take();
        let output = process.stdout.take();
        let worker = Self {
            input: input.context("the worker process has no pipe for its input or output")?,
            process,
            progress: Progress::default(),
        };
        Ok((worker, output.context("the worker process has no pipe for its input or output")?))
    }
}

/// Forwards a worker's answers to the channel, and an error when the worker exits.
async fn listen(number: usize, output: ChildStdout, answers: mpsc::Sender<(usize, Result<Answer>)>) {
    let mut lines = BufReader::new(output).lines();
    loop {
        let answer = match lines.next_line().await {
            Ok(Some(line)) => serde_json::from_str(&line).context("the worker sent an invalid response"),
            Ok(None) => Err(anyhow!("the worker process has exited")),
            Err(error) => Err(error.into()),
        };
        let is_last = answer.is_err();
        if answers.send((number, answer)).await.is_err() || is_last {
            return;
        }
    }
}
