//! The file operations that backups need, on a directory or a bucket. All of them block.

mod directory;
mod s3;

use std::io::{self, Read, Write};

use self::{directory::Directory, s3::Bucket};
use crate::{
    location::Location,
    settings::{S3Options, Settings},
    stop::Stop,
};

/// The most files that a listing returns.
const FILES_MAX: usize = 100_000;

/// The content of a file, and its size in bytes.
pub type Download = (Box<dyn Read>, u64);

/// A directory, or a prefix in a bucket. File names have no slashes, and errors contain no secret.
pub trait Store {
    /// Checks cheaply that the store can be used.
    fn probe(&self) -> io::Result<()>;
    /// Returns the name and size of each file whose name begins like that of a backup.
    fn list(&self) -> io::Result<Vec<(String, u64)>>;
    /// Opens a file.
    fn read(&self, file: &str) -> io::Result<Download>;
    /// Durably creates a small file.
    fn put(&self, file: &str, content: &[u8]) -> io::Result<()>;
    /// Deletes a file, if it exists.
    fn delete(&self, file: &str) -> io::Result<()>;
    /// Begins a large file, which appears only when the upload is finished. Also returns the id for [`Self::abort`].
    fn begin(&self, file: &str) -> io::Result<(Box<dyn Upload + '_>, String)>;
    /// Discards an upload, if it still exists. Another process may have begun it.
    fn abort(&self, file: &str, id: &str) -> io::Result<()>;
}

/// A file that is being written.
pub trait Upload: Write {
    /// Makes the file durable and visible.
    fn finish(&mut self) -> io::Result<()>;
}

/// Opens a location. Call this, and drop the result, outside of async code.
pub fn open(location: &Location, s3: &S3Options, stop: Stop) -> io::Result<Box<dyn Store>> {
    Ok(match location {
        Location::Directory(path) => Box::new(Directory::open(path)?),
        Location::Bucket { bucket, prefix } => Box::new(Bucket::open(bucket, prefix, s3, stop)?),
    })
}

/// Like [`open`], for the node that has these settings.
pub(crate) fn open_on_node(settings: &Settings, stop: Stop) -> io::Result<Box<dyn Store>> {
    match settings.location().map_err(io::Error::other)? {
        Location::Directory(path) => {
            Ok(Box::new(Directory::open(&path)?.beside(&settings.data_dir, settings.disk_reserve)?))
        }
        bucket => open(&bucket, &settings.s3, stop),
    }
}

fn too_many_files() -> io::Error {
    io::Error::other(format!("the location holds more than {FILES_MAX} files of backups: delete old ones"))
}
