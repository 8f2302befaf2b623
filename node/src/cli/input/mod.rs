//! Readers of the files and values that commands take as input.

mod csv;
pub(super) mod devices;
pub(super) mod files;
pub(super) mod format;
pub(super) mod terminal_list;
pub(super) mod user_file;
pub(super) mod user_row;

/// Parses `KEY=VALUE`.
pub(super) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("must be KEY=VALUE".to_owned()),
    }
}
