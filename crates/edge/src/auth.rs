//! Authenticates a CONNECT on the shard: by a credential of the cluster, by a client certificate, or as anonymous. It
//! uses the keys and revocations that the leader has sent.

use std::{collections::HashMap, num::NonZeroU32};

use cluster_proto::{AppId, EdgeMs, TerminalId, TerminalNo, credential::TerminalClaims};
use fabric_core::mqtt::{AuthRefusal, Credentials, Denial, Grant, Permissions};
use net::{
    tls::ClientCertificate,
    tokens::{AuthError, TokenCache},
};

use crate::shared::EdgeShared;

/// The maximum number of verified credentials that a shard caches. Each takes at most 44 bytes.
const TOKENS_MAX: usize = 256 * 1024;
/// The maximum number of revocations that a shard remembers. Further ones still close open connections when they
/// arrive, but only the leader, which checks every `Bind`, enforces them on new connections.
const REVOCATIONS_MAX: usize = 64 * 1024;

/// Verifies terminals' credentials on one shard.
#[derive(Debug)]
pub(crate) struct Authenticator {
    tokens: TokenCache,
    revocations: Revocations,
}

/// For a terminal or a whole app, the time at or before which issued credentials are revoked.
#[derive(Debug, Default)]
pub(crate) struct Revocations(HashMap<(AppId, Option<TerminalId>), u64>);

impl Authenticator {
    pub(crate) fn new() -> Self {
        Self { tokens: TokenCache::new(TOKENS_MAX), revocations: Revocations::default() }
    }

    pub(crate) fn revoke(&mut self, app: AppId, terminal: Option<TerminalId>, issued_until: u64) {
        self.revocations.add(app, terminal, issued_until);
    }

    /// Authenticates a CONNECT. `certified` is the client certificate, if certificates alone may authenticate.
    pub(crate) fn authenticate(
        &mut self,
        shared: &EdgeShared,
        credentials: &Credentials,
        certified: Option<&ClientCertificate>,
        now_ms: EdgeMs,
        wall_s: u64,
    ) -> Result<Grant, AuthRefusal> {
        match &credentials.password {
            Some(token) => self.by_token(shared, token, credentials.user_name.as_deref(), now_ms, wall_s),
            None if let Some(shown) = certified.filter(|shown| shown.common_name.is_some()) => {
                self.unless_void(by_certificate(shown, credentials.user_name.as_deref())?)
            }
            None if shared.anonymous => anonymous(shared, credentials),
            // No leader has been reached yet, and its policy may have a login step that admits this client.
            None if shared.keyring.is_empty() => Err(AuthRefusal::Unavailable),
            None => Err(AuthRefusal::BadCredential),
        }
    }

    /// Verifies the new credential that a connected terminal has sent in AUTH.
    pub(crate) fn reauthenticate(
        &mut self,
        shared: &EdgeShared,
        token: &[u8],
        now_ms: EdgeMs,
        wall_s: u64,
    ) -> Result<Grant, AuthRefusal> {
        self.by_token(shared, token, None, now_ms, wall_s)
    }

    fn by_token(
        &mut self,
        shared: &EdgeShared,
        token: &[u8],
        user_name: Option<&str>,
        now_ms: EdgeMs,
        wall_s: u64,
    ) -> Result<Grant, AuthRefusal> {
        if shared.keyring.is_empty() {
            // The keys have not arrived from a leader yet, so the credential may well be valid.
            return Err(AuthRefusal::Unavailable);
        }
        let token = std::str::from_utf8(token).map_err(|_| AuthRefusal::BadCredential)?;
        // The expiry is checked below, so that a device that repeats an expired credential is served from the cache.
        let (claims, key) = self.tokens.verify_terminal(&shared.keyring, token, 0).map_err(|error| {
            tracing::debug!("credential refused: {error}");
            refusal(&error, shared.link.has_lease(now_ms))
        })?;
        if claims.exp <= wall_s {
            tracing::debug!("credential refused: {}", AuthError::Expired(claims.exp));
            return Err(AuthRefusal::Denied(Denial::Expired));
        }
        if user_name.is_some_and(|name| name != claims.app) {
            return Err(AuthRefusal::NotAuthorized);
        }
        self.unless_void(grant_of(claims, key, now_ms, wall_s)?)
    }

    /// Returns the terminal that a correctly signed credential was issued to, even if it is expired or revoked.
    pub(crate) fn signed_terminal(
        &mut self,
        shared: &EdgeShared,
        token: &[u8],
    ) -> Option<(AppId, TerminalId)> {
        let (claims, _) =
            self.tokens.verify_terminal(&shared.keyring, std::str::from_utf8(token).ok()?, 0).ok()?;
        Some((AppId(claims.app_id), TerminalId::new(claims.sub).ok()?))
    }

    /// Checks that an earlier grant is still valid: its key is in the keyring, and its credential is not revoked.
    pub(crate) fn recheck_grant(&self, shared: &EdgeShared, grant: Grant) -> Result<Grant, AuthRefusal> {
        match grant.signed_by {
            Some(key) if !shared.keyring.marks().contains(&key) => Err(AuthRefusal::Denied(Denial::Revoked)),
            _ if grant.credential_issued_at == 0 => Ok(grant),
            _ => self.unless_void(grant),
        }
    }

    fn unless_void(&self, grant: Grant) -> Result<Grant, AuthRefusal> {
        match self.revocations.void_until(grant.app, &grant.terminal, grant.credential_issued_at) {
            Some(issued_until) => Err(AuthRefusal::Denied(denial(issued_until))),
            None => Ok(grant),
        }
    }
}

impl Revocations {
    fn add(&mut self, app: AppId, terminal: Option<TerminalId>, issued_until: u64) {
        let key = (app, terminal);
        if self.0.len() >= REVOCATIONS_MAX && !self.0.contains_key(&key) {
            return;
        }
        let until = self.0.entry(key).or_insert(0);
        *until = issued_until.max(*until);
    }

    /// Returns the time of the revocation that covers a credential issued at `issued_at`, if there is one.
    fn void_until(&self, app: AppId, terminal: &TerminalId, issued_at: u64) -> Option<u64> {
        if self.0.is_empty() {
            return None;
        }
        let until = |terminal| self.0.get(&(app, terminal)).copied().unwrap_or(0);
        Some(until(None).max(until(Some(terminal.clone())))).filter(|until| issued_at <= *until)
    }
}

/// Edges learn that an app is deleted as a revocation of its credentials for all time.
pub(crate) fn denial(issued_until: u64) -> Denial {
    if issued_until == u64::MAX { Denial::Deleted } else { Denial::Revoked }
}

/// An unknown key is a temporary error while the edge has no lease, because the edge may have missed a new key.
fn refusal(error: &AuthError, has_lease: bool) -> AuthRefusal {
    match error {
        AuthError::UnknownKey(_) if !has_lease => AuthRefusal::Unavailable,
        AuthError::Expired(_) => AuthRefusal::Denied(Denial::Expired),
        _ => AuthRefusal::BadCredential,
    }
}

fn grant_of(
    claims: TerminalClaims,
    key: NonZeroU32,
    now_ms: EdgeMs,
    wall_s: u64,
) -> Result<Grant, AuthRefusal> {
    let terminal = TerminalId::new(claims.sub).map_err(|_| AuthRefusal::BadCredential)?;
    let remaining_ms = claims.exp.saturating_sub(wall_s).saturating_mul(1_000);
    Ok(Grant {
        app: AppId(claims.app_id),
        permissions: Permissions::new(&terminal, claims.publish.as_deref(), claims.subscribe.as_deref()),
        terminal,
        no: Some(TerminalNo(claims.no)),
        credential_issued_at: claims.iat,
        signed_by: Some(key),
        expires_at_ms: Some(now_ms.saturating_add(remaining_ms)),
        login: None,
    })
}

/// A certificate names a terminal of the default app. For revocations, its start of validity counts as its issue time.
fn by_certificate(shown: &ClientCertificate, user_name: Option<&str>) -> Result<Grant, AuthRefusal> {
    let terminal = TerminalId::new(shown.common_name.as_deref().unwrap_or_default())
        .map_err(|_| AuthRefusal::BadCredential)?;
    if !matches!(user_name, None | Some("" | "default")) {
        return Err(AuthRefusal::NotAuthorized);
    }
    let permissions = Permissions::everything();
    let app = AppId::DEFAULT;
    let credential_issued_at = shown.from_s.max(1);
    Ok(Grant {
        app,
        terminal,
        no: None,
        credential_issued_at,
        signed_by: None,
        expires_at_ms: None,
        permissions,
        login: None,
    })
}

fn anonymous(shared: &EdgeShared, credentials: &Credentials) -> Result<Grant, AuthRefusal> {
    let app = match credentials.user_name.as_deref() {
        None | Some("" | "default") => AppId::DEFAULT,
        Some(name) => shared.app(name).ok_or(AuthRefusal::NotAuthorized)?,
    };
    let terminal = credentials.client_id.as_ref().unwrap_or(&credentials.assigned_id).clone();
    let permissions =
        if shared.limits().anonymous_sys { Permissions::reading_sys() } else { Permissions::everything() };
    Ok(Grant {
        app,
        terminal,
        no: None,
        credential_issued_at: 0,
        signed_by: None,
        expires_at_ms: None,
        permissions,
        login: None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster_proto::{NodeId, credential::AUDIENCE_TERMINAL};
    use net::tokens::{Keyring, generate_key, issue_terminal, public_key};
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;
    use crate::Limits;

    struct Fixture {
        shared: EdgeShared,
        token: String,
        authenticator: Authenticator,
    }

    fn fixture(anonymous: bool) -> Fixture {
        let key = generate_key(&mut StdRng::seed_from_u64(1));
        let keyring = Arc::new(Keyring::new(vec![public_key(&key)]));
        let claims = TerminalClaims {
            aud: AUDIENCE_TERMINAL.to_owned(),
            app: "default".to_owned(),
            app_id: 1,
            sub: "tv-1".to_owned(),
            no: 7,
            iat: 1_000,
            exp: 2_000,
            publish: None,
            subscribe: None,
        };
        Fixture {
            shared: EdgeShared::new(NodeId(1), anonymous, keyring, Limits::default(), 1),
            token: issue_terminal(&key, &claims).expect("token"),
            authenticator: Authenticator::new(),
        }
    }

    fn credentials(user_name: Option<&str>, password: Option<&str>) -> Credentials {
        Credentials {
            client_id: Some(TerminalId::new("tv-1").expect("id")),
            assigned_id: TerminalId::new("auto-1").expect("id"),
            user_name: user_name.map(str::to_owned),
            password: password.map(|p| bytes::Bytes::copy_from_slice(p.as_bytes())),
        }
    }

    impl Fixture {
        fn ask(
            &mut self,
            user: Option<&str>,
            password: Option<&str>,
            wall_s: u64,
        ) -> Result<Grant, AuthRefusal> {
            self.authenticator.authenticate(
                &self.shared,
                &credentials(user, password),
                None,
                EdgeMs(50),
                wall_s,
            )
        }
    }

    #[test]
    fn a_genuine_credential_is_granted_until_it_expires() {
        let mut fixture = fixture(false);
        let token = fixture.token.clone();
        let grant = fixture.ask(Some("default"), Some(&token), 1_500).expect("granted");
        assert_eq!((grant.terminal.as_str(), grant.no), ("tv-1", Some(TerminalNo(7))));
        assert_eq!(grant.expires_at_ms, Some(EdgeMs(500_050)));
        assert_eq!(fixture.ask(None, Some(&token), 2_000), Err(AuthRefusal::Denied(Denial::Expired)));
    }

    #[test]
    fn foreign_apps_and_forged_credentials_are_told_apart() {
        let mut fixture = fixture(false);
        let token = fixture.token.clone();
        assert_eq!(fixture.ask(Some("other"), Some(&token), 1_500), Err(AuthRefusal::NotAuthorized));
        assert_eq!(fixture.ask(None, Some("x.y.z"), 1_500), Err(AuthRefusal::BadCredential));
        assert_eq!(fixture.ask(None, None, 1_500), Err(AuthRefusal::BadCredential));
    }

    #[test]
    fn a_revoked_credential_is_refused_and_a_later_one_is_not() {
        let mut fixture = fixture(false);
        let token = fixture.token.clone();
        fixture.authenticator.revoke(AppId(1), None, 999);
        assert!(fixture.ask(None, Some(&token), 1_500).is_ok());
        fixture.authenticator.revoke(AppId(1), Some(TerminalId::new("tv-1").expect("id")), 1_000);
        assert_eq!(fixture.ask(None, Some(&token), 1_500), Err(AuthRefusal::Denied(Denial::Revoked)));
    }

    #[test]
    fn anonymous_clients_get_in_only_where_that_is_named() {
        assert_eq!(fixture(false).ask(None, None, 1_500), Err(AuthRefusal::BadCredential));
        let grant = fixture(true).ask(None, None, 1_500).expect("granted");
        assert_eq!((grant.app, grant.no, grant.credential_issued_at), (AppId::DEFAULT, None, 0));
        assert_eq!(fixture(true).ask(Some("nowhere"), None, 1_500), Err(AuthRefusal::NotAuthorized));
        assert_eq!(
            fixture(true).ask(None, Some("bad"), 1_500),
            Err(AuthRefusal::BadCredential),
            "a bad credential is not forgiven"
        );
    }

    #[test]
    fn anonymous_clients_read_sys_topics_only_where_that_is_named() {
        let mut fixture = fixture(true);
        let granted = fixture.ask(None, None, 1_500).expect("granted");
        assert!(!granted.permissions.may_subscribe("$SYS/#"));
        let limits = Limits { anonymous_sys: true, ..Limits::default() };
        fixture.shared = EdgeShared::new(NodeId(1), true, Arc::default(), limits, 1);
        let granted = fixture.ask(None, None, 1_500).expect("granted");
        assert!(
            granted.permissions.may_subscribe("$SYS/broker/+") && granted.permissions.may_subscribe("a/#")
        );
        assert!(granted.permissions.may_publish("a") && !granted.permissions.may_publish("$SYS/broker/a"));
    }

    #[test]
    fn a_certificate_that_lets_somebody_in_names_the_terminal_and_a_bad_credential_beside_it_is_not_forgiven()
    {
        let mut fixture = fixture(false);
        let mut ask = |name: &str, user, password| {
            let shown = ClientCertificate {
                common_name: Some(name.into()),
                from_s: 1_000,
                until_s: 2_000,
                marks: [].into(),
            };
            let credentials = credentials(user, password);
            fixture.authenticator.authenticate(&fixture.shared, &credentials, Some(&shown), EdgeMs(50), 1_500)
        };
        let grant = ask("tv-9", None, None).expect("granted");
        assert_eq!((grant.app, grant.terminal.as_str(), grant.no), (AppId::DEFAULT, "tv-9", None));
        assert_eq!(ask("tv-9", Some("another-app"), None), Err(AuthRefusal::NotAuthorized));
        assert_eq!(ask("tv-9", None, Some("bad")), Err(AuthRefusal::BadCredential));
        assert_eq!(ask("", None, None), Err(AuthRefusal::BadCredential));
    }

    #[test]
    fn a_fresh_credential_is_checked_like_the_first() {
        let mut fixture = fixture(false);
        let token = fixture.token.clone();
        let mut again = |token: &str, wall_s| {
            fixture.authenticator.reauthenticate(&fixture.shared, token.as_bytes(), EdgeMs(50), wall_s)
        };
        assert_eq!(again(&token, 1_500).map(|grant| grant.credential_issued_at), Ok(1_000));
        assert_eq!(again(&token, 2_000), Err(AuthRefusal::Denied(Denial::Expired)));
        assert_eq!(again("x.y.z", 1_500), Err(AuthRefusal::BadCredential));
    }

    #[test]
    fn before_a_leader_was_heard_nothing_can_be_verified() {
        let mut fixture = fixture(false);
        fixture.shared.keyring.replace(Vec::new());
        let token = fixture.token.clone();
        assert_eq!(fixture.ask(None, Some(&token), 1_500), Err(AuthRefusal::Unavailable));
    }
}
