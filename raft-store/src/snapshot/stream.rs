//! The wire format of a snapshot transfer.
//!
//! The sender writes a header that lists the files, then each file's bytes and checksum. The receiver responds with the
//! result of the installation. To request a snapshot for a repair, a member sends an empty header with a special
//! version; the response is a refusal, or a header followed by the files.
//!
//! - A header may have 16 MiB and list 200,000 files. File names consist of letters, digits, `.`, `_` and `-`, without
//!   a leading dot.
//! - The receiver checks for disk space first, and accepts one snapshot per node at a time. It writes to a new
//!   directory, syncs every file before it installs the snapshot, and takes its own snapshot after installing.
//! - A transfer is abandoned after 20 s without progress, or after 600 s of installing.
//! - Each side uses one buffer, whatever the snapshot's size.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use cluster_proto::codec::decode_value;
use openraft::raft::SnapshotResponse;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    fs::{self, File},
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};
use xxhash_rust::xxh3::Xxh3;

use crate::{
    data_dir::disk,
    snapshot::{SnapshotDir, SnapshotStore, sync_dir},
    transport::SnapshotStream,
    type_config::{SnapshotMeta, TypeConfig, Vote},
};

const VERSION: u8 = 1;
/// The version of a header that requests a snapshot. Only members at [`cluster_proto::Level::V0_2`] or later understand
/// it.
const VERSION_OF_REQUEST: u8 = 2;
/// Small, so that the transfer does not occupy the connection's scheduler for long.
const BUFFER_LEN: usize = 256 * 1024;
const HEADER_LEN_MAX: usize = 16 * 1024 * 1024;
const FILES_MAX: usize = 200_000;
/// The transfer is abandoned if the peer makes no progress for this long.
const STALL_MAX: Duration = Duration::from_secs(20);
/// The timeout for the response. Before it responds, a receiver opens and checkpoints the new tables, and a member that
/// is asked for a snapshot takes one.
const INSTALL_MAX: Duration = Duration::from_secs(600);

/// The first frame of a transfer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    version: u8,
    vote: Vote,
    meta: SnapshotMeta,
    files: Vec<FileInfo>,
}

#[derive(Debug, Serialize, Deserialize)]
struct FileInfo {
    name: String,
    len: u64,
}

/// The receiver's final response.
pub(crate) type Answer = Result<SnapshotResponse<TypeConfig>, String>;

/// A snapshot that was received completely, and synced to disk.
pub(crate) struct Received {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    pub(crate) dir: SnapshotDir,
}

/// Sends a snapshot, and waits for the receiver's response.
pub(crate) async fn send(
    mut stream: SnapshotStream,
    vote: Vote,
    meta: SnapshotMeta,
    dir: &SnapshotDir,
) -> io::Result<Answer> {
    let header = Header { version: VERSION, vote, meta, files: list(&dir.db_path()).await? };
    write_frame(&mut stream.writer, &header).await?;
    send_files(&mut stream.writer, &header, dir).await?;
    timeout(INSTALL_MAX, read_frame(&mut stream.reader)).await.map_err(|_| stall())?
}

/// Requests a snapshot from the peer, and receives it.
pub(crate) async fn fetch(mut stream: SnapshotStream, store: &SnapshotStore) -> io::Result<Received> {
    let vote = Vote::new(0, 0);
    let meta = SnapshotMeta::default();
    let files = Vec::new();
    stalled(write_frame(&mut stream.writer, &Header { version: VERSION_OF_REQUEST, vote, meta, files }))
        .await?;
    stalled(stream.writer.flush()).await?;
    let answer = timeout(INSTALL_MAX, read_frame(&mut stream.reader)).await.map_err(|_| stall())?;
    let header: Result<Header, String> = answer?;
    receive(header.map_err(io::Error::other)?, &mut stream.reader, store).await
}

/// Responds to [`fetch`] with a snapshot. To refuse instead, send an error with [`answer`].
pub(crate) async fn give(
    writer: &mut (impl AsyncWrite + Unpin),
    vote: Vote,
    meta: SnapshotMeta,
    dir: &SnapshotDir,
) -> io::Result<()> {
    let header = Header { version: VERSION, vote, meta, files: list(&dir.db_path()).await? };
    stalled(write_frame(writer, &Ok::<_, &str>(&header))).await?;
    send_files(writer, &header, dir).await
}

async fn send_files(
    writer: &mut (impl AsyncWrite + Unpin),
    header: &Header,
    dir: &SnapshotDir,
) -> io::Result<()> {
    let db = dir.db_path();
    let mut buffer = vec![0; BUFFER_LEN];
    for file in &header.files {
        send_file(writer, &db.join(&file.name), file.len, &mut buffer).await?;
    }
    stalled(writer.flush()).await?;
    stalled(writer.shutdown()).await
}

/// Reads the header, which shows whether the peer sends a snapshot or requests one.
pub(crate) async fn begin(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Header> {
    stalled(read_frame(reader)).await
}

impl Header {
    /// Whether the peer requests a snapshot instead of sending one.
    pub(crate) fn is_request(&self) -> bool {
        self.version == VERSION_OF_REQUEST
    }
}

/// Receives the files of a snapshot into a new directory.
pub(crate) async fn receive(
    header: Header,
    reader: &mut (impl AsyncRead + Unpin),
    store: &SnapshotStore,
) -> io::Result<Received> {
    check(&header)?;
    let store = store.clone();
    let dir =
        tokio::task::spawn_blocking(move || store.new_dir("incoming")).await.map_err(io::Error::other)??;
    let db = dir.db_path();
    fs::create_dir_all(&db).await?;
    let len: u64 = header.files.iter().map(|file| file.len).sum();
    if disk::free_bytes(&db)? < len {
        return Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!("not enough disk space for a snapshot of {len} bytes"),
        ));
    }
    let mut buffer = vec![0; BUFFER_LEN];
    for file in &header.files {
        receive_file(reader, db.join(&file.name), file.len, &mut buffer).await?;
    }
    sync_dir(&db)?;
    Ok(Received { vote: header.vote, meta: header.meta, dir })
}

/// Sends the final response, and closes the stream.
pub(crate) async fn answer(
    writer: &mut (impl AsyncWrite + Unpin),
    answer: &impl Serialize,
) -> io::Result<()> {
    stalled(write_frame(writer, answer)).await?;
    stalled(writer.flush()).await?;
    stalled(writer.shutdown()).await
}

async fn list(db: &Path) -> io::Result<Vec<FileInfo>> {
    let mut files = Vec::new();
    let mut entries = fs::read_dir(db).await?;
    while let Some(entry) = entries.next_entry().await? {
        let name = entry.file_name().to_string_lossy().into_owned();
        files.push(FileInfo { name, len: entry.metadata().await?.len() });
    }
    files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(files)
}

/// Validates a peer's header. File names must not escape the directory, and their number is bounded.
fn check(header: &Header) -> io::Result<()> {
    let plain = |name: &str| {
        !name.is_empty()
            && name.len() <= 128
            && !name.starts_with('.')
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
    };
    if header.version != VERSION {
        return Err(invalid(format!(
            "the snapshot has format {}, but this node reads only format {VERSION}",
            header.version
        )));
    }
    if header.files.len() > FILES_MAX {
        return Err(invalid(format!(
            "the snapshot lists {} files, but at most {FILES_MAX} are allowed",
            header.files.len()
        )));
    }
    match header.files.iter().find(|file| !plain(&file.name)) {
        Some(file) => Err(invalid(format!(
            "the snapshot lists the invalid file name {:?}: expected up to 128 letters, digits, `.`, `_` \
             or `-`, without a leading dot",
            file.name
        ))),
        None => Ok(()),
    }
}

async fn send_file(
    writer: &mut (impl AsyncWrite + Unpin),
    path: &Path,
    len: u64,
    buffer: &mut [u8],
) -> io::Result<()> {
    let mut file = File::open(path).await?;
    let mut hasher = Xxh3::new();
    let mut left = len;
    while left > 0 {
        let want = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let chunk = &mut buffer[..want];
        file.read_exact(chunk).await?;
        hasher.update(chunk);
        stalled(writer.write_all(chunk)).await?;
        left -= want as u64;
    }
    stalled(writer.write_all(&hasher.digest().to_be_bytes())).await
}

async fn receive_file(
    reader: &mut (impl AsyncRead + Unpin),
    path: PathBuf,
    len: u64,
    buffer: &mut [u8],
) -> io::Result<()> {
    let mut file = File::create_new(&path).await?;
    let mut hasher = Xxh3::new();
    let mut left = len;
    while left > 0 {
        let want = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let chunk = &mut buffer[..want];
        stalled(reader.read_exact(chunk)).await?;
        hasher.update(chunk);
        file.write_all(chunk).await?;
        left -= want as u64;
    }
    let mut checksum = [0; 8];
    stalled(reader.read_exact(&mut checksum)).await?;
    if checksum != hasher.digest().to_be_bytes() {
        return Err(invalid(format!("the received snapshot file {} fails its checksum", path.display())));
    }
    // DURABILITY: the snapshot may replace the tables only once its files are on disk.
    file.sync_all().await
}

async fn write_frame(writer: &mut (impl AsyncWrite + Unpin), frame: &impl Serialize) -> io::Result<()> {
    let bytes = postcard::to_vec(frame).map_err(io::Error::other)?;
    let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    writer.write_all(&len.to_be_bytes()).await?;
    writer.write_all(&bytes).await
}

async fn read_frame<T: DeserializeOwned>(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let mut len = [0; 4];
    reader.read_exact(&mut len).await?;
    let len = u32::from_be_bytes(len) as usize;
    if len > HEADER_LEN_MAX {
        return Err(invalid(format!(
            "a snapshot frame has {len} bytes, but at most {HEADER_LEN_MAX} are allowed"
        )));
    }
    // The buffer grows as bytes arrive, so that a length alone allocates nothing.
    let mut bytes = Vec::new();
    reader.take(len as u64).read_to_end(&mut bytes).await?;
    if bytes.len() < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    decode_value(&bytes).map_err(|e| invalid(format!("cannot decode a snapshot frame: {e}")))
}

async fn stalled<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(STALL_MAX, step).await.map_err(|_| stall())?
}

fn stall() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the snapshot transfer stalled")
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
