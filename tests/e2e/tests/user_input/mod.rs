//! Tests the files, commands and requests that people write, against real processes. `CARILLON` names another program to
//! test.

mod certificates;
mod command_line;
mod config;
mod conflicts;
mod files;
mod guards;
mod http;
mod pushes;

use std::{
    io::Write as _,
    process::{Command, Output},
};

use flate2::{Compression, write::GzEncoder};
use harness::{
    cluster::find_binary,
    site::{Cli, dev},
    unique,
};
use serde_json::Value;
use tempfile::NamedTempFile;

/// Creates an app that no other test has, on the shared node.
fn new_app() -> Cli {
    dev().new_app("")
}

fn carillon(line: &str) -> Command {
    let mut command = Command::new(find_binary().unwrap());
    command.args(line.split(' '));
    command
}

/// A text as editors, PowerShell, spreadsheets of a Mac and gzip save it.
fn saved(text: &str) -> [Vec<u8>; 6] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(text.as_bytes()).unwrap();
    [
        text.into(),
        windows.clone().into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        text.trim_end().replace('\n', "\r").into(),
        packed.finish().unwrap(),
    ]
}

/// Does something with the path of a file that holds these bytes.
fn in_file<T>(bytes: impl AsRef<[u8]>, with: impl FnOnce(&str) -> T) -> T {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(bytes.as_ref()).unwrap();
    with(file.path().to_str().unwrap())
}
