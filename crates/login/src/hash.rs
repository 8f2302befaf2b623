//! Parses and checks password hashes in the text formats of other brokers. Salts and hashes in them are base64.
//!
//! | text | method |
//! | --- | --- |
//! | `$2a$…`, `$2b$…`, `$2y$…` | bcrypt |
//! | `$argon2id$…` | Argon2 |
//! | `$7$ROUNDS$SALT$HASH` | mosquitto's PBKDF2 with SHA-512 |
//! | `$6$SALT$HASH` | mosquitto's SHA-512, with the salt after the password |
//! | `$pbkdf2-DIGEST$ROUNDS$SALT$HASH` | PBKDF2 with `sha1`, `sha256`, `sha384` or `sha512` |
//! | `$DIGEST-prefix$SALT$HASH`, `$DIGEST-suffix$SALT$HASH` | one round of these or `md5`, with the salt before or after |

use std::{num::NonZeroU32, str::FromStr};

use argon2::{Argon2, PasswordHash, Version};
use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use md5::{Digest as _, Md5};
use ring::{digest, pbkdf2};

use crate::digest_cache::Digest;

/// Each of these takes about a second, of the five that a CONNECT may wait.
const BCRYPT_COST_MAX: u32 = 14;
const ROUNDS_MAX: u32 = 1_000_000;
const ARGON2_KIB_MAX: u32 = 128 * 1024;
const ARGON2_KIB_PASSES_MAX: u64 = 1024 * 1024;
/// Some milliseconds, so that a file of passwords can be imported, and a fleet can come back.
const ROUNDS_OWN: NonZeroU32 = NonZeroU32::new(10_000).expect("not zero");
/// bcrypt ignores the rest, so one hash would match all tokens of an issuer that begin alike.
const BCRYPT_PASSWORD_LEN_MAX: usize = 72;
const TEXT_LEN_MAX: usize = 1_024;

const UNKNOWN: &str = "the password hash has an unknown format: docs/security/authentication.md#passwords lists \
    the supported ones";

/// One that can be checked.
pub struct Hash(Method);

enum Method {
    Bcrypt(String),
    Argon2 {
        hasher: Argon2<'static>,
        salt: Vec<u8>,
        hash: Vec<u8>,
    },
    Pbkdf2 {
        algorithm: pbkdf2::Algorithm,
        rounds: NonZeroU32,
        salt: Vec<u8>,
        hash: Vec<u8>,
    },
    /// `algorithm` is absent for MD5.
    Salted {
        algorithm: Option<&'static digest::Algorithm>,
        is_prefix: bool,
        salt: Vec<u8>,
        hash: Vec<u8>,
    },
}

impl std::fmt::Debug for Hash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Hash").field(&self.method()).finish()
    }
}

impl FromStr for Hash {
    /// Never repeats the text, which may be a password.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.strip_prefix('$').filter(|_| text.len() <= TEXT_LEN_MAX).ok_or(UNKNOWN)?;
        let method = match parts.split('$').collect::<Vec<_>>()[..] {
            ["2a" | "2b" | "2y", ..] => bcrypt(text),
            ["argon2id" | "argon2i", ..] => argon2(text),
            ["7", rounds, salt, hash] => pbkdf2("sha512", rounds, salt, hash),
            ["6", _, hash] if hash.len() == 86 => {
                Err("the hash has the SHA-512 format of crypt(3), which differs from mosquitto's and is \
                    not supported"
                    .to_owned())
            }
            ["6", salt, hash] => salted("sha512-suffix", salt, hash),
            [name, rounds, salt, hash] => {
                pbkdf2(name.strip_prefix("pbkdf2-").ok_or(UNKNOWN)?, rounds, salt, hash)
            }
            [name, salt, hash] => salted(name, salt, hash),
            _ => Err(UNKNOWN.to_owned()),
        };
        method.map(Self)
    }
}

impl Hash {
    /// As operators know it.
    pub fn method(&self) -> &'static str {
        match self.0 {
            Method::Bcrypt(_) => "bcrypt",
            Method::Argon2 { .. } => "argon2",
            Method::Pbkdf2 { .. } => "pbkdf2",
            Method::Salted { .. } => "digest",
        }
    }

    /// Whether checking it may hold up a thread.
    pub(crate) fn is_slow(&self) -> bool {
        !matches!(self.0, Method::Salted { .. })
    }

    /// Whether it is of this password.
    pub fn is_of(&self, password: &[u8]) -> bool {
        match &self.0 {
            Method::Bcrypt(text) => {
                password.len() <= BCRYPT_PASSWORD_LEN_MAX && bcrypt::verify(password, text).unwrap_or(false)
            }
            Method::Argon2 { hasher, salt, hash } => {
                let mut made = vec![0; hash.len()];
                hasher.hash_password_into(password, salt, &mut made).is_ok()
                    && Digest::of(&[&made]) == Digest::of(&[hash])
            }
            Method::Pbkdf2 { algorithm, rounds, salt, hash } => {
                pbkdf2::verify(*algorithm, *rounds, salt, password, hash).is_ok()
            }
            Method::Salted { algorithm, is_prefix, salt, hash } => {
                let input = if *is_prefix { [salt, password].concat() } else { [password, salt].concat() };
                // By keyed digests, so that the time it takes tells nothing.
                Digest::of(&[&one_round(*algorithm, &input)]) == Digest::of(&[hash])
            }
        }
    }
}

/// A new hash of a password.
pub fn of_password(password: &[u8]) -> String {
    let salt = rand::random::<[u8; 16]>();
    let mut hash = [0; 64];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, ROUNDS_OWN, &salt, password, &mut hash);
    text(&format!("pbkdf2-sha512${ROUNDS_OWN}"), &salt, &hash)
}

/// A hash whose parts were kept apart; `method` is all that stands before the salt.
pub fn text(method: &str, salt: &[u8], hash: &[u8]) -> String {
    format!("${method}${}${}", STANDARD_NO_PAD.encode(salt), STANDARD_NO_PAD.encode(hash))
}

fn bcrypt(text: &str) -> Result<Method, String> {
    let parts = bcrypt::HashParts::from_str(text).ok().filter(|_| text.len() == 60);
    match parts.ok_or("the bcrypt hash is damaged")?.get_cost() {
        4..=BCRYPT_COST_MAX => Ok(Method::Bcrypt(text.to_owned())),
        cost => Err(format!("the bcrypt cost is {cost}, and must be 4 to {BCRYPT_COST_MAX}")),
    }
}

fn argon2(text: &str) -> Result<Method, String> {
    let (hasher, salt, hash) = argon2_parts(text).ok_or("the Argon2 hash is damaged")?;
    let params = hasher.params();
    let work = u64::from(params.m_cost()) * u64::from(params.t_cost());
    if params.m_cost() > ARGON2_KIB_MAX || work > ARGON2_KIB_PASSES_MAX {
        return Err(format!(
            "the Argon2 parameter m must be at most {ARGON2_KIB_MAX}, and m times t at most {ARGON2_KIB_PASSES_MAX}"
        ));
    }
    Ok(Method::Argon2 { hasher, salt, hash })
}

/// The library parses salts of up to 48 bytes, and mosquitto's have 64. So it is given the text with another salt.
fn argon2_parts(text: &str) -> Option<(Argon2<'static>, Vec<u8>, Vec<u8>)> {
    let (rest, hash) = text.rsplit_once('$')?;
    let (head, salt) = rest.rsplit_once('$')?;
    let with_other_salt = format!("{head}$AAAAAAAAAAA${hash}");
    let parsed = PasswordHash::new(&with_other_salt).ok()?;
    let version = parsed.version.map_or(Ok(Version::default()), Version::try_from).ok()?;
    let hasher = Argon2::new(parsed.algorithm.as_str().try_into().ok()?, version, (&parsed).try_into().ok()?);
    Some((hasher, bytes(salt).ok()?, parsed.hash?.as_bytes().to_vec()))
}

fn pbkdf2(name: &str, rounds: &str, salt: &str, hash: &str) -> Result<Method, String> {
    let algorithm = match name {
        "sha1" => pbkdf2::PBKDF2_HMAC_SHA1,
        "sha256" => pbkdf2::PBKDF2_HMAC_SHA256,
        "sha384" => pbkdf2::PBKDF2_HMAC_SHA384,
        "sha512" => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return Err(UNKNOWN.to_owned()),
    };
    let rounds = rounds.parse().ok().filter(|rounds: &NonZeroU32| rounds.get() <= ROUNDS_MAX);
    let rounds = rounds.ok_or_else(|| format!("the number of PBKDF2 rounds must be 1 to {ROUNDS_MAX}"))?;
    let salt = bytes(salt)?;
    let hash = bytes(hash)?;
    if !(16..=128).contains(&hash.len()) {
        return Err(format!("the PBKDF2 hash has {} bytes, and must have 16 to 128", hash.len()));
    }
    Ok(Method::Pbkdf2 { algorithm, rounds, salt, hash })
}

fn salted(method: &str, salt: &str, hash: &str) -> Result<Method, String> {
    let (name, place @ ("prefix" | "suffix")) = method.split_once('-').ok_or(UNKNOWN)? else {
        return Err(UNKNOWN.to_owned());
    };
    let algorithm = match name {
        "md5" => None,
        "sha1" => Some(&digest::SHA1_FOR_LEGACY_USE_ONLY),
        "sha256" => Some(&digest::SHA256),
        "sha384" => Some(&digest::SHA384),
        "sha512" => Some(&digest::SHA512),
        _ => return Err(UNKNOWN.to_owned()),
    };
    let salt = bytes(salt)?;
    let hash = bytes(hash)?;
    let len = one_round(algorithm, b"").len();
    if hash.len() != len {
        return Err(format!("the hash has {} bytes; expected {len} for {name}", hash.len()));
    }
    Ok(Method::Salted { algorithm, is_prefix: place == "prefix", salt, hash })
}

fn one_round(algorithm: Option<&'static digest::Algorithm>, input: &[u8]) -> Vec<u8> {
    algorithm.map_or_else(|| Md5::digest(input).to_vec(), |it| digest::digest(it, input).as_ref().to_vec())
}

/// With or without padding, and with a dot for the plus, as passlib writes it.
fn bytes(text: &str) -> Result<Vec<u8>, String> {
    let text = text.trim_end_matches('=').replace('.', "+");
    STANDARD_NO_PAD.decode(text).map_err(|_| {
        "the salt or the hash is not valid base64: check whether the text is truncated".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of `pässword`, by `mosquitto_passwd`, libxcrypt, argon2-cffi and Python's hashlib.
    const OF_OTHERS: &str = include_str!("tests/hashes.txt");

    #[test]
    fn hashes_that_others_made_know_their_password_and_no_other() {
        for text in OF_OTHERS.lines().chain([&*of_password("pässword".as_bytes())]) {
            let hash: Hash = text.parse().unwrap_or_else(|why| panic!("{text}: {why}"));
            assert!(
                hash.is_of("pässword".as_bytes()) && !hash.is_of(b"password") && !hash.is_of(b""),
                "{text}"
            );
        }
    }

    #[test]
    fn no_beginning_of_a_hash_takes_another_password() {
        for text in OF_OTHERS.lines() {
            for hash in (0..text.len()).filter_map(|len| text[..len].parse::<Hash>().ok()) {
                assert!(!hash.is_of(b"other"), "{text}");
            }
        }
    }

    #[test]
    fn what_is_no_hash_or_too_slow_is_refused_without_being_repeated() {
        let (crypt, bcrypt) = (format!("$6$salt${}", "a".repeat(86)), format!("$2b$15${}", ".".repeat(53)));
        for (text, said) in [
            ("hunter2", "unknown format"),
            ("$1$hunter2$abc", "unknown format"),
            (&crypt, "crypt(3)"),
            (&bcrypt, "cost is 15"),
            ("$7$0$AAAA$AAAA", "rounds"),
            ("$7$101$AAAA$", "0 bytes"),
            ("$sha256-prefix$$AAAA", "expected 32"),
            ("$argon2id$v=19$m=4194304,t=1,p=1$c29tZXNhbHQ$AAAAAAAAAAAAAAAAAAAAAA", "at most"),
        ] {
            let why = text.parse::<Hash>().unwrap_err();
            assert!(why.contains(said) && !why.contains("hunter2"), "{text}: {why}");
        }
    }

    #[test]
    fn bcrypt_matches_no_password_that_it_would_cut() {
        let hash: Hash = "$2b$04$1X8d7J/eI9zMHleEP72Q2u7ZQ/LrysXWI.QwrzYVrMsvRXTJghzta".parse().unwrap();
        assert_eq!([72, 73].map(|len| hash.is_of(&vec![b'a'; len])), [true, false]);
    }
}
