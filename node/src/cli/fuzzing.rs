//! Gives the fuzz targets access to the readers of user files, and of the file for `carillon config apply`.

use super::input::{format::Format, user_file, user_row::UserArgs};

/// Hashing a clear-text password takes milliseconds, so only short inputs are read in the ways that hash.
const CLEAR_TEXT_LEN_MAX: usize = 64;

/// Returns the name and hash of each user, or `None` if the file is refused.
///
/// The first byte chooses `--format` by its lowest two bits, and the options for hashes by the next four.
pub fn read_users(data: &[u8]) -> Option<Vec<(String, String)>> {
    let (choice, file) = data.split_first()?;
    let format = [None, Some(Format::Lines), Some(Format::Csv), Some(Format::Json)][usize::from(choice & 3)];
    let (hash, salt, rounds) = match choice >> 2 & 15 {
        0 if file.len() <= CLEAR_TEXT_LEN_MAX => (None, None, None),
        1 if file.len() <= CLEAR_TEXT_LEN_MAX => (Some("plain"), Some("suffix"), None),
        2 => (Some("pbkdf2-sha256"), None, Some(1_000)),
        3 => (Some("md5"), None, None),
        _ => (Some("sha256"), Some("prefix"), None),
    };
    let args =
        UserArgs { hash: hash.map(Into::into), salt: salt.map(Into::into), rounds, ..UserArgs::default() };
    let users = user_file::read(file, format, &args).ok()?;
    Some(users.into_iter().map(|user| (user.name, user.hash)).collect())
}

/// Reads the file for `carillon config apply` without following its references, and returns it as an export would have
/// it. Returns `None` if the file is refused.
pub fn rewrite_config_file(data: &[u8]) -> Option<String> {
    super::commands::config_file::rewritten(&carillon_text::decode(data, 1 << 20).ok()?)
}
