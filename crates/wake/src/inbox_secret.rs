//! The secret that authorises a terminal's inbox. It contains the terminal's number, so no index is needed.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use cluster_proto::{TerminalNo, wake::InboxAccess};
use ring::digest::{SHA256, digest};

const PREFIX: &str = "inbox_";

/// Returns a new secret, and the hash to store.
pub fn generate(no: TerminalNo) -> (String, [u8; 32]) {
    let bytes = [&no.0.to_be_bytes()[..], &rand::random::<[u8; 32]>()].concat();
    let text = format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(bytes));
    let hash = hash(&text);
    (text, hash)
}

/// Returns what `text` claims, if it has the form of a secret. The caller compares the hash with the stored one.
pub fn parse(text: &str) -> Option<InboxAccess> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
    let (no, random) = bytes.split_first_chunk()?;
    (random.len() == 32)
        .then(|| InboxAccess { no: TerminalNo(u32::from_be_bytes(*no)), secret_hash: hash(text) })
}

fn hash(text: &str) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, text.as_bytes()).as_ref());
    hash
}
