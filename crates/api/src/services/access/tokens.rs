//! `Access/ListTokens`: lists and searches API tokens, including recent uses that are not yet in the log.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use cluster_proto::{Feature, access::TokenRow};
use tonic::Status;

use super::{PAGE_LEN_MAX, page_len};
use crate::{auth::Caller, services::Services};

/// Tokens that the answer to a revocation names.
const SHOWN_MAX: usize = 100;

/// The listed tokens that something is true of.
#[derive(Default)]
pub(super) struct MatchingTokens {
    pub count: u64,
    /// The first of them.
    pub shown: Vec<TokenRow>,
    /// When the newest was issued.
    pub issued_s: u64,
    /// The caller's own is among them.
    pub has_own: bool,
}

impl MatchingTokens {
    pub(super) fn add(&mut self, caller: &Caller, token: TokenRow) {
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
        let mut issued_still_valid = 0;
        if !asked.issued_by.is_empty() {
            self.require(Feature::TokenIssuers)?;
            if asked.after.is_empty() {
                issued_still_valid = self.count_issued(&asked.issued_by, app.as_ref()).await?;
            }
        }
        let mut expired = if asked.after.is_empty() { self.expired_within(app.as_ref()) } else { Vec::new() };
        expired.truncate(PAGE_LEN_MAX);
        let (rows, next) = match &app {
            Some(app) => self.listed_in(app, asked.after, page_len(asked.limit)).await?,
            None => self.listed(asked.after, page_len(asked.limit)).await?,
        };
        let is_meant =
            |token: &admin::Token| asked.issued_by.is_empty() || token.issued_by == asked.issued_by;
        let [tokens, expired] = [rows, expired]
            .map(|rows| rows.into_iter().map(|token| self.described_token(token)).filter(is_meant).collect());
        Ok(admin::ListTokensResponse { tokens, next, expired, issued_still_valid })
    }

    /// Returns the expired tokens that callers have presented recently.
    pub(super) fn expired_within(&self, app: Option<&String>) -> Vec<TokenRow> {
        let mut tokens = self.authorizer.expired_tokens().listed(self.authorizer.now_ms() / 1_000);
        tokens.retain(|token| is_within(token, app) && self.has_its_app(token));
        tokens
    }

    /// The next `len` tokens of one app, and where the list goes on. Neither depends on the tokens of other apps.
    async fn listed_in(
        &self,
        app: &String,
        mut after: String,
        len: usize,
    ) -> Result<(Vec<TokenRow>, String), Status> {
        let mut own = Vec::new();
        loop {
            let (rows, next) = self.listed(after, PAGE_LEN_MAX).await?;
            own.extend(rows.into_iter().filter(|token| is_within(token, Some(app))));
            if own.len() > len {
                own.truncate(len);
                let last = own.last().map(|last| last.id.clone()).unwrap_or_default();
                return Ok((own, last));
            }
            if next.is_empty() {
                return Ok((own, next));
            }
            after = next;
        }
    }

    /// Goes through the whole list.
    pub(super) async fn find(
        &self,
        caller: &Caller,
        is_meant: impl Fn(&TokenRow) -> bool,
    ) -> Result<MatchingTokens, Status> {
        let mut found = MatchingTokens::default();
        let mut after = String::new();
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
    pub(in crate::services) async fn listed(
        &self,
        after: String,
        len: usize,
    ) -> Result<(Vec<TokenRow>, String), Status> {
        // These first: what leaves them is in the tables.
        let used = self.authorizer.token_usage().page(&after, len);
        let stored = self.read_long(move |tables| tables.tokens(&after, len)).await?;
        let mut by_id = BTreeMap::<String, TokenRow>::new();
        for token in stored.into_iter().chain(used) {
            let used_s = by_id.get(&token.id).map_or(0, |known| known.used_s).max(token.used_s);
            by_id.insert(token.id.clone(), TokenRow { used_s, ..token });
        }
        let mut rows: Vec<_> = by_id.into_values().take(len).collect();
        let next = rows.last().filter(|_| rows.len() == len).map(|last| last.id.clone()).unwrap_or_default();
        rows.retain(|token| self.is_current(token));
        Ok((rows, next))
    }

    /// Whether a token has not expired, and its key and its app still exist.
    pub(super) fn is_current(&self, token: &TokenRow) -> bool {
        self.authorizer.now_ms() / 1_000 < token.expires_s
            && self.authorizer.keyring().has(&token.kid)
            && self.has_its_app(token)
    }

    /// False for a token of a deleted app, even if another app has that name now.
    pub(super) fn has_its_app(&self, token: &TokenRow) -> bool {
        match (&token.app, token.app_id) {
            (Some(name), Some(id)) => self.tables.app_by_name(name).is_some_and(|app| app.0 == id),
            _ => true,
        }
    }

    pub(in crate::services) fn is_revoked(&self, token: &TokenRow) -> bool {
        self.authorizer.keyring().revoked().has(&token.id, &token.name, token.app.as_deref(), token.issued_s)
    }

    pub(super) fn described_token(&self, token: TokenRow) -> admin::Token {
        admin::Token {
            revoked: self.is_revoked(&token),
            issued_by: self.tables.token_issuer(&token.id).map(|issuer| issuer.id).unwrap_or_default(),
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
}

pub(super) fn is_within(token: &TokenRow, app: Option<&String>) -> bool {
    app.is_none() || token.app.as_ref() == app
}
