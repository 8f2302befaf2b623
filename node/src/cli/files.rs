//! Files that are read.

use std::{fs, io, path::Path};

use serde::de::DeserializeOwned;

pub(super) use crate::private_file::named;

/// The one line of a file that holds a secret.
pub(super) fn read_secret(path: &Path) -> io::Result<String> {
    Ok(carillon_text::read(path).map_err(|error| named(path, &error))?.trim().to_owned())
}

/// One object of a file; the error names the field.
pub(super) fn json<T: DeserializeOwned>(object: &str) -> Result<T, String> {
    serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_str(object)).map_err(|error| {
        // Lines count from that of the object, which the caller names.
        error.to_string().replace(" at line 1 column ", " at column ").replace(" at line ", " at its line ")
    })
}

/// Reads a file; the error names it.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    fs::read(path).map_err(|error| named(path, &error))
}
