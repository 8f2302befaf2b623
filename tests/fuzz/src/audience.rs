//! Audience expressions: printing and parsing again gives the same audience.

use fabric_core::audience::{Text, parse};

pub(crate) fn check(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    match parse(&text) {
        Ok(audience) => {
            let printed = Text(&audience).to_string();
            assert_eq!(parse(&printed).ok(), Some(audience), "printed as {printed:?}");
            true
        }
        Err(error) => {
            assert!(text.is_char_boundary(error.at()), "the error points outside the text: {error}");
            assert!(!error.to_string().is_empty());
            false
        }
    }
}
