//! The file for `carillon config apply`: whatever is accepted is exported as a file that says the same.

use carillon::cli::fuzzing::rewrite_config_file;

pub(crate) fn check(data: &[u8]) -> bool {
    let Some(exported) = rewrite_config_file(data) else { return false };
    assert_eq!(rewrite_config_file(exported.as_bytes()), Some(exported));
    true
}
