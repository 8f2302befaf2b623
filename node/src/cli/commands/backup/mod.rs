//! `carillon backup`: streams a backup from the leader into a file, and verifies it while writing. The subcommands
//! `key`, `verify` and `list --from` need no cluster.

pub(super) mod encryption;
mod stored;

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read, Write},
    path::{Path, PathBuf},
};

use age::Encryptor;
use clap::{Args, Subcommand};
use cluster_grpc::admin::{BackupPart, BackupRequest};
use cluster_proto::Level;
use raft_store::recovery::backup::{Backup, BackupError, MAGIC, Summary};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use self::encryption::{BackupWriter, EncryptionArgs, SourceArgs};
use crate::{
    cli::{
        Failure,
        client::{self, Client, args::ClientArgs, rpc},
        output::{
            Out, note,
            progress::{Counter, Progress, Unit},
            time,
        },
    },
    private_file::PrivateFile,
};

/// How many parts of the stream may wait to be written.
const PARTS_MAX: usize = 16;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// The file to write (mode 0600), or - for standard output; the file appears only when it is complete
    #[arg(long, value_name = "FILE", required = true)]
    out: Option<PathBuf>,
    #[command(flatten)]
    seal: EncryptionArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Create a key pair for backups: write the secret key to a file, and print the public key
    Key {
        /// The file for the secret key (mode 0600); store it away from the cluster
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Read a whole backup, verify its digest, and print its cluster, time, log position and digest
    Verify(Box<SourceArgs>),
    /// List the backups at the cluster's backup.url, as the leader finds them
    List(stored::ListArgs),
    /// Make the cluster store a backup at backup.url now, and wait until it is verified
    ///
    /// The backup counts towards backup.keep, and continues if the command is interrupted.
    Now,
}

/// A backup that was read to its end.
struct Checked {
    summary: Summary,
    digest: u128,
}

pub(super) fn run(mut args: BackupArgs, shared: &ClientArgs) -> Result<(), Failure> {
    let Some(command) = args.command.take() else { return super::call(shared, args, take) };
    let mut out = shared.csv_layout.map_or_else(|| Out::new(shared.json), Out::csv);
    match command {
        BackupCommand::Now => super::call(shared, (), stored::now),
        BackupCommand::List(list) => match &list.from {
            Some(from) => stored::list_directly(from, &list, &mut out).and_then(|()| out.finish()),
            None => super::call(shared, (), stored::list),
        },
        BackupCommand::Key { out: path } => {
            let public = encryption::make_key(&path)?;
            out.result(&json!({ "recipient": public }), || public.clone())
        }
        BackupCommand::Verify(source) => {
            let progress = Progress::start("verifying");
            let checked =
                Checked::read(source.open(None, &progress)?).map_err(|error| source.failed(&error))?;
            drop(progress);
            out.result(&checked.json(), || checked.words())
        }
    }
}

async fn take(args: BackupArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let path = args.out.filter(|path| path.as_os_str() != "-");
    if path.is_none() && io::stdout().is_terminal() {
        return Err(Failure::Usage(
            "--out - would write the backup to a terminal: pipe the output, or give a file name".to_owned(),
        ));
    }
    if let Some(path) = path.as_ref().filter(|path| path.metadata().is_ok_and(|found| !found.is_file())) {
        let why = "is not a regular file: give a file name, or - for standard output";
        return Err(Failure::Usage(format!("--out {} {why}", path.display())));
    }
    if let Some(path) = path.as_ref().filter(|path| holds_something_else(path)) {
        return Err(Failure::Refused(format!(
            "{} exists and is not a backup: choose another file",
            path.display()
        )));
    }
    let progress = Progress::start("backing up");
    let encryptor = args.seal.encryptor()?;
    let file = path.as_deref().map(PrivateFile::create).transpose()?;
    let request = BackupRequest { known_level: Level::NEWEST.number() };
    let parts = client.call(request, rpc!(cluster.backup)).await?;
    let (sender, received) = mpsc::channel(PARTS_MAX);
    let writing = tokio::task::spawn_blocking(move || match file {
        Some(mut file) => write(received, encryptor, &mut file).and_then(|checked| {
            file.finish()?;
            Ok(checked)
        }),
        None => write(received, encryptor, io::stdout().lock()),
    });
    let passed = pass_on(parts, sender, progress.counter(None, Unit::Bytes)).await;
    let written = writing.await.map_err(|error| Failure::Refused(error.to_string()))?;
    drop(progress);
    // A file that passed verification is good, even if the call then ended with an error.
    let checked = written.map_err(|failure| {
        let why = passed.err().map_or(failure, |status| client::refused(&status));
        Failure::Refused(format!("no backup was made: {why}"))
    })?;
    match path {
        Some(_) => return out.result(&checked.json(), || checked.words()),
        None if out.is_json() => note(&checked.json().to_string()),
        None => note(&checked.words()),
    }
    Ok(())
}

/// Returns whether `path` exists and is not a backup. A typo must not overwrite, for example, the only key to all
/// backups.
fn holds_something_else(path: &Path) -> bool {
    let mut first = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut first));
    read.is_ok() && !MAGIC.starts_with(&first) && !encryption::AGE_MAGIC.starts_with(&first)
}

/// Passes the parts of the stream to the writer, until the stream ends or the writer stops.
async fn pass_on(
    mut parts: Streaming<BackupPart>,
    sender: mpsc::Sender<Vec<u8>>,
    received: Counter,
) -> Result<(), Status> {
    while let Some(part) = parts.message().await? {
        received.add(part.data.len());
        if sender.send(part.data).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Writes the backup, and verifies it on the way as a restore would.
fn write(
    parts: mpsc::Receiver<Vec<u8>>,
    encryptor: Option<Encryptor>,
    out: impl Write,
) -> Result<Checked, Failure> {
    let unwritten = |error| Failure::Refused(format!("cannot write the backup: {error}"));
    let out = BackupWriter::new(encryptor, out).map_err(unwritten)?;
    let mut copy = Copy { parts, part: io::Cursor::default(), out };
    let checked = Backup::open_any_level(&mut copy).and_then(Checked::read).map_err(|error| match error {
        BackupError::Io(error) => unwritten(error),
        BackupError::Broken(why) => {
            Failure::Refused(format!("the backup did not arrive complete ({why}): run the command again"))
        }
        other => Failure::Refused(format!("the data that the cluster sent {other}")),
    })?;
    copy.out.finish().map_err(unwritten)?;
    Ok(checked)
}

/// A reader of the stream that also writes each part to the output.
struct Copy<W> {
    parts: mpsc::Receiver<Vec<u8>>,
    part: io::Cursor<Vec<u8>>,
    out: BackupWriter<W>,
}

impl<W: Write> Read for Copy<W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.position() == self.part.get_ref().len() as u64 {
            let Some(part) = self.parts.blocking_recv() else { return Ok(0) };
            self.out.write_all(&part).map_err(io::Error::other)?;
            self.part = io::Cursor::new(part);
        }
        self.part.read(buffer)
    }
}

impl Checked {
    fn read(backup: Backup<impl Read>) -> Result<Self, BackupError> {
        Ok(Self { summary: backup.summary().clone(), digest: backup.verify()? })
    }

    fn json(&self) -> Value {
        let mut json = described(&self.summary);
        json["digest"] = format!("{:032x}", self.digest).into();
        json
    }

    fn words(&self) -> String {
        format!("a complete {}\ndigest {:032x}", in_words(&self.summary), self.digest)
    }
}

pub(super) fn described(summary: &Summary) -> Value {
    json!({
        "cluster": summary.cluster.0,
        "taken_at_ms": summary.taken_at_ms,
        "version": summary.version,
        "level": summary.level,
        "log_index": summary.index,
        "last_push": summary.last_push.0,
        "terminals": summary.terminals,
    })
}

pub(super) fn in_words(summary: &Summary) -> String {
    let Summary { cluster, taken_at_ms, version, index, last_push, terminals, .. } = summary;
    format!(
        "backup of cluster {}, taken {} by carillon {version}\nlog index {index}, last push {last_push}, {terminals} \
         registered terminals",
        cluster.0,
        time(*taken_at_ms)
    )
}
