//! Writes one backup to a store, verifies it, and deletes old ones. Everything here blocks.
//!
//! ```text
//!  tables ──► pipe ──► encryption ──► SHA-256 ──► store ──► read back ──► SHA-256
//!               └────► parsed as by a restore
//! ```
//! The node cannot decrypt a backup. So it checks the content before the encryption, and the stored bytes afterwards.

#![expect(deprecated, reason = "the keys of backups are X25519 keys, which are not post-quantum")]

use std::{
    io::{self, BufWriter, PipeReader, PipeWriter, Read, Write},
    thread,
};

use age::{Encryptor, x25519::Recipient};
use raft_store::recovery::backup::{Backup, BackupError};
use sha2::{Digest as _, Sha256};

use crate::{
    catalog::{CHECKSUM, Catalog, Entry, UNFINISHED},
    name::Name,
    stop::Stop,
    store::Store,
};

const UPLOAD_ID_LEN_MAX: u64 = 4_096;
/// The most backups that one job deletes. The next job continues.
const DELETIONS_MAX: usize = 500;

pub(crate) struct Job<'a> {
    pub store: &'a dyn Store,
    pub name: Name,
    pub stop: &'a Stop,
}

impl Job<'_> {
    /// Stores and verifies what `export` writes. If that fails, the files of this attempt are removed.
    pub(crate) fn take(
        &self,
        recipients: &[Recipient],
        export: impl FnOnce(PipeWriter) -> io::Result<()> + Send,
    ) -> io::Result<Entry> {
        // Leftovers may use the space that this backup needs. `prune` tries again, and reports a failure.
        let _ = self.remove_leftovers(&Catalog::new(self.store.list()?));
        let file = self.name.to_string();
        let (mut upload, id) = self.store.begin(&file)?;
        let stored = self.store.put(&format!("{file}{UNFINISHED}"), id.as_bytes()).and_then(|()| {
            let mut out = Summing::new(&mut upload, self.stop);
            encrypt(recipients, export, &mut out)?;
            let written = out.sum();
            upload.finish()?;
            self.verify(&file, written)
        });
        drop(upload);
        if stored.is_err() {
            // The next job removes what remains.
            let _ = self.discard(&file, &id);
        }
        Ok(Entry { name: self.name, len: Some(stored?), has_checksum: true, is_unfinished: true })
    }

    /// Deletes the oldest backups, so that `keep` remain. Call it only after the cluster has recorded this backup.
    pub(crate) fn prune(&self, keep: usize) -> io::Result<()> {
        let catalog = Catalog::new(self.store.list()?);
        let cleaned = self.remove_leftovers(&catalog);
        for name in catalog.expired(self.name, keep).into_iter().take(DELETIONS_MAX) {
            self.stop.check()?;
            // In this order, an interruption leaves a checksum, which the next job deletes.
            self.store.delete(&name.to_string())?;
            self.store.delete(&format!("{name}{CHECKSUM}"))?;
            tracing::info!(%name, "deleted an old backup");
        }
        cleaned
    }

    /// Reads the file back, stores its checksum, and returns its size.
    fn verify(&self, file: &str, written: (String, u64)) -> io::Result<u64> {
        let mut read = Summing::new(io::sink(), self.stop);
        // One byte more is enough to notice a longer file.
        io::copy(&mut self.store.read(file)?.0.take(written.1 + 1), &mut read)?;
        if read.sum() != written {
            return Err(io::Error::other("the backup differs from what was written when it is read back"));
        }
        let (checksum, len) = written;
        self.store.put(&format!("{file}{CHECKSUM}"), format!("{checksum}  {file}\n").as_bytes())?;
        Ok(len)
    }

    /// Removes all files of an attempt. The marker goes last, so that an interruption can be continued.
    fn discard(&self, file: &str, id: &str) -> io::Result<()> {
        self.store.abort(file, id)?;
        [CHECKSUM, "", UNFINISHED]
            .into_iter()
            .try_for_each(|suffix| self.store.delete(&format!("{file}{suffix}")))
    }

    fn remove_leftovers(&self, catalog: &Catalog) -> io::Result<()> {
        let remove = |entry: &Entry| {
            let marker = format!("{}{UNFINISHED}", entry.name);
            self.stop.check()?;
            if entry.is_verified() {
                return self.store.delete(&marker);
            }
            let mut id = String::new();
            self.store.read(&marker)?.0.take(UPLOAD_ID_LEN_MAX).read_to_string(&mut id)?;
            self.discard(&entry.name.to_string(), &id)
        };
        catalog.unfinished(self.name).take(DELETIONS_MAX).try_for_each(remove)
    }
}

/// Encrypts what `export` writes, and fails unless that is a complete backup.
fn encrypt(
    recipients: &[Recipient],
    export: impl FnOnce(PipeWriter) -> io::Result<()> + Send,
    out: impl Write,
) -> io::Result<()> {
    let encryptor = Encryptor::with_recipients(recipients.iter().map(|recipient| recipient as _));
    let encryptor = encryptor.map_err(|error| io::Error::other(error.to_string()))?;
    // The buffer takes the header, for which the library would garble an error.
    let mut out = encryptor.wrap_output(BufWriter::new(out))?;
    let (input, writer) = io::pipe()?;
    let (checked, exported) = thread::scope(|scope| {
        let thread = thread::Builder::new().name("backup-export".to_owned());
        // Health: the caller gets the outcome.
        let exporting = thread.spawn_scoped(scope, move || export(writer))?;
        // This closes the pipe in the end, which stops the export.
        let checked = Backup::open(Tee { input, out: &mut out }).and_then(Backup::verify);
        io::Result::Ok((
            checked,
            exporting.join().unwrap_or_else(|_| Err(io::Error::other("a thread panicked"))),
        ))
    })?;
    match (checked, exported) {
        (Err(BackupError::Io(error)), _) => Err(error),
        (_, Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(io::Error::other(format!("cannot read the tables: {error}")))
        }
        (Err(error), _) => Err(io::Error::other(format!("the export of the tables {error}"))),
        (Ok(_), _) => out.finish()?.flush(),
    }
}

/// A reader that also writes what it reads.
struct Tee<W> {
    input: PipeReader,
    out: W,
}

impl<W: Write> Read for Tee<W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.input.read(buffer)?;
        // With its own kind, the error could be mistaken for a damaged backup.
        self.out.write_all(&buffer[..len]).map_err(io::Error::other)?;
        Ok(len)
    }
}

/// A writer that computes the checksum and the size of its output, and fails once the stop is requested.
struct Summing<'a, W> {
    out: W,
    hash: Sha256,
    len: u64,
    stop: &'a Stop,
}

impl<'a, W> Summing<'a, W> {
    fn new(out: W, stop: &'a Stop) -> Self {
        Self { out, hash: Sha256::new(), len: 0, stop }
    }

    fn sum(self) -> (String, u64) {
        (self.hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect(), self.len)
    }
}

impl<W: Write> Write for Summing<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stop.check()?;
        let len = self.out.write(bytes)?;
        self.hash.update(&bytes[..len]);
        self.len += len as u64;
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests;
