//! Encrypts stored credentials with `wake.key_file`.
//!
//! The stored format is a 0 and the text, or a 1, a nonce and the text encrypted with AES-256-GCM.

use std::{fs::File, io::Read as _, path::Path};

use anyhow::{Context as _, anyhow, ensure};
use cluster_proto::{
    AppId,
    wake::{Service, ServiceRow},
};
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce},
    hkdf::{HKDF_SHA256, Salt},
};

use crate::{Invalid, keys};

const PLAIN: u8 = 0;
const ENCRYPTED: u8 = 1;

#[derive(Debug)]
pub(crate) struct AtRest(Option<LessSafeKey>);

impl AtRest {
    pub(crate) fn read(path: Option<&Path>) -> anyhow::Result<Self> {
        let Some(path) = path else { return Ok(Self(None)) };
        let mut file = Vec::new();
        File::open(path)
            .and_then(|opened| opened.take(keys::FILE_LEN_MAX as u64 + 1).read_to_end(&mut file))
            .with_context(|| format!("wake.key_file: cannot read {}", path.display()))?;
        // An editor that adds a line break or a byte order mark must not change the key.
        let secret =
            keys::text(&file).map_or(file, |text| text.split_whitespace().collect::<String>().into());
        ensure!(
            (32..=keys::FILE_LEN_MAX).contains(&secret.len()),
            "wake.key_file: {} must have 32 bytes to 64 KiB: create it with `openssl rand -base64 32`",
            path.display()
        );
        let extracted = Salt::new(HKDF_SHA256, b"carillon wake credentials").extract(&secret);
        let key =
            extracted.expand(&[], &AES_256_GCM).map_err(|_| anyhow!("wake.key_file: cannot derive a key"))?;
        Ok(Self(Some(LessSafeKey::new(key.into()))))
    }

    pub(crate) fn has_key(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn seal(&self, app: AppId, service: Service, mut text: Vec<u8>) -> Result<Vec<u8>, Invalid> {
        let Some(key) = &self.0 else { return Ok([&[PLAIN], &text[..]].concat()) };
        let nonce: [u8; NONCE_LEN] = rand::random();
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), owner(app, service), &mut text)
            .map_err(|_| Invalid::new("credentials", "the keys cannot be encrypted"))?;
        Ok([&[ENCRYPTED], &nonce[..], &text].concat())
    }

    pub(crate) fn open(&self, app: AppId, service: Service, stored: &[u8]) -> Result<Vec<u8>, Invalid> {
        let decrypt = |key: &LessSafeKey, sealed: &[u8]| {
            let (nonce, text) = sealed.split_first_chunk()?;
            let (nonce, mut text) = (Nonce::assume_unique_for_key(*nonce), text.to_vec());
            Some(key.open_in_place(nonce, owner(app, service), &mut text).ok()?.to_vec())
        };
        let opened = match (stored, &self.0) {
            ([PLAIN, text @ ..], _) => Ok(text.to_vec()),
            ([ENCRYPTED, sealed @ ..], Some(key)) => decrypt(key, sealed).ok_or(
                "this node's wake.key_file does not decrypt the stored keys: use the file they were set with",
            ),
            ([ENCRYPTED, ..], None) => {
                Err("the stored keys are encrypted: set wake.key_file on every control node")
            }
            _ => Err("the stored keys have an unknown format: set the service again, with its key"),
        };
        opened.map_err(|why| Invalid::new("credentials", why))
    }
}

/// Returns whether the key of a service is stored encrypted.
pub fn is_encrypted(row: &ServiceRow) -> bool {
    row.credentials.0.first() == Some(&ENCRYPTED)
}

fn owner(app: AppId, service: Service) -> Aad<String> {
    Aad::from(format!("{app}/{}", service.name()))
}
