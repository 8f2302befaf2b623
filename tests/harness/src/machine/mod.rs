//! Simulates a node's machine: a disk and clocks that can fail, and power that can be lost.
//!
//! The node preloads a library ([`chaos_sys`]) that fails or delays C library calls, fakes the time, and records file
//! operations, as set here.

mod journal;
mod power;

use std::{
    fs::{self, File},
    io::{self, Seek, SeekFrom},
    os::unix::fs::DirEntryExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
pub use chaos_sys::control::Trouble;
use chaos_sys::control::{CONTROL, Control, DATA, JOURNAL, REMOVED};
use rand::rngs::StdRng;

use self::journal::{Disk, Reader};
pub use self::power::Loss;

/// The simulated machine of one node, through which a test injects disk, clock and power faults.
#[derive(Debug)]
pub struct Machine {
    control: Control,
    library: PathBuf,
    data: PathBuf,
    journal: PathBuf,
    removed: PathBuf,
    reader: Reader,
}

impl Machine {
    /// Creates the machine of a node that keeps its data in `dir/data` and does not run yet.
    pub fn new(dir: &Path) -> Result<Self> {
        let machine = dir.join("machine");
        let data = dir.join("data");
        let removed = machine.join("removed");
        fs::create_dir_all(&removed)?;
        let library = machine.join("libchaos.so");
        fs::write(&library, chaos_sys::LIBRARY)?;
        let control = Control::create(&machine.join("control"))?;
        let journal = machine.join("journal");
        let reader = Reader::new(&Disk::as_it_is(&data)?);
        fs::write(&journal, "")?;
        Ok(Self { control, library, data, journal, removed, reader })
    }

    /// Returns the environment variables that make a process run on this machine.
    pub fn environment(&self) -> [(&'static str, &Path); 5] {
        [
            ("LD_PRELOAD", &self.library),
            (CONTROL, self.control.path()),
            (DATA, &self.data),
            (JOURNAL, &self.journal),
            (REMOVED, &self.removed),
        ]
    }

    /// Sets the magnitude of a fault, in the unit that its variant documents. 0 turns the fault off.
    pub fn set(&self, trouble: Trouble, how: i64) -> Result<()> {
        self.control.set(trouble, how).context("write to the control page of a node's machine")
    }

    /// Returns the current magnitude of a fault.
    pub fn how(&self, trouble: Trouble) -> Result<i64> {
        self.control.how(trouble).context("read the control page of a node's machine")
    }

    /// Returns how often a fault has affected the node.
    pub fn met(&self, trouble: Trouble) -> Result<i64> {
        self.control.met(trouble).context("read the control page of a node's machine")
    }

    /// Rewrites the disk to a state that a power loss could have left. Call this after killing the node.
    pub fn lose_power(&mut self, rng: &mut StdRng) -> Result<Loss> {
        self.read_journal()?;
        let left = self.reader.left(rng);
        let loss = power::rebuild(&self.data, &self.removed, &left, rng)?;
        self.sync()?;
        Ok(loss)
    }

    /// Treats the disk as synced, including the changes of other programs. The node must not be running.
    pub fn sync(&mut self) -> Result<()> {
        fs::write(&self.journal, "")?;
        self.reader = Reader::new(&Disk::as_it_is(&self.data)?);
        Ok(())
    }

    /// Drops the journal's incomplete last line, and records unjournalled changes. Call this before the node starts.
    pub fn prepare(&mut self) -> Result<()> {
        self.read_journal()?;
        File::options().write(true).open(&self.journal)?.set_len(self.reader.position)?;
        let disk = if self.data.exists() { Disk::as_it_is(&self.data)? } else { Disk::default() };
        self.reader.complete(&disk.names);
        Ok(())
    }

    /// Deletes the removed files that no power loss can restore. The node may be running.
    pub fn tidy(&mut self) -> Result<()> {
        // List the files before reading the journal, so that the journal covers each of them.
        let removed = fs::read_dir(&self.removed)?.collect::<io::Result<Vec<_>>>()?;
        self.read_journal()?;
        let needed = self.reader.needed();
        let mut useless = removed.iter().filter(|file| !needed.contains(&file.ino()));
        Ok(useless.try_for_each(|file| fs::remove_file(file.path()))?)
    }

    fn read_journal(&mut self) -> Result<()> {
        let mut journal = File::open(&self.journal)?;
        journal.seek(SeekFrom::Start(self.reader.position))?;
        self.reader.read(&io::read_to_string(journal)?).context("read the journal of a node's disk")
    }
}
