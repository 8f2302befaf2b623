//! Access control for `/metrics`: optional TLS and optional bearer tokens. SIGHUP reloads the files of both.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, ensure};
use http::{HeaderMap, header::AUTHORIZATION};
use net::{
    pem::Pair,
    tls::{Loaded, Reload, TlsSlot},
};
use parking_lot::RwLock;
use ring::digest::{SHA256, digest};
use rustls::{ServerConfig, sign::SingleCertAndKey};

/// The listener's name in metrics and logs.
const LISTENER: &str = "http";
/// A shorter token could be guessed.
const TOKEN_LEN_MIN: usize = 16;

/// The TLS and token requirements of `/metrics`. The default requires neither.
#[derive(Clone, Debug, Default)]
pub struct Access {
    pub(super) tls: Option<Arc<TlsSlot>>,
    tokens: Option<Arc<Tokens>>,
}

impl Access {
    /// Reads the files: `pair` is a certificate chain and its key, and `tokens` has one token on each line.
    pub fn read(pair: Option<(PathBuf, PathBuf)>, tokens: Option<PathBuf>) -> anyhow::Result<Self> {
        let tls = pair.map(|(cert, key)| TlsSlot::new(LISTENER, move || load(&cert, &key))).transpose()?;
        let tokens = match tokens {
            Some(file) => Some(Arc::new(Tokens { digests: RwLock::new(read_tokens(&file)?), file })),
            None => None,
        };
        Ok(Self { tls, tokens })
    }

    /// Returns the files that SIGHUP reloads.
    pub fn files(&self) -> impl Iterator<Item = Arc<dyn Reload>> + use<> {
        let tls = self.tls.clone().map(|tls| tls as Arc<dyn Reload>);
        tls.into_iter().chain(self.tokens.clone().map(|tokens| tokens as Arc<dyn Reload>))
    }

    /// Returns whether the request has a valid token, or needs none.
    pub(super) fn lets_in(&self, headers: &HeaderMap) -> bool {
        let Some(tokens) = &self.tokens else { return true };
        let said = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        said.is_some_and(|(scheme, token)| {
            let known = tokens.digests.read();
            scheme.eq_ignore_ascii_case("bearer") && known.contains(&digest_of(token.trim()))
        })
    }
}

fn load(cert: &Path, key: &Path) -> anyhow::Result<Loaded> {
    let Pair { certified, validity, .. } = Pair::read(cert, key)?;
    let mut config = ServerConfig::builder_with_provider(net::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Loaded { config, certificates: vec![validity], terminals: None })
}

/// The accepted tokens. Only digests are compared, so the time that a comparison takes reveals nothing about a token.
struct Tokens {
    file: PathBuf,
    digests: RwLock<Vec<Vec<u8>>>,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Reload for Tokens {
    fn listener(&self) -> &'static str {
        "http.token_file"
    }

    fn reload(&self) -> anyhow::Result<()> {
        let digests = read_tokens(&self.file)?;
        *self.digests.write() = digests;
        Ok(())
    }
}

fn read_tokens(file: &Path) -> anyhow::Result<Vec<Vec<u8>>> {
    let name = file.display();
    let make = "generate one with `openssl rand -hex 32`";
    let text = carillon_text::read(file).with_context(|| format!("`http.token_file`: cannot read {name}"))?;
    let mut digests = Vec::new();
    for (line, token) in (1..).zip(text.lines().map(str::trim)).filter(|(_, token)| !token.is_empty()) {
        ensure!(
            token.len() >= TOKEN_LEN_MIN && token.bytes().all(|byte| byte.is_ascii_graphic()),
            "`http.token_file`: {name}:{line} is not a valid token: expected at least {TOKEN_LEN_MIN} ASCII characters without spaces; {make}"
        );
        digests.push(digest_of(token));
    }
    ensure!(!digests.is_empty(), "`http.token_file`: {name} has no token; {make}");
    Ok(digests)
}

fn digest_of(token: &str) -> Vec<u8> {
    digest(&SHA256, token.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const OLD: &str = "0123456789abcdef";
    const NEW: &str = "fedcba9876543210";

    fn lets_in(access: &Access, said: &str) -> bool {
        access.lets_in(&HeaderMap::from_iter([(AUTHORIZATION, said.parse().expect("a header"))]))
    }

    #[test]
    fn every_token_of_the_file_lets_in_and_nothing_else() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&file, format!("\u{feff}{OLD}\r\n\r\n{NEW}\r\n")).expect("write");
        let access = Access::read(None, Some(file.path().into())).expect("tokens");
        assert!(lets_in(&access, &format!("Bearer {OLD}")) && lets_in(&access, &format!("bearer {NEW}")));
        for wrong in ["Bearer ", OLD, &format!("Basic {OLD}"), &format!("Bearer {OLD}0")] {
            assert!(!lets_in(&access, wrong), "{wrong}");
        }
        assert!(!access.lets_in(&HeaderMap::new()));
    }

    #[test]
    fn a_file_without_a_usable_token_is_refused_and_the_tokens_in_use_stay() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&file, OLD).expect("write");
        let access = Access::read(None, Some(file.path().into())).expect("tokens");
        for (text, why) in [("\n", "has no token"), (&format!("{NEW}\nsecret"), ":2 is not a valid token")] {
            fs::write(&file, text).expect("write");
            let error = access.files().next().expect("the file").reload().expect_err("refused").to_string();
            assert!(error.contains(why) && !error.contains("secret"), "{error}");
            assert!(lets_in(&access, &format!("Bearer {OLD}")));
        }
    }
}
