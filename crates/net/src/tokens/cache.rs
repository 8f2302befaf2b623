//! Caches which tokens have a valid signature, so that a reconnect or an API call does not verify it again. A change of
//! the keys empties the cache.

use std::{collections::HashMap, num::NonZeroU32};

use cluster_proto::credential::{ApiClaims, TerminalClaims};
use jsonwebtoken::dangerous::insecure_decode_claims;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

use super::{
    Keyring,
    keyring::{AuthError, not_expired},
};

/// Caches verified terminal credentials by hash. One edge shard owns it, so it needs no lock. After an edge is lost,
/// its terminals reconnect with the same tokens, and a cached token only needs its claims decoded.
#[derive(Debug)]
pub struct TokenCache(Verified<NonZeroU32>);

/// Caches verified API tokens. There are few and every call has one, so their claims are cached too.
#[derive(Debug)]
pub struct ApiTokenCache(Mutex<Verified<ApiClaims>>);

/// A bounded map of verified tokens. When it is full, an arbitrary half of the entries is evicted.
#[derive(Debug)]
struct Verified<T> {
    capacity: usize,
    /// The generation of the keyring that verified the tokens.
    generation: u64,
    tokens: HashMap<TokenHash, T>,
}

/// The first half of a token's SHA-256. A weak hash would admit a forged token that collides with a cached one.
type TokenHash = [u8; 16];

impl TokenCache {
    /// Remembers at most `capacity` credentials.
    pub fn new(capacity: usize) -> Self {
        Self(Verified::new(capacity))
    }

    /// Like [`Keyring::verify_terminal`], but also returns the key's [mark](Keyring::marks). New keys empty the cache.
    pub fn verify_terminal(
        &mut self,
        ring: &Keyring,
        token: &str,
        now: u64,
    ) -> Result<(TerminalClaims, NonZeroU32), AuthError> {
        let hash = hash(token);
        let generation = ring.generation();
        if let Some(mark) = self.0.get(generation, &hash) {
            let claims: TerminalClaims = read(token)?;
            return not_expired(claims.exp, now).map(|()| (claims, mark));
        }
        let (claims, mark) = ring.verify_marked(token, now)?;
        self.0.insert(generation, hash, mark);
        Ok((claims, mark))
    }
}

impl ApiTokenCache {
    /// Remembers at most `capacity` tokens.
    pub fn new(capacity: usize) -> Self {
        Self(Mutex::new(Verified::new(capacity)))
    }

    /// Like [`Keyring::verify_api`]. New keys empty the cache.
    pub fn verify_api(&self, ring: &Keyring, token: &str, now: u64) -> Result<ApiClaims, AuthError> {
        let hash = hash(token);
        let generation = ring.generation();
        if let Some(claims) = self.verified().get(generation, &hash) {
            return not_expired(claims.exp, now).map(|()| claims);
        }
        // Verify without holding the lock, so that forged tokens cannot delay other calls.
        let claims = ring.verify_api(token, now)?;
        self.verified().insert(generation, hash, claims.clone());
        Ok(claims)
    }

    fn verified(&self) -> parking_lot::MutexGuard<'_, Verified<ApiClaims>> {
        self.0.lock()
    }
}

impl<T: Clone> Verified<T> {
    fn new(capacity: usize) -> Self {
        Self { capacity: capacity.max(2), generation: 0, tokens: HashMap::new() }
    }

    fn get(&mut self, generation: u64, hash: &TokenHash) -> Option<T> {
        if generation > self.generation {
            self.tokens.clear();
            self.generation = generation;
        }
        self.tokens.get(hash).filter(|_| generation == self.generation).cloned()
    }

    /// Ignores the token if `generation`, which was read before the verification, is no longer current.
    fn insert(&mut self, generation: u64, hash: TokenHash, value: T) {
        if generation != self.generation {
            return;
        }
        if self.tokens.len() >= self.capacity {
            let mut keep = false;
            self.tokens.retain(|_, _| {
                keep = !keep;
                keep
            });
        }
        self.tokens.insert(hash, value);
    }
}

/// Decodes the claims without verification. Call it only for a token whose signature has been verified.
fn read<C: DeserializeOwned>(token: &str) -> Result<C, AuthError> {
    insecure_decode_claims(token).map_err(|_| AuthError::Malformed)
}

fn hash(token: &str) -> TokenHash {
    let mut hash = TokenHash::default();
    let whole = Sha256::digest(token.as_bytes());
    hash.copy_from_slice(&whole[..size_of::<TokenHash>()]);
    hash
}

#[cfg(test)]
mod tests {
    use cluster_proto::credential::{AUDIENCE_API, AUDIENCE_TERMINAL, Scope};
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;
    use crate::tokens::{generate_key, issue_api, issue_terminal, public_key};

    fn claims(sub: &str) -> TerminalClaims {
        TerminalClaims {
            aud: AUDIENCE_TERMINAL.to_owned(),
            app: "default".to_owned(),
            app_id: 1,
            sub: sub.to_owned(),
            no: 7,
            iat: 1_000,
            exp: 2_000,
            publish: None,
            subscribe: None,
        }
    }

    #[test]
    fn a_cached_token_still_expires_and_falls_with_its_key() {
        let key = generate_key(&mut StdRng::seed_from_u64(1));
        let ring = Keyring::new(vec![public_key(&key)]);
        let token = issue_terminal(&key, &claims("tv-1")).expect("issue");
        let mut cache = TokenCache::new(8);
        for _ in 0..2 {
            assert_eq!(cache.verify_terminal(&ring, &token, 1_500), Ok((claims("tv-1"), ring.marks()[0])));
        }
        assert_eq!(cache.verify_terminal(&ring, &token, 2_000), Err(AuthError::Expired(2_000)));
        ring.replace(Vec::new());
        assert_eq!(cache.verify_terminal(&ring, &token, 1_500), Err(AuthError::UnknownKey(key.kid)));
    }

    #[test]
    fn a_cached_api_token_still_expires_and_falls_with_its_key() {
        let key = generate_key(&mut StdRng::seed_from_u64(1));
        let ring = Keyring::new(vec![public_key(&key)]);
        let claims = ApiClaims {
            aud: AUDIENCE_API.to_owned(),
            sub: "back-end".to_owned(),
            app: None,
            app_id: None,
            scopes: vec![Scope::Push],
            iat: 1_000,
            exp: 2_000,
            jti: None,
        };
        let token = issue_api(&key, &claims).expect("issue");
        let cache = ApiTokenCache::new(8);
        for _ in 0..2 {
            assert_eq!(cache.verify_api(&ring, &token, 1_500), Ok(claims.clone()));
        }
        assert_eq!(cache.verified().tokens.len(), 1);
        assert_eq!(cache.verify_api(&ring, &token, 2_000), Err(AuthError::Expired(2_000)));
        let credential = issue_terminal(&key, &self::claims("tv-1")).expect("issue");
        assert!(cache.verify_api(&ring, &credential, 1_500).is_err());
        ring.replace(vec![public_key(&key)]);
        assert!(cache.verified().get(ring.generation(), &hash(&token)).is_some(), "the same keys again");
        ring.replace(Vec::new());
        assert_eq!(cache.verify_api(&ring, &token, 1_500), Err(AuthError::UnknownKey(key.kid)));
    }

    #[test]
    fn a_check_with_keys_that_were_replaced_meanwhile_is_not_remembered() {
        let mut verified = Verified::new(8);
        let hash = hash("token");
        assert!(verified.get(1, &hash).is_none());
        assert!(verified.get(2, &hash).is_none(), "the keys are replaced while it is checked");
        verified.insert(1, hash, ());
        assert!(verified.get(2, &hash).is_none());
        verified.insert(2, hash, ());
        assert!(verified.get(2, &hash).is_some() && verified.get(1, &hash).is_none());
    }

    #[test]
    fn a_full_cache_stays_within_its_bound() {
        let key = generate_key(&mut StdRng::seed_from_u64(1));
        let ring = Keyring::new(vec![public_key(&key)]);
        let mut cache = TokenCache::new(4);
        for i in 0..20 {
            let token = issue_terminal(&key, &claims(&format!("tv-{i}"))).expect("issue");
            assert!(cache.verify_terminal(&ring, &token, 1_500).is_ok());
            assert!(cache.0.tokens.len() <= 4);
        }
    }
}
