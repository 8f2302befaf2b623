//! `Access/ListTokens`, `RevokeToken`.

use std::collections::BTreeMap;

use cluster_proto::{
    access::{AccessChange, REVOCATIONS_MAX, Revocation, TTL_MAX_S, TokenRow},
    admin,
};
use net::tokens::{self, Revoked};
use raft_store::CommandBody;
use tonic::Status;

use super::{PAGE_LEN_MAX, page_len};
use crate::{
    auth::Caller,
    reason::Reason,
    services::{
        Services,
        validate::{invalid, token_name, wrong},
    },
};

/// Tokens that the answer to a revocation names.
const SHOWN_MAX: usize = 100;

/// The listed tokens that something is true of.
#[derive(Default)]
pub(super) struct Found {
    pub count: u64,
    /// The first of them.
    shown: Vec<TokenRow>,
    /// When the newest was issued.
    issued_s: u64,
    /// The caller's own is among them.
    has_own: bool,
}

impl Found {
    fn add(&mut self, caller: &Caller, token: TokenRow) {
        self.count += 1;
        self.issued_s = self.issued_s.max(token.issued_s);
        self.has_own |= caller.token_id.as_ref() == Some(&token.id);
        if self.shown.len() < SHOWN_MAX {
            self.shown.push(token);
        }
    }
}

impl Services {
    pub(super) async fn token_page(
        &self,
        caller: &Caller,
        asked: admin::ListTokensRequest,
    ) -> Result<admin::ListTokensResponse, Status> {
        let app = caller.narrowed(&asked.app)?;
        let (rows, next) = self.listed(asked.after, page_len(asked.limit)).await?;
        let shown = rows.into_iter().filter(|token| is_within(token, app.as_ref()));
        let revoked = self.gate.keyring().revoked();
        Ok(admin::ListTokensResponse { tokens: shown.map(|token| told(token, &revoked)).collect(), next })
    }

    pub(super) async fn revoke_tokens(
        &self,
        caller: &Caller,
        asked: admin::RevokeTokenRequest,
    ) -> Result<admin::RevokeTokenResponse, Status> {
        let app = caller.narrowed(&asked.app)?;
        let (revocation, found) = match (asked.id.as_str(), asked.name.as_str(), asked.token.trim()) {
            ("", "", "") => {
                return Err(invalid(Reason::FieldMissing, "id", "id, name and token are missing: give one"));
            }
            ("", name, "") => self.by_name(caller, name, app.clone()).await?,
            (id, "", "") => {
                alone(caller, self.gate.uses().get(id).or_else(|| self.tables.token(id)), app.as_ref())?
            }
            ("", "", token) => alone(caller, Some(self.read_token(token)?), app.as_ref())?,
            _ => return Err(invalid(Reason::FieldsConflict, "id", "give only one of id, name and token")),
        };
        if found.has_own {
            return Err(Reason::TokenInUse.status(
                "this would revoke the token that the call is made with: issue another one under another name \
                 (carillon token NAME --scope admin --all-apps) and revoke with that, or use an operator's certificate",
            ));
        }
        self.commit_revocation(caller, revocation, &found).await?;
        let revoked = self.gate.keyring().revoked();
        let tokens = found.shown.into_iter().map(|token| told(token, &revoked)).collect();
        Ok(admin::RevokeTokenResponse { revoked: found.count, tokens })
    }

    async fn commit_revocation(
        &self,
        caller: &Caller,
        revocation: Revocation,
        found: &Found,
    ) -> Result<(), Status> {
        let standing = self.tables.revocations();
        // No app can use up what the cluster's administrators need.
        let max = if caller.everywhere().is_ok() { REVOCATIONS_MAX } else { REVOCATIONS_MAX / 2 };
        if standing.iter().filter(|earlier| !revocation.includes(earlier)).count() >= max {
            return Err(Reason::QuotaExceeded.status_with(
                [("quota", "revocations".to_owned()), ("max", max.to_string())],
                format!(
                    "{max} revocations stand until their tokens expire, and no more may: to void a token now, rotate the \
                     key and retire the old one (carillon key), which voids all that it signed"
                ),
            ));
        }
        let (app, what, expires_s) = match (&revocation, found.shown.first()) {
            (Revocation::Name { name, app, issued_until }, _) => {
                (app, format!("all of {name} ({} listed)", found.count), issued_until + TTL_MAX_S)
            }
            (Revocation::Id(id), Some(token)) => {
                (&token.app, format!("{id} of {}", token.name), token.expires_s)
            }
            (Revocation::Id(_), None) => return Err(not_found()),
        };
        let act = caller.act("token.revoke", app.as_deref().unwrap_or_default(), what);
        self.commit_as(act, CommandBody::Access(AccessChange::Revoke { revocation, expires_s })).await?;
        // Not a single call after the answer gets through here, however busy the leader's own task is.
        self.gate.keyring().revoke(self.tables.revocations());
        Ok(())
    }

    async fn by_name(
        &self,
        caller: &Caller,
        name: &str,
        app: Option<String>,
    ) -> Result<(Revocation, Found), Status> {
        token_name(name)?;
        let found = self.find(caller, |token| token.name == name && is_within(token, app.as_ref())).await?;
        // Issued before the upgrade, or after the backup that this cluster was restored from.
        let some_are_unlisted = self.tables.key_records().iter().any(|key| key.signed.from_ms.is_none())
            || self.tables.lineage().is_some_and(|lineage| lineage.is_heir());
        if found.count == 0 && !some_are_unlisted {
            return Err(not_found());
        }
        // One issued in the second of the last revocation is dated after it.
        let after_last =
            self.gate.keyring().revoked().until(name, app.as_deref()).map_or(0, |until| until + 1);
        let issued_until = (self.gate.now_ms() / 1_000).max(found.issued_s).max(after_last);
        Ok((Revocation::Name { name: name.to_owned(), app, issued_until }, found))
    }

    fn read_token(&self, token: &str) -> Result<TokenRow, Status> {
        let claims = self.gate.keyring().verify_api(token, self.gate.now_ms() / 1_000);
        let claims = claims.map_err(|error| {
            wrong(
                Reason::FieldInvalid,
                "token",
                format!("it is no valid API token, so there is nothing to revoke: {error}"),
            )
        })?;
        let id = tokens::api_id(token, claims.jti.clone());
        let known = self.gate.uses().get(&id).or_else(|| self.tables.token(&id));
        Ok(known.unwrap_or_else(|| TokenRow::new(id, tokens::key_id(token).unwrap_or_default(), claims)))
    }

    /// Goes through the whole list.
    pub(super) async fn find(
        &self,
        caller: &Caller,
        is_meant: impl Fn(&TokenRow) -> bool,
    ) -> Result<Found, Status> {
        let (mut found, mut after) = (Found::default(), String::new());
        loop {
            let (rows, next) = self.listed(after, PAGE_LEN_MAX).await?;
            rows.into_iter().filter(&is_meant).for_each(|token| found.add(caller, token));
            if next.is_empty() {
                return Ok(found);
            }
            after = next;
        }
    }

    /// Of the next `len` tokens those that are still of use, with uses that are not written yet; and where it goes on.
    async fn listed(&self, after: String, len: usize) -> Result<(Vec<TokenRow>, String), Status> {
        // These first: what leaves them is in the tables.
        let used = self.gate.uses().page(&after, len);
        let stored = self.read_long(move |tables| tables.tokens(&after, len)).await?;
        let mut by_id = BTreeMap::<String, TokenRow>::new();
        for token in stored.into_iter().chain(used) {
            let used_s = by_id.get(&token.id).map_or(0, |known| known.used_s).max(token.used_s);
            by_id.insert(token.id.clone(), TokenRow { used_s, ..token });
        }
        let mut rows: Vec<_> = by_id.into_values().take(len).collect();
        let next = rows.last().filter(|_| rows.len() == len).map(|last| last.id.clone()).unwrap_or_default();
        let now_s = self.gate.now_ms() / 1_000;
        let has_its_app = |token: &TokenRow| match (&token.app, token.app_id) {
            (Some(name), Some(id)) => self.tables.app_by_name(name).is_some_and(|app| app.0 == id),
            _ => true,
        };
        rows.retain(|token| {
            now_s < token.expires_s && self.gate.keyring().has(&token.kid) && has_its_app(token)
        });
        Ok((rows, next))
    }
}

/// The revocation of one token.
fn alone(
    caller: &Caller,
    token: Option<TokenRow>,
    app: Option<&String>,
) -> Result<(Revocation, Found), Status> {
    let token = token.filter(|token| is_within(token, app)).ok_or_else(not_found)?;
    let (revocation, mut found) = (Revocation::Id(token.id.clone()), Found::default());
    found.add(caller, token);
    Ok((revocation, found))
}

fn is_within(token: &TokenRow, app: Option<&String>) -> bool {
    app.is_none() || token.app.as_ref() == app
}

/// Without what was asked for: it may be a token in the wrong field.
fn not_found() -> Status {
    Reason::TokenNotFound
        .status("there is no such token, or none in this app: `carillon token list` names those there are")
}

fn told(token: TokenRow, revoked: &Revoked) -> admin::Token {
    admin::Token {
        revoked: revoked.has(&token.id, &token.name, token.app.as_deref(), token.issued_s),
        id: token.id,
        name: token.name,
        app: token.app.unwrap_or_default(),
        scopes: token.scopes.iter().map(|scope| scope.name().to_owned()).collect(),
        key: token.kid,
        issued: token.issued_s,
        expires: token.expires_s,
        last_used: token.used_s,
    }
}
