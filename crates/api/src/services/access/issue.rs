//! Signs new API tokens, and records them in the list of tokens and in the audit log.

use cluster_proto::{
    Feature,
    access::{AccessChange, Issuer, TokenRow},
    audit::{Act, Shelf},
    credential::{ApiClaims, SigningKey},
};
use net::tokens::{self, Revoked};
use raft_store::CommandBody;
use tonic::{Code, Status};

use crate::{auth::Caller, services::Services, status};

/// Tokens that are valid no longer than this are routine for the audit log.
const SHORT_S: u64 = 24 * 3_600;

/// A token with an id of its own, and what is kept of it.
pub(crate) fn sign(
    key: &SigningKey,
    revoked: &Revoked,
    claims: ApiClaims,
) -> Result<(String, TokenRow), Status> {
    let id = format!("{:016x}", rand::random::<u64>());
    // One issued in the very second in which its name was revoked is meant to be valid.
    let iat = revoked
        .until(&claims.sub, claims.app.as_deref())
        .map_or(claims.iat, |until| claims.iat.max(until + 1));
    let claims = ApiClaims { jti: Some(id.clone()), iat, ..claims };
    let token = tokens::issue_api(key, &claims).map_err(|error| status::issue(&error))?;
    Ok((token, TokenRow::new(id, key.kid.clone(), claims)))
}

/// What puts a new token into the list.
pub(crate) fn noted(row: TokenRow) -> CommandBody {
    CommandBody::Access(AccessChange::NoteTokens(vec![row]))
}

/// Whether a new token expires later than the token that issues it.
pub(crate) fn outlives(claims: &ApiClaims, issuer: &Caller) -> bool {
    issuer.expires_s.is_some_and(|expires_s| claims.exp > expires_s)
}

impl Services {
    /// A token, and its id. A cluster that keeps no list yet issues it all the same: it is listed once it is used.
    pub(in crate::services) async fn issue_api_token(
        &self,
        caller: &Caller,
        claims: ApiClaims,
    ) -> Result<(String, String), Status> {
        let key = self.tables.signing_key().ok_or_else(status::not_initialised)?;
        if let Some(needed) = claims.scopes.iter().map(|scope| scope.since()).max()
            && self.tables.level() < needed
        {
            return Err(status::upgrade_unfinished(needed, ""));
        }
        let ttl_s = claims.exp - claims.iat;
        let remark = if outlives(&claims, caller) { ", outlives its issuer" } else { "" };
        let (token, row) = sign(&key, &self.authorizer.keyring().revoked(), claims)?;
        let id = row.id.clone();
        if !self.tables.has(Feature::AccessRecords) {
            return Ok((token, id));
        }
        let scopes: Vec<_> = row.scopes.iter().map(|scope| scope.name()).collect();
        let what = format!("{id} of {}, {}, for {ttl_s} s{remark}", row.name, scopes.join("+"));
        let act = caller.act("token.issue", row.app.as_deref().unwrap_or_default(), what);
        let shelf = if ttl_s <= SHORT_S { Shelf::Routine } else { act.shelf };
        let body = match caller.token_id.clone().filter(|_| self.tables.has(Feature::TokenIssuers)) {
            Some(id) => {
                let issuer = Issuer { id, name: caller.name.clone(), app: caller.app_id() };
                CommandBody::Access(AccessChange::NoteIssued(Box::new(row), issuer))
            }
            None => noted(row),
        };
        match self.commit_as(Act { shelf, ..act }, body).await {
            // A token that nobody received is as good as none.
            Err(why) if why.code() == Code::Unknown => Err(status::unavailable(status::cause(&why))),
            done => done.map(|()| (token, id)),
        }
    }
}
