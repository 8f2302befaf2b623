//! Deterministic text for payloads, which compresses about as well as prose. It needs no escaping in JSON.

use std::sync::LazyLock;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

/// Much longer than the window of a compressor, so that neighbouring payloads rarely share a passage.
const TEXT_LEN: usize = 1024 * 1024;
const WORDS: &str = "your order parcel has been shipped and will arrive today tomorrow between at the from with for a \
    new message reply comment photo invoice payment received refund ticket flight gate boarding delayed train platform \
    driver minutes away table booked reminder appointment doctor Monday Tuesday Wednesday Thursday Friday weekend \
    morning evening price dropped basket stock again review account signed device password changed meeting moved room \
    shared folder document mentioned you invited joined group match started score final weather warning rain storm \
    battery low door opened garage sensor offline balance transfer card ending subscription renews collect locker code \
    Amira Bruno Chen Dagny Emeka Farah Goran Hana Ivo Jules Lisbon Osaka Nairobi Quito Tartu is was not now please of to";

static TEXT: LazyLock<String> = LazyLock::new(|| {
    let words: Vec<&str> = WORDS.split_whitespace().collect();
    let mut random = StdRng::seed_from_u64(0);
    let mut text = String::new();
    while text.len() < TEXT_LEN {
        match random.random_range(0..12) {
            0 => text.push_str(&random.random_range(1..100_000).to_string()),
            _ => text.push_str(words[random.random_range(0..words.len())]),
        }
        text.push_str(if random.random_ratio(1, 9) { ". " } else { " " });
    }
    text
});

/// Returns the passage that `seed` selects, of `len` bytes but at most half a MiB.
pub(crate) fn passage(seed: u64, len: usize) -> &'static str {
    let start = (seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize % (TEXT_LEN / 2);
    &TEXT[start..start + len.min(TEXT_LEN / 2)]
}

/// Overwrites `bytes` with the text that `seed` selects.
pub fn fill(bytes: &mut [u8], seed: u64) {
    for (part, offset) in bytes.chunks_mut(TEXT_LEN / 2).zip(0..) {
        part.copy_from_slice(passage(seed.wrapping_add(offset), part.len()).as_bytes());
    }
}

/// Returns `len` bytes of the text that `seed` selects.
pub fn bytes(len: usize, seed: u64) -> Vec<u8> {
    let mut bytes = vec![0; len];
    fill(&mut bytes, seed);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_alone_decides_the_text() {
        assert_eq!(bytes(100, 1), bytes(100, 1));
        assert_ne!(bytes(100, 1), bytes(100, 2));
    }

    #[test]
    fn text_of_any_length_has_only_letters_digits_spaces_and_full_stops() {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b" .".contains(byte);
        assert!(bytes(2 * TEXT_LEN + 1, u64::MAX).iter().all(is_plain));
    }
}
