//! Stores backups in a directory. The library's file system store is not used, because these files must be private, and
//! must never replace another file or fill the node's own disk.
//!
//! Whoever has an admin token chooses the directory. So no directory is created, no link is followed while writing, and
//! the data directory is refused.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, ErrorKind, Write},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use rustix::fs::{Access, Advice, access, fadvise, fstatvfs};

use super::{Download, FILES_MAX, Store, Upload, too_many_files};
use crate::name::PREFIX;

/// Follows the name of a backup while it is being written.
const PARTIAL: &str = ".partial";
/// A backup is synced after this many bytes, so that the log's syncs on the same disk never wait for much more.
const SYNC_EVERY: usize = 8 * 1024 * 1024;

pub(super) struct Directory {
    path: PathBuf,
    /// Writing fails if the disk has fewer free bytes.
    free_min: u64,
}

impl Directory {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        match path.canonicalize() {
            Ok(real) if real.is_dir() => Ok(Self { path: real, free_min: 0 }),
            Ok(_) => Err(io::Error::other(format!("{} is not a directory", path.display()))),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(io::Error::other(format!("the directory {} does not exist", path.display())))
            }
            Err(error) => Err(named(path, &error)),
        }
    }

    /// Protects a node's data directory, and twice the reserve of its disk.
    pub(super) fn beside(self, data_dir: &Path, reserve: u64) -> io::Result<Self> {
        let data_dir = data_dir.canonicalize().map_err(|error| named(data_dir, &error))?;
        if self.path.starts_with(&data_dir) {
            let path = self.path.display();
            return Err(io::Error::other(format!(
                "{path} is within node.data_dir: choose another directory"
            )));
        }
        let shares_disk = self.path.metadata()?.dev() == data_dir.metadata()?.dev();
        Ok(Self { free_min: if shares_disk { reserve.saturating_mul(2) } else { 0 }, ..self })
    }

    fn create(&self, file: &str) -> io::Result<File> {
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.path.join(file));
        created.map_err(|error| self.unwritable(&error))
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }

    fn unwritable(&self, error: &io::Error) -> io::Error {
        let hint = match error.kind() {
            ErrorKind::ReadOnlyFilesystem => {
                "; under systemd, add the directory to the unit's ReadWritePaths"
            }
            _ => "",
        };
        io::Error::other(format!("cannot write to {}: {error}{hint}", self.path.display()))
    }
}

impl Store for Directory {
    fn probe(&self) -> io::Result<()> {
        let needed = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
        access(&self.path, needed).map_err(|error| self.unwritable(&error.into()))
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(|error| named(&self.path, &error))? {
            let entry = entry?;
            let Some(name) = entry.file_name().into_string().ok().filter(|name| name.starts_with(PREFIX))
            else {
                continue;
            };
            match entry.metadata() {
                Ok(_) if files.len() == FILES_MAX => return Err(too_many_files()),
                Ok(found) if found.is_file() => files.push((name, found.len())),
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(named(&entry.path(), &error));
                }
                // Not a regular file, or deleted meanwhile.
                _ => {}
            }
        }
        Ok(files)
    }

    fn read(&self, file: &str) -> io::Result<Download> {
        let path = self.path.join(file);
        let file = File::open(&path).map_err(|error| named(&path, &error))?;
        let len = file.metadata()?.len();
        Ok((Box::new(file), len))
    }

    fn put(&self, file: &str, content: &[u8]) -> io::Result<()> {
        let mut file = self.create(file)?;
        let written = file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| self.sync());
        written.map_err(|error| self.unwritable(&error))
    }

    fn delete(&self, file: &str) -> io::Result<()> {
        let path = self.path.join(file);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(named(&path, &error)),
            _ => Ok(()),
        }
    }

    fn begin(&self, file: &str) -> io::Result<(Box<dyn Upload + '_>, String)> {
        let partial = self.create(&format!("{file}{PARTIAL}"))?;
        Ok((
            Box::new(PartialFile { directory: self, name: file.to_owned(), partial, unsynced: 0 }),
            String::new(),
        ))
    }

    fn abort(&self, file: &str, _: &str) -> io::Result<()> {
        self.delete(&format!("{file}{PARTIAL}"))
    }
}

struct PartialFile<'a> {
    directory: &'a Directory,
    name: String,
    partial: File,
    unsynced: usize,
}

impl Write for PartialFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced == 0 && self.directory.free_min > 0 {
            let disk = fstatvfs(&self.partial)?;
            if disk.f_bavail.saturating_mul(disk.f_frsize) < self.directory.free_min {
                let why =
                    "the disk also holds node.data_dir, and has less than twice storage.disk_reserve free";
                return Err(self.directory.unwritable(&io::Error::other(why)));
            }
        }
        self.partial.write_all(bytes).map_err(|error| self.directory.unwritable(&error))?;
        self.unsynced += bytes.len();
        if self.unsynced >= SYNC_EVERY {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        self.partial.sync_all().map_err(|error| self.directory.unwritable(&error))?;
        // The verification then reads the disk instead of the cache, if the file system follows the advice.
        let _ = fadvise(&self.partial, 0, None, Advice::DontNeed);
        Ok(())
    }
}

impl Upload for PartialFile<'_> {
    fn finish(&mut self) -> io::Result<()> {
        self.flush()?;
        let Self { directory, name, .. } = self;
        let renamed =
            fs::rename(directory.path.join(format!("{name}{PARTIAL}")), directory.path.join(&*name));
        renamed.and_then(|()| directory.sync()).map_err(|error| directory.unwritable(&error))
    }
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn refusal(path: &Path, data_dir: &Path) -> String {
        Directory::open(path).and_then(|it| it.beside(data_dir, 0)).err().expect("refused").to_string()
    }

    #[test]
    fn the_directory_must_exist_outside_the_data_directory() {
        let root = tempfile::tempdir().unwrap();
        let [data, link, missing] = ["data", "link", "missing"].map(|name| root.path().join(name));
        fs::create_dir_all(data.join("log")).unwrap();
        symlink(data.join("log"), &link).unwrap();
        assert!(refusal(&data, &data).contains("within node.data_dir"));
        assert!(refusal(&link, &data).contains("within node.data_dir"));
        assert!(refusal(&missing, &data).contains("does not exist") && !missing.exists());
    }

    #[test]
    fn a_link_is_neither_listed_nor_written_through() {
        let root = tempfile::tempdir().unwrap();
        let other = root.path().join("other");
        fs::write(&other, "kept").unwrap();
        for link in ["carillon-a", "carillon-a.partial"] {
            symlink(&other, root.path().join(link)).unwrap();
        }
        let directory = Directory::open(root.path()).unwrap();
        assert!(directory.list().unwrap().is_empty());
        assert!(directory.put("carillon-a", b"new").is_err() && directory.begin("carillon-a").is_err());
        assert_eq!(fs::read_to_string(other).unwrap(), "kept");
    }

    #[test]
    fn a_backup_does_not_use_up_the_reserve_of_the_nodes_disk() {
        let [backups, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let directory = Directory::open(backups.path()).unwrap().beside(data.path(), u64::MAX).unwrap();
        let error = directory.begin("a").unwrap().0.write_all(b"x").unwrap_err();
        assert!(error.to_string().contains("storage.disk_reserve"), "{error}");
    }
}
