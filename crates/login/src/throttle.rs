//! Rate limits wrong passwords, by address, by client id and by user name.
//!
//! Two rules keep the limit from locking out a fleet. A password that was recently refused does not count as a new
//! guess, so a device that repeats an outdated password does not use up the allowance of others at its address. And a
//! terminal that has logged in from an address has its own allowance there, so nobody else can lock it out. Tokens and
//! passwords are counted separately, because a token is not a guess at a password.
//!
//! Each app has its own allowances, so the users of one app cannot use up those of another.

use std::net::{IpAddr, Ipv6Addr};

use crate::{
    Attempt,
    account::Account,
    digest_cache::{Digest, DigestCache},
    jwt,
};

/// Entries of each table.
const REMEMBERED_MAX: usize = 256 * 1024;
const KNOWN_MAX: usize = 2 * 1024 * 1024;

/// So many guesses at once, and then one each time.
#[derive(Clone, Copy, Debug)]
struct Allowance {
    burst: u64,
    every_ms: u64,
}

const OF_NAME: Allowance = Allowance { burst: 10, every_ms: 6_000 };
const OF_ADDRESS: Allowance = Allowance { burst: 100, every_ms: 200 };

/// The rate limit on wrong passwords. Times are milliseconds of the caller's clock.
#[derive(Debug)]
pub struct LoginThrottle {
    /// When each allowance is whole again.
    used_until_ms: DigestCache<u64>,
    refused: DigestCache<()>,
    known: DigestCache<()>,
}

impl Default for LoginThrottle {
    fn default() -> Self {
        Self {
            used_until_ms: DigestCache::new(REMEMBERED_MAX),
            refused: DigestCache::new(REMEMBERED_MAX),
            known: DigestCache::new(KNOWN_MAX),
        }
    }
}

impl LoginThrottle {
    /// Whether it has to wait. Ask again before it learns the answer, or many at once would all be answered.
    pub(crate) fn is_slowed(&self, account: Account, attempt: &Attempt, now_ms: u64) -> bool {
        self.allowances(account, attempt, true).into_iter().any(|(key, Allowance { burst, every_ms })| {
            self.used_until_ms
                .get(account, key)
                .is_some_and(|until_ms| until_ms > now_ms + (burst - 1) * every_ms)
        })
    }

    /// Its password was wrong, or nobody's. `by_client_id`: a step has looked its user up by that.
    pub(crate) fn refused(&self, account: Account, attempt: &Attempt, by_client_id: bool, now_ms: u64) {
        let Some(password) = &attempt.password else { return };
        let name = attempt.user.as_ref().filter(|_| !by_client_id).unwrap_or(&attempt.client_id);
        let guess = key(name.as_bytes(), password);
        if self.refused.get(account, guess).is_some() {
            return;
        }
        self.refused.put(account, guess, ());
        for (key, allowance) in self.allowances(account, attempt, !by_client_id) {
            self.used_until_ms.update(account, key, |until_ms| {
                Some(until_ms.unwrap_or(0).max(now_ms) + allowance.every_ms)
            });
        }
    }

    /// It was let in, `by_password` or by something else, which earns it no guesses at one.
    pub(crate) fn admitted(&self, account: Account, attempt: &Attempt, by_password: bool) {
        if by_password || has_token(attempt) {
            self.known.put(account, whole(attempt), ());
        }
    }

    fn allowances(&self, account: Account, attempt: &Attempt, of_user: bool) -> Vec<(Digest, Allowance)> {
        let own = whole(attempt);
        if attempt.password.is_none() || self.known.get(account, own).is_some() {
            return vec![(own, OF_NAME)];
        }
        let mut all = vec![(key(b"client", attempt.client_id.as_bytes()), OF_NAME)];
        let user = attempt.user.as_ref().filter(|_| of_user && !has_token(attempt));
        all.extend(user.map(|user| (key(b"user", user.as_bytes()), OF_NAME)));
        // This machine's own address is that of a proxy.
        if !net::is_local_peer(attempt.peer) {
            all.push((key(b"address", &network(attempt)), OF_ADDRESS));
        }
        all
    }
}

fn key(name: &[u8], value: &[u8]) -> Digest {
    Digest::of(&[name, value])
}

fn whole(attempt: &Attempt) -> Digest {
    let user = attempt.user.as_deref().unwrap_or_default();
    Digest::of(&[
        &network(attempt),
        attempt.client_id.as_bytes(),
        user.as_bytes(),
        &[u8::from(has_token(attempt))],
    ])
}

fn has_token(attempt: &Attempt) -> bool {
    attempt.password.as_deref().is_some_and(jwt::is_token)
}

/// What one owner of addresses has: an IPv4 address, an IPv6 /64.
fn network(attempt: &Attempt) -> [u8; 16] {
    match attempt.peer.ip().to_canonical() {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).octets(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::attempt;

    fn from(address: &str, client_id: &str, user: &str, password: usize) -> Attempt {
        let peer = (address.parse::<IpAddr>().unwrap(), 1).into();
        Attempt { peer, ..attempt(client_id, user, &password.to_string()) }
    }

    /// How many of 200 attempts are answered.
    fn answered(throttle: &LoginThrottle, now_ms: u64, attempt: impl Fn(usize) -> Attempt) -> usize {
        let answered = (0..200).map(attempt).filter(|attempt| !throttle.is_slowed(None, attempt, now_ms));
        answered.map(|attempt| throttle.refused(None, &attempt, false, now_ms)).count()
    }

    #[test]
    fn a_terminal_a_user_and_an_address_each_have_so_many_guesses() {
        let throttle = LoginThrottle::default();
        assert_eq!(answered(&throttle, 0, |n| from(&format!("10.0.0.{n}"), "tv", &format!("a{n}"), n)), 10);
        assert_eq!(answered(&throttle, 0, |n| from(&format!("10.0.1.{n}"), &format!("b{n}"), "ada", n)), 10);
        assert_eq!(
            answered(&throttle, 0, |n| from(&format!("fd00::{n}"), &format!("c{n}"), &format!("c{n}"), n)),
            100
        );
        assert_eq!(answered(&throttle, 60_000, |n| from("10.0.2.1", "tv", "tv", n)), 10);
        assert_eq!(answered(&throttle, 66_000, |n| from("10.0.2.1", "tv", "tv", 1_000 + n)), 1);
    }

    fn with_token(client_id: &str, n: usize) -> Attempt {
        Attempt { password: Some(format!("e30.e30.{n:04}").into()), ..from("10.0.0.1", client_id, "ada", 0) }
    }

    #[test]
    fn tokens_neither_use_up_the_guesses_of_a_user_nor_earn_any() {
        let throttle = LoginThrottle::default();
        assert_eq!(answered(&throttle, 0, |n| with_token(&format!("old-{n}"), n % 50)), 200);
        for n in 0..200 {
            throttle.admitted(None, &with_token(&format!("tv-{n}"), 0), false);
            throttle.admitted(None, &from("10.0.0.1", &format!("tv-{n}"), "ada", 0), false);
        }
        assert_eq!(answered(&throttle, 0, |n| from("10.0.0.1", &format!("tv-{n}"), "ada", n)), 10);
    }

    #[test]
    fn one_password_for_many_client_ids_is_many_guesses_where_those_name_the_users() {
        let throttle = LoginThrottle::default();
        let all = (0..200).map(|n| from("10.0.0.1", &format!("tv-{n}"), "fleet", 7));
        let answered = all.filter(|attempt| !throttle.is_slowed(None, attempt, 0));
        assert_eq!(answered.map(|attempt| throttle.refused(None, &attempt, true, 0)).count(), 100);
    }

    #[test]
    fn devices_that_repeat_one_stale_password_slow_nobody() {
        assert_eq!(
            answered(&LoginThrottle::default(), 0, |n| from("10.0.0.1", &format!("tv-{n}"), "fleet", 7)),
            200
        );
    }

    #[test]
    fn a_terminal_is_not_locked_out_from_where_it_came_before() {
        let (throttle, own) = (LoginThrottle::default(), from("10.0.0.1", "tv", "ada", 0));
        throttle.admitted(None, &own, true);
        answered(&throttle, 0, |n| from("10.0.0.2", "tv", "ada", n));
        assert!(
            !throttle.is_slowed(None, &own, 0)
                && throttle.is_slowed(None, &from("10.0.0.3", "tv", "ada", 0), 0)
        );
        assert_eq!(answered(&throttle, 0, |n| from("10.0.0.1", "tv", "ada", 1_000 + n)), 10);
    }
}
