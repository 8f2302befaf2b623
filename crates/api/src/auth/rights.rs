//! Decides what the scopes of a token allow, including the narrower rights of tokens that version 0.1.0 issued.

use cluster_proto::credential::{ApiClaims, Scope};

/// The rights of a verified caller.
#[derive(Clone, Debug)]
pub(super) struct Rights {
    scopes: Vec<Scope>,
    /// Version 0.1.0 had no call that returns a payload, so whoever issued a token with it granted no such right.
    is_from_first_version: bool,
}

impl Rights {
    pub(super) fn of_operator() -> Self {
        Self { scopes: vec![Scope::Admin], is_from_first_version: false }
    }

    /// Every version after 0.1.0 gives its tokens an id.
    pub(super) fn of_token(claims: &ApiClaims) -> Self {
        let is_from_first_version = claims.jti.is_none();
        let as_granted = |scope: &Scope| match scope {
            Scope::Push if is_from_first_version => Scope::Send,
            scope => *scope,
        };
        Self { scopes: claims.scopes.iter().map(as_granted).collect(), is_from_first_version }
    }

    /// `admin` includes every scope, `push` includes `send`, and every scope but `backup` includes `read`.
    pub(super) fn include(&self, scope: Scope) -> bool {
        match scope {
            Scope::Read => self.scopes.iter().any(|held| *held != Scope::Backup),
            Scope::Send => self.has(Scope::Send) || self.include(Scope::Push),
            scope => self.has(scope) || self.has(Scope::Admin),
        }
    }

    /// Events contain payloads. `terminals` grants them only without `send`, because back-ends that must not read payloads
    /// usually need both scopes.
    pub(super) fn include_events(&self) -> bool {
        if self.include(Scope::Push) {
            return true;
        }
        !self.is_from_first_version
            && (self.has(Scope::Read) || self.has(Scope::Terminals) && !self.has(Scope::Send))
    }

    /// The names of all included scopes; `send` and `backup` only where `push` and `admin` do not cover them.
    pub(super) fn names(&self) -> Vec<String> {
        let pushing = if self.include(Scope::Push) { Scope::Push } else { Scope::Send };
        let backup = (!self.has(Scope::Admin)).then_some(Scope::Backup);
        let scopes = [Scope::Admin, pushing, Scope::Terminals, Scope::Read].into_iter().chain(backup);
        scopes.filter(|scope| self.include(*scope)).map(|scope| scope.name().to_owned()).collect()
    }

    /// What to do about a missing right to read payloads.
    pub(super) fn payload_advice(&self) -> &'static str {
        if self.is_from_first_version {
            "tokens issued by 0.1.0 cannot read payloads, so issue a new one"
        } else {
            "use another token"
        }
    }

    fn has(&self, scope: Scope) -> bool {
        self.scopes.contains(&scope)
    }
}

#[cfg(test)]
mod tests {
    use Scope::{Admin, Push, Read, Send, Terminals};

    use super::*;

    /// Whether the token may push, read the payloads of pushes, and read events.
    fn allowed(scopes: &[Scope], jti: Option<&str>) -> [bool; 3] {
        let rights = Rights::of_token(&ApiClaims {
            aud: String::new(),
            sub: String::new(),
            app: None,
            app_id: None,
            scopes: scopes.to_vec(),
            iat: 0,
            exp: 0,
            jti: jti.map(str::to_owned),
        });
        assert!(rights.include(Read));
        [rights.include(Send), rights.include(Push), rights.include_events()]
    }

    #[test]
    fn only_an_admin_token_of_the_first_version_reads_payloads() {
        assert_eq!(allowed(&[Admin], None), [true, true, true]);
        assert_eq!(allowed(&[Push], None), [true, false, false]);
        assert_eq!(allowed(&[Push, Terminals, Read], None), [true, false, false]);
        assert_eq!(allowed(&[Terminals], None), [false, false, false]);
        assert_eq!(allowed(&[Read], None), [false, false, false]);
    }

    #[test]
    fn tokens_of_the_second_version_keep_their_rights() {
        assert_eq!(allowed(&[Push], Some("id")), [true, true, true]);
        assert_eq!(allowed(&[Terminals], Some("id")), [false, false, true]);
        assert_eq!(allowed(&[Read], Some("id")), [false, false, true]);
    }

    #[test]
    fn a_send_token_reads_payloads_only_with_a_scope_that_is_meant_for_reading() {
        assert_eq!(allowed(&[Send], Some("id")), [true, false, false]);
        assert_eq!(allowed(&[Send, Terminals], Some("id")), [true, false, false]);
        assert_eq!(allowed(&[Send, Read], Some("id")), [true, false, true]);
        assert_eq!(allowed(&[Send, Push], Some("id")), [true, true, true]);
    }
}
