//! `Access/RevokeToken`: revokes API tokens by id, name or value, and optionally the tokens that they issued.

use std::collections::BTreeSet;

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Feature,
    access::{APP_REVOCATIONS_MAX, AccessChange, Issuer, REVOCATIONS_MAX, Revocation, TTL_MAX_S, TokenRow},
    audit::Act,
};
use net::tokens::{self, Revoked};
use raft_store::CommandBody;
use tables::Refusal;
use tonic::Status;

use super::tokens::{MatchingTokens, is_within};
use crate::{
    auth::Caller,
    reason::Reason,
    services::{
        Services,
        validate::{invalid, token_name, wrong},
    },
    status,
};

/// How often `with_issued` goes on to revoke tokens that were issued while it worked.
const FURTHER_ROUNDS_MAX: usize = 3;

/// The tokens that a request names.
#[derive(Default)]
struct Selection {
    /// What voids them, and when the last expires. Absent: the token has expired.
    revocation: Option<(Revocation, u64)>,
    found: MatchingTokens,
    /// The ids from which issued tokens are searched.
    issuers: BTreeSet<String>,
    /// For the audit log, as the following.
    app: Option<String>,
    what: String,
}

/// Valid tokens that the selected ones issued, directly or through others.
#[derive(Default)]
struct Issued {
    count: u64,
    /// All of them, or one more than any room for revocations holds.
    tokens: Vec<TokenRow>,
}

impl Services {
    pub(super) async fn revoke_tokens(
        &self,
        caller: &Caller,
        asked: admin::RevokeTokenRequest,
    ) -> Result<admin::RevokeTokenResponse, Status> {
        let within = caller.narrowed(&asked.app)?;
        if asked.with_issued {
            self.require(Feature::TokenIssuers)?;
        }
        let mut selection = self.select(caller, &asked, within.as_ref()).await?;
        let mut issued = Issued::default();
        if asked.with_issued {
            issued = self.issued(&selection, within.as_ref()).await?;
        }
        for round in 0..=FURTHER_ROUNDS_MAX {
            let done = self.revoke_round(caller, &mut selection, issued).await;
            done.map_err(|why| if round == 0 { why } else { status::done_but(why) })?;
            issued = self.issued(&selection, within.as_ref()).await?;
            if !asked.with_issued || issued.count == 0 {
                break;
            }
        }
        let MatchingTokens { count: revoked, shown, .. } = selection.found;
        let tokens = shown.into_iter().map(|token| self.described_token(self.with_last_use(token))).collect();
        Ok(admin::RevokeTokenResponse { revoked, tokens, issued_still_valid: issued.count })
    }

    /// Adds the last use, which may not be in the tables yet, and is not in a token's text.
    fn with_last_use(&self, token: TokenRow) -> TokenRow {
        let known = [self.authorizer.token_usage().get(&token.id), self.tables.token(&token.id)];
        let used_s = known.into_iter().flatten().map(|row| row.used_s).fold(token.used_s, u64::max);
        TokenRow { used_s, ..token }
    }

    /// Revokes the selection, unless that is done, and the issued tokens, in one command.
    async fn revoke_round(
        &self,
        caller: &Caller,
        selection: &mut Selection,
        issued: Issued,
    ) -> Result<(), Status> {
        let mut revocations = Vec::from_iter(selection.revocation.take());
        for token in issued.tokens {
            revocations.push((Revocation::Id(token.id.clone()), token.expires_s));
            selection.found.add(caller, token);
        }
        if selection.found.has_own {
            return Err(Reason::TokenInUse.status(
                "this would revoke the token that the call is made with: issue another one under another name \
                 (carillon token NAME --scope admin --all-apps) and revoke with that, or use an operator's certificate",
            ));
        }
        let what = match issued.count {
            0 => selection.what.clone(),
            count => format!("{}, with issued tokens: {count}", selection.what),
        };
        let act = caller.act("token.revoke", selection.app.as_deref().unwrap_or_default(), what);
        self.commit_revocations(caller, act, revocations).await?;
        // Not a single call after the answer gets through here, however busy the leader's own task is.
        self.authorizer.keyring().revoke(self.tables.revocations());
        Ok(())
    }

    async fn commit_revocations(
        &self,
        caller: &Caller,
        act: Act,
        mut revocations: Vec<(Revocation, u64)>,
    ) -> Result<(), Status> {
        let is_of_app = caller.everywhere().is_err();
        if self.tables.has(Feature::AppAllowances) {
            let room = match caller.app_id() {
                None if is_of_app => Some(self.app(&act.app).await?),
                room => room,
            };
            return self
                .commit_as(act, CommandBody::Access(AccessChange::RevokeAll { room, revocations }))
                .await;
        }
        // Until the upgrade is finished there is one revocation at a time, and one room, of which apps get half.
        let (revocation, expires_s) = revocations.pop().ok_or_else(not_found)?;
        let max = if is_of_app { APP_REVOCATIONS_MAX } else { REVOCATIONS_MAX };
        if self.tables.revocations().iter().filter(|earlier| !revocation.includes(earlier)).count() >= max {
            return Err(status::refusal(&Refusal::RevocationsFull(max as u64)));
        }
        self.commit_as(act, CommandBody::Access(AccessChange::Revoke { revocation, expires_s })).await
    }

    /// Returns the number of valid tokens that a token issued, directly or through others.
    pub(super) async fn count_issued(&self, id: &str, within: Option<&String>) -> Result<u64, Status> {
        let selection = Selection { issuers: BTreeSet::from([id.to_owned()]), ..Selection::default() };
        Ok(self.issued(&selection, within).await?.count)
    }

    /// Without those that the selection's own revocation will void.
    async fn issued(&self, selection: &Selection, within: Option<&String>) -> Result<Issued, Status> {
        let this = self.clone();
        let issuers = selection.issuers.clone();
        let within = within.cloned();
        let selected = Revoked::new(selection.revocation.iter().map(|(what, _)| what.clone()).collect());
        self.read_long(move |tables| {
            let mut issued = Issued::default();
            tables.visit_issued(&issuers, |token| {
                let is_void = this.is_revoked(&token)
                    || selected.has(&token.id, &token.name, token.app.as_deref(), token.issued_s);
                if !is_void && this.is_current(&token) && is_within(&token, within.as_ref()) {
                    issued.count += 1;
                    if issued.tokens.len() <= REVOCATIONS_MAX {
                        issued.tokens.push(token);
                    }
                }
            });
            issued
        })
        .await
    }

    async fn select(
        &self,
        caller: &Caller,
        asked: &admin::RevokeTokenRequest,
        app: Option<&String>,
    ) -> Result<Selection, Status> {
        match (asked.id.as_str(), asked.name.as_str(), asked.token.trim()) {
            ("", "", "") => {
                Err(invalid(Reason::FieldMissing, "id", "id, name and token are missing: give one"))
            }
            ("", name, "") => self.by_name(caller, name, app.cloned()).await,
            (id, "", "") => match self.authorizer.token_usage().get(id).or_else(|| self.tables.token(id)) {
                Some(token) => self.one_token(caller, token, app),
                None if asked.with_issued => self.expired_issuer(id, app).await,
                None => Err(not_found()),
            },
            ("", "", token) => self.one_token(caller, self.read_token(token)?, app),
            _ => Err(invalid(Reason::FieldsConflict, "id", "give only one of id, name and token")),
        }
    }

    fn one_token(&self, caller: &Caller, token: TokenRow, app: Option<&String>) -> Result<Selection, Status> {
        if !is_within(&token, app) || (app.is_some() && !self.has_its_app(&token)) {
            return Err(not_found());
        }
        let mut selection = Selection {
            revocation: Some((Revocation::Id(token.id.clone()), token.expires_s)),
            found: MatchingTokens::default(),
            issuers: BTreeSet::from([token.id.clone()]),
            app: token.app.clone(),
            what: format!("{} of {}", token.id, token.name),
        };
        selection.found.add(caller, token);
        Ok(selection)
    }

    /// A token that is no longer listed, but has issued others.
    async fn expired_issuer(&self, id: &str, app: Option<&String>) -> Result<Selection, Status> {
        let wanted = id.to_owned();
        let within = self.issuing_app(app)?;
        let is_meant = move |issuer: &Issuer| issuer.id == wanted && is_of(issuer, within);
        let issuers = self.read_long(move |tables| tables.issuers(is_meant)).await?;
        if issuers.is_empty() {
            return Err(not_found());
        }
        let what = format!("{id}, which has expired");
        Ok(Selection { revocation: None, found: MatchingTokens::default(), issuers, app: app.cloned(), what })
    }

    async fn by_name(&self, caller: &Caller, name: &str, app: Option<String>) -> Result<Selection, Status> {
        token_name(name)?;
        let found = self.find(caller, |token| token.name == name && is_within(token, app.as_ref())).await?;
        // Issued before the upgrade, or after the backup that this cluster was restored from.
        let some_are_unlisted = self.tables.key_records().iter().any(|key| key.signed.from_ms.is_none())
            || self.tables.lineage().is_some_and(|lineage| lineage.is_successor());
        let wanted = name.to_owned();
        let within = self.issuing_app(app.as_ref())?;
        let is_meant = move |issuer: &Issuer| issuer.name == wanted && is_of(issuer, within);
        let issuers = self.read_long(move |tables| tables.issuers(is_meant)).await?;
        // Revoking an expired token ends its finding.
        let is_presented = self.expired_within(app.as_ref()).iter().any(|token| token.name == name);
        if found.count == 0 && issuers.is_empty() && !some_are_unlisted && !is_presented {
            return Err(not_found());
        }
        // One issued in the second of the last revocation is dated after it.
        let after_last =
            self.authorizer.keyring().revoked().until(name, app.as_deref()).map_or(0, |until| until + 1);
        let issued_until = (self.authorizer.now_ms() / 1_000).max(found.issued_s).max(after_last);
        let what = format!("all of {name} ({} listed)", found.count);
        let revocation = Revocation::Name { name: name.to_owned(), app: app.clone(), issued_until };
        Ok(Selection { revocation: Some((revocation, issued_until + TTL_MAX_S)), found, issuers, app, what })
    }

    /// An app that does not exist has no tokens.
    fn issuing_app(&self, app: Option<&String>) -> Result<Option<AppId>, Status> {
        app.map(|name| self.tables.app_by_name(name).ok_or_else(not_found)).transpose()
    }

    fn read_token(&self, token: &str) -> Result<TokenRow, Status> {
        let claims = self.authorizer.keyring().verify_api(token, self.authorizer.now_ms() / 1_000);
        let claims = claims.map_err(|error| {
            wrong(
                Reason::FieldInvalid,
                "token",
                format!("the value is not a valid API token, so there is nothing to revoke: {error}"),
            )
        })?;
        let id = tokens::api_id(token, claims.jti.clone());
        let known = self.authorizer.token_usage().get(&id).or_else(|| self.tables.token(&id));
        Ok(known.unwrap_or_else(|| TokenRow::new(id, tokens::key_id(token).unwrap_or_default(), claims)))
    }
}

/// `within`: the app that the request is limited to, if it is.
fn is_of(issuer: &Issuer, within: Option<AppId>) -> bool {
    within.is_none() || issuer.app == within
}

/// Without what was asked for: it may be a token in the wrong field.
fn not_found() -> Status {
    Reason::TokenNotFound
        .status("there is no such token, or none in this app: `carillon token list` lists the tokens")
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use cluster_proto::{access::ALL_APP_REVOCATIONS_MAX, codec, limits::FRAME_LEN_MAX, link::LeaderControl};

    use super::*;
    use crate::services::validate::{APP_NAME_LEN_MAX, TOKEN_NAME_LEN_MAX};

    #[test]
    fn the_most_revocations_with_the_longest_names_fit_into_one_frame_to_an_edge() {
        let (name, app) = ("n".repeat(TOKEN_NAME_LEN_MAX), Some("a".repeat(APP_NAME_LEN_MAX)));
        let longest = Revocation::Name { name, app, issued_until: u64::MAX };
        let encode = |count| {
            let mut frame = BytesMut::new();
            codec::encode(&LeaderControl::RevokedTokens(vec![longest.clone(); count]), &mut frame).unwrap();
            frame.len()
        };
        assert!(encode(REVOCATIONS_MAX + ALL_APP_REVOCATIONS_MAX) <= FRAME_LEN_MAX);
        assert!(encode(2 * (REVOCATIONS_MAX + ALL_APP_REVOCATIONS_MAX)) > FRAME_LEN_MAX);
    }
}
