//! Creates, lists and revokes join tokens.

use cluster_grpc::admin;
use cluster_proto::{
    access::TokenRow,
    join::{Enrolment, JoinChange, JoinTokenRow, JoinsRow, token_id},
};
use net::join_token::JoinToken;
use raft_store::CommandBody;
use tonic::Status;

use crate::{
    auth::Caller,
    reason::Reason,
    services::{
        Services,
        cluster::members::{replica_of, silence},
        validate::{lifetime, wrong},
    },
};

const TTL_DEFAULT_S: u64 = 3_600;
const TTL_MAX_S: u64 = 7 * 86_400;
const USES_MAX: u32 = 1_000;

impl Services {
    pub(super) async fn new_join_token(
        &self,
        caller: &Caller,
        creator: Option<Box<TokenRow>>,
        asked: admin::CreateJoinTokenRequest,
    ) -> Result<admin::CreateJoinTokenResponse, Status> {
        let admits_control = match asked.role.as_str() {
            "control" => true,
            "edge" => false,
            _ => return Err(wrong(Reason::FieldInvalid, "role", "expected control or edge")),
        };
        let ttl_s = lifetime("ttl_s", asked.ttl_s, TTL_DEFAULT_S, TTL_MAX_S, "")?;
        // The revocation of an API token is forgotten when that token expires.
        let now_s = self.authorizer.now_ms() / 1_000;
        let ttl_s = caller.expires_s.map_or(ttl_s, |end_s| ttl_s.min(end_s.saturating_sub(now_s)));
        let uses = asked.uses.max(1);
        if uses > USES_MAX {
            return Err(wrong(Reason::FieldInvalid, "uses", format!("the maximum is {USES_MAX}")));
        }
        self.still_leads().await?;
        // Only a token that is marked as unusable gives up its room.
        for row in self.tables.joins().unwrap_or_default().tokens {
            if row.is_current(self.group().now_ms()) && self.has_lost_creator(&row) {
                self.commit(CommandBody::join(JoinChange::Revoke(row.hash))).await?;
            }
        }
        let token = JoinToken::generate(self.token_pin().await?);
        let expires_ms = self.group().now_ms() + ttl_s * 1_000;
        let row = JoinTokenRow {
            hash: token.hash(),
            admits_control,
            expires_ms,
            uses,
            used: 0,
            is_revoked: false,
            creator,
        };
        let details = Some(self.describe_join_token(&row));
        let what = format!("{} role={} ttl_s={ttl_s} uses={uses}", token.id(), asked.role);
        let act = caller.act("join-token.create", "", what);
        self.commit_as(act, CommandBody::join(JoinChange::Create(row))).await?;
        let replicas = self.group().replicas().borrow().clone();
        let mut members = self.group().members();
        // The printed command has the first address, and a manually added node serves no joins. `setup` creates node 1.
        members.sort_by_key(|member| match member.id == self.group().own().0 {
            true => self.signer.is_none(),
            false => member.id.0 != 1 && self.tables.enrolment(member.id) != Some(Enrolment::Control),
        });
        let responding =
            members.into_iter().filter(|member| silence(replica_of(&replicas, member.id)).is_zero());
        let control_api = responding.map(|member| member.addresses.api).collect();
        Ok(admin::CreateJoinTokenResponse { token: token.expose(), details, control_api })
    }

    pub(super) async fn current_join_tokens(&self) -> Result<Vec<admin::JoinToken>, Status> {
        self.linearize().await?;
        let (tokens, now_ms) = (self.effective_joins().tokens, self.group().now_ms());
        Ok(tokens
            .iter()
            .filter(|row| row.is_current(now_ms))
            .map(|row| self.describe_join_token(row))
            .collect())
    }

    pub(super) async fn end_join_token(&self, caller: &Caller, id: &str) -> Result<admin::JoinToken, Status> {
        self.linearize().await?;
        let tokens = self.tables.joins().unwrap_or_default().tokens;
        // The message omits the id, because the caller may have passed a whole token instead.
        let row = tokens.iter().find(|row| token_id(&row.hash) == id).ok_or_else(|| {
            Reason::JoinTokenNotFound
                .status("no join token has this id: `carillon join-token list` shows the ids")
        })?;
        let act = caller.act("join-token.revoke", "", id);
        self.commit_as(act, CommandBody::join(JoinChange::Revoke(row.hash))).await?;
        Ok(self.describe_join_token(row))
    }

    /// Returns the state of joining, in which a token counts as revoked if its creator is revoked or has a retired key.
    pub(super) fn effective_joins(&self) -> JoinsRow {
        let mut joins = self.tables.joins().unwrap_or_default();
        for row in &mut joins.tokens {
            row.is_revoked = row.is_revoked || self.has_lost_creator(row);
        }
        joins
    }

    fn has_lost_creator(&self, row: &JoinTokenRow) -> bool {
        let keyring = self.authorizer.keyring();
        row.creator.as_deref().is_some_and(|creator| self.is_revoked(creator) || !keyring.has(&creator.kid))
    }

    fn describe_join_token(&self, row: &JoinTokenRow) -> admin::JoinToken {
        admin::JoinToken {
            id: token_id(&row.hash),
            role: if row.admits_control { "control" } else { "edge" }.to_owned(),
            expires: self.tables.true_ms(row.expires_ms) / 1_000,
            uses: row.uses,
            used: row.used,
        }
    }
}
