use std::fs;

use age::{Decryptor, x25519::Identity};
use raft_store::recovery::backup::back_up;
use tables::TablesOptions;
use tempfile::TempDir;

use super::*;
use crate::{Download, Location, S3Options, store::Upload};

struct Fixture {
    dir: TempDir,
    store: Box<dyn Store>,
    key: Identity,
    /// A backup of empty tables.
    content: Vec<u8>,
    stop: Stop,
}

impl Fixture {
    fn new() -> Self {
        let [dir, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (tables, _machine) = tables::open(data.path(), TablesOptions::default()).unwrap();
        let mut content = Vec::new();
        back_up(&tables, "test", 0, Vec::new(), u32::MAX, &mut content).unwrap();
        let location = Location::Directory(dir.path().to_owned());
        let store = crate::open(&location, &S3Options::default(), Stop::default()).unwrap();
        Self { dir, store, key: Identity::generate(), content, stop: Stop::default() }
    }

    fn job(&self, index: u64) -> Job<'_> {
        Job { store: &*self.store, name: name(index), stop: &self.stop }
    }

    fn take(&self, job: &Job<'_>, content: &[u8]) -> io::Result<Entry> {
        job.take(&[self.key.to_public()], |mut pipe| pipe.write_all(content))
    }

    fn complete(&self, index: u64, keep: usize) {
        self.take(&self.job(index), &self.content).unwrap();
        self.job(index).prune(keep).unwrap();
    }

    #[track_caller]
    fn holds_only(&self, indexes: &[u64]) {
        let files = fs::read_dir(&self.dir).unwrap();
        let mut files: Vec<_> = files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
        files.sort();
        let expected =
            indexes.iter().flat_map(|index| ["", CHECKSUM].map(|it| format!("{}{it}", name(*index))));
        assert_eq!(files, expected.collect::<Vec<_>>());
    }
}

fn name(index: u64) -> Name {
    Name { origin: 1, cluster: 1, index, taken_s: index }
}

/// Returns other bytes than it was given.
struct Damaging<'a>(&'a dyn Store);

impl Store for Damaging<'_> {
    fn probe(&self) -> io::Result<()> {
        self.0.probe()
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        self.0.list()
    }

    fn read(&self, file: &str) -> io::Result<Download> {
        let (mut content, len) = self.0.read(file)?;
        content.read_exact(&mut [0])?;
        Ok((Box::new(io::Cursor::new([0]).chain(content)), len))
    }

    fn put(&self, file: &str, content: &[u8]) -> io::Result<()> {
        self.0.put(file, content)
    }

    fn delete(&self, file: &str) -> io::Result<()> {
        self.0.delete(file)
    }

    fn begin(&self, file: &str) -> io::Result<(Box<dyn Upload + '_>, String)> {
        self.0.begin(file)
    }

    fn abort(&self, file: &str, id: &str) -> io::Result<()> {
        self.0.abort(file, id)
    }
}

#[test]
fn the_newest_backups_remain_and_decrypt_to_what_was_exported() {
    let fixture = Fixture::new();
    (1..=3).for_each(|index| fixture.complete(index, 2));
    fixture.holds_only(&[2, 3]);
    let decryptor = Decryptor::new(fixture.store.read(&name(3).to_string()).unwrap().0).unwrap();
    let mut content = Vec::new();
    decryptor.decrypt([&fixture.key as _].into_iter()).unwrap().read_to_end(&mut content).unwrap();
    assert_eq!(content, fixture.content);
}

#[test]
fn a_backup_that_is_cut_off_damaged_or_stopped_leaves_only_the_last_good_one() {
    let fixture = Fixture::new();
    fixture.complete(1, 1);
    let (whole, damaging, stopped) = (&fixture.content[..], Damaging(&*fixture.store), Stop::new().1);
    for (job, content, why) in [
        (fixture.job(2), &whole[..whole.len() - 1], "cut off"),
        (Job { store: &damaging, ..fixture.job(3) }, whole, "read back"),
        (Job { stop: &stopped, ..fixture.job(4) }, whole, "stopped"),
    ] {
        let error = fixture.take(&job, content).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
        fixture.holds_only(&[1]);
    }
}

#[test]
fn the_next_job_removes_what_a_crash_left_and_keeps_what_was_verified() {
    let fixture = Fixture::new();
    fixture.take(&fixture.job(1), &fixture.content).unwrap();
    for (index, is_uploaded) in [(2, false), (3, true)] {
        let (mut upload, id) = fixture.store.begin(&name(index).to_string()).unwrap();
        fixture.store.put(&format!("{}{UNFINISHED}", name(index)), id.as_bytes()).unwrap();
        upload.write_all(b"begun").unwrap();
        if is_uploaded {
            upload.finish().unwrap();
        }
    }
    fixture.complete(4, 9);
    fixture.holds_only(&[1, 4]);
}
