//! Encrypts and decrypts backups in the age format (<https://age-encryption.org/v1>), so the `age` program can decrypt
//! them too. Also holds the arguments that choose the keys.

#![expect(deprecated, reason = "the keys of backups are X25519 keys, which are not post-quantum")]

use std::{
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use age::{
    DecryptError, Decryptor, Encryptor, scrypt,
    secrecy::{ExposeSecret as _, SecretString},
    stream::StreamWriter,
    x25519,
};
use clap::Args;
use raft_store::recovery::backup::{Backup, BackupError};

use super::stored::{Opened, S3Args};
use crate::{
    cli::{
        Failure,
        input::files,
        output::{
            note,
            progress::{CountingReader, Progress, Unit},
        },
    },
    config::Config,
    private_file::write_secret,
};

pub(super) const AGE_MAGIC: &[u8] = b"age-encryption.org/";
/// The scrypt work factor for a passphrase, as the `age` program chooses it: about a second and 256 MiB.
const WORK: u8 = 18;
/// The highest work factor accepted from a file: 4 GiB of memory.
const WORK_MAX: u8 = 22;

/// How a backup is encrypted.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub(super) struct EncryptionArgs {
    /// Encrypt to this public key (age1…), or to those in @FILE, one per line; may be repeated
    ///
    /// This lets a backup job run without a key that can decrypt. `carillon backup key` creates a key pair, and X25519
    /// keys from age-keygen work too.
    #[arg(long = "recipient", value_name = "KEY")]
    recipients: Vec<String>,
    /// Encrypt with the passphrase in this file; takes about a second and 256 MiB of memory
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Do not encrypt; anyone who reads the file can then issue tokens and credentials, and read every message
    #[arg(long)]
    unencrypted: bool,
}

/// The backup to read, and the key or passphrase that decrypts it.
#[derive(Debug, Args)]
pub(in crate::cli) struct SourceArgs {
    /// The backup: a file, - for standard input, or s3://BUCKET/KEY
    ///
    /// A directory or s3://BUCKET/PREFIX stands for the newest backup that a cluster has stored there.
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// A file with the secret key of one of the backup's recipients
    #[arg(long, value_name = "FILE", conflicts_with = "passphrase_file")]
    identity: Option<PathBuf>,
    /// A file with the backup's passphrase
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Refuse the backup unless it has this cluster id, as `carillon backup` prints it
    #[arg(long, value_name = "ID")]
    cluster: Option<u64>,
    #[command(flatten)]
    s3: S3Args,
}

/// Where a backup is written.
pub(super) enum BackupWriter<W> {
    Encrypted(StreamWriter<W>),
    Plain(W),
}

impl EncryptionArgs {
    /// Returns `None` for `--unencrypted`.
    pub(super) fn encryptor(&self) -> Result<Option<Encryptor>, Failure> {
        let encryptor = if let Some(path) = &self.passphrase_file {
            let mut recipient = scrypt::Recipient::new(passphrase(path)?);
            recipient.set_work_factor(WORK);
            Encryptor::with_recipients([&recipient as _].into_iter())
        } else if !self.recipients.is_empty() {
            let named: Vec<_> =
                self.recipients.iter().map(|named| recipients(named)).collect::<Result<_, _>>()?;
            Encryptor::with_recipients(named.iter().flatten().map(|recipient| recipient as _))
        } else if self.unencrypted {
            return Ok(None);
        } else {
            return Err(Failure::Usage(
                "a backup holds the signing keys: encrypt it with --recipient KEY (`carillon backup key --out FILE` \
                 creates a key) or --passphrase-file FILE, or pass --unencrypted"
                    .to_owned(),
            ));
        };
        encryptor.map(Some).map_err(|error| Failure::Refused(format!("cannot encrypt the backup: {error}")))
    }
}

impl<W: Write> BackupWriter<W> {
    pub(super) fn new(encryptor: Option<Encryptor>, out: W) -> io::Result<Self> {
        match encryptor {
            Some(encryptor) => encryptor.wrap_output(out).map(Self::Encrypted),
            None => Ok(Self::Plain(out)),
        }
    }

    pub(super) fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Encrypted(out) => out.write_all(bytes),
            Self::Plain(out) => out.write_all(bytes),
        }
    }

    pub(super) fn finish(self) -> io::Result<()> {
        match self {
            Self::Encrypted(out) => out.finish()?.flush(),
            Self::Plain(mut out) => out.flush(),
        }
    }
}

impl SourceArgs {
    /// Opens the backup, decrypts it if necessary and reads its summary.
    ///
    /// `config` is that of the node to restore, if there is one.
    pub(in crate::cli) fn open(
        &self,
        config: Option<&Config>,
        progress: &Progress,
    ) -> Result<Backup<Box<dyn Read>>, Failure> {
        let mut input: Box<dyn Read> = match self.from.as_os_str() == "-" {
            true => Box::new(CountingReader(io::stdin(), progress.counter(None, Unit::Bytes))),
            false => {
                let Opened { content, len, chosen } =
                    self.s3.open_backup(&self.from, self.cluster, config)?;
                if let Some(url) = chosen {
                    note(&format!("the newest backup is {url}"));
                }
                Box::new(CountingReader(content, progress.counter(len, Unit::Bytes)))
            }
        };
        let mut first = Vec::new();
        let read = input.by_ref().take(AGE_MAGIC.len() as u64).read_to_end(&mut first);
        read.map_err(|error| self.failed(&error.into()))?;
        let is_encrypted = !first.is_empty() && AGE_MAGIC.starts_with(&first);
        let input: Box<dyn Read> = Box::new(io::Cursor::new(first).chain(input));
        let backup = Backup::open(if is_encrypted { self.decrypt(input)? } else { input });
        let backup = backup.map_err(|error| self.failed(&error))?;
        if !is_encrypted && (self.identity.is_some() || self.passphrase_file.is_some()) {
            return Err(
                self.refused("is not encrypted: if you expect that, omit --identity and --passphrase-file")
            );
        }
        let found = backup.summary().cluster.0;
        match self.cluster {
            Some(wanted) if wanted != found => Err(self.refused(&format!(
                "is a backup of another cluster, {found}: use a backup of cluster {wanted}, or correct --cluster"
            ))),
            _ => Ok(backup),
        }
    }

    pub(in crate::cli) fn failed(&self, error: &BackupError) -> Failure {
        self.refused(&error.to_string())
    }

    fn refused(&self, why: &str) -> Failure {
        match self.from.as_os_str() == "-" {
            true => Failure::Refused(format!("standard input {why}")),
            false => Failure::Refused(format!("{} {why}", self.from.display())),
        }
    }

    fn decrypt(&self, input: Box<dyn Read>) -> Result<Box<dyn Read>, Failure> {
        let decryptor = Decryptor::new(input).map_err(|error| self.undecrypted(error))?;
        let opened = match (decryptor.is_scrypt(), &self.passphrase_file, &self.identity) {
            (true, Some(path), _) => {
                let mut identity = scrypt::Identity::new(passphrase(path)?);
                identity.set_max_work_factor(WORK_MAX);
                decryptor.decrypt([&identity as _].into_iter())
            }
            (false, _, Some(path)) => decryptor.decrypt(identities(path)?.iter().map(|key| key as _)),
            (true, None, _) => {
                return Err(self.refused("is encrypted with a passphrase: give --passphrase-file FILE"));
            }
            (false, _, None) => {
                return Err(
                    self.refused("is encrypted: give the secret key of a recipient with --identity FILE")
                );
            }
        };
        Ok(Box::new(opened.map_err(|error| self.undecrypted(error))?))
    }

    fn undecrypted(&self, error: DecryptError) -> Failure {
        match error {
            DecryptError::NoMatchingKeys => self.refused(
                "is encrypted for another key, perhaps that of another cluster: give the --identity of one of its \
                 recipients",
            ),
            DecryptError::DecryptionFailed => {
                self.refused("cannot be decrypted with this passphrase: give the passphrase file that it was encrypted with")
            }
            DecryptError::Io(error) => self.failed(&error.into()),
            other => self.failed(&BackupError::Broken(other.to_string().replace('\n', " "))),
        }
    }
}

/// Writes a new secret key in the format of `age-keygen`, and returns the public key.
pub(super) fn make_key(path: &Path) -> Result<String, Failure> {
    if path.symlink_metadata().is_ok() {
        let why = "exists, and may be the only key to your backups: choose another file";
        return Err(Failure::Refused(format!("{} {why}", path.display())));
    }
    let key = x25519::Identity::generate();
    let public = key.to_public().to_string();
    write_secret(path, &format!("# public key: {public}\n{}", key.to_string().expose_secret()))?;
    Ok(public)
}

fn passphrase(path: &Path) -> Result<SecretString, Failure> {
    match files::read_secret(path)? {
        empty if empty.is_empty() => {
            Err(Failure::Refused(format!("{} is empty: write the passphrase into it", path.display())))
        }
        passphrase => Ok(passphrase.into()),
    }
}

fn recipients(named: &str) -> Result<Vec<x25519::Recipient>, Failure> {
    const WHAT: &str = "public key (age1…)";
    match named.strip_prefix('@') {
        Some(path) => keys(Path::new(path), WHAT),
        // The error does not quote the value, which may be a secret key.
        None => Ok(vec![named.trim().parse().map_err(|_| {
            Failure::Usage(format!(
                "--recipient must be a {WHAT} or @FILE: `carillon backup key` prints a public key"
            ))
        })?]),
    }
}

fn identities(path: &Path) -> Result<Vec<x25519::Identity>, Failure> {
    keys(path, "secret key (AGE-SECRET-KEY-1…)")
}

/// Reads one key per line, skipping comments.
fn keys<K: std::str::FromStr>(path: &Path, what: &str) -> Result<Vec<K>, Failure> {
    let wrong = |place: &str| {
        Failure::Refused(format!(
            "{}{place} has no {what}: `carillon backup key` creates one",
            path.display()
        ))
    };
    let text = carillon_text::read(path).map_err(|error| files::named(path, &error))?;
    let lines =
        text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let keys = lines.map(|(line, number)| line.parse().map_err(|_| wrong(&format!(", line {number}"))));
    let keys: Vec<K> = keys.collect::<Result<_, _>>()?;
    if keys.is_empty() { Err(wrong("")) } else { Ok(keys) }
}
