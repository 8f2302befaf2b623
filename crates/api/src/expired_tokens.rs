//! Remembers the expired API tokens that callers still present to this node, and reports them as a problem.
//!
//! Only tokens with a valid signature are remembered, so a stranger can neither fill this memory nor raise the alert.

use std::{collections::HashMap, sync::Arc, time::Duration};

use cluster_proto::access::TokenRow;
use health::{Checks, Kind};
use net::{Live, tokens::Keyring};
use parking_lot::Mutex;
use raft_store::{MachineClock as _, SystemClock};
use tokio::{sync::Notify, time::sleep};

use crate::account::Account;

/// A further token replaces the one that was presented longest ago.
const TOKENS_PER_APP_MAX: usize = 100;
const DAY_S: u64 = 86_400;
/// A token is listed for this long after its last refusal.
const LISTED_S: u64 = DAY_S;
/// A token is reported for twice as long as it has been presented, within these bounds. So a single mistake ends before
/// the alert fires, and the alert for a back-end that calls every few minutes does not resolve in between.
const REPORTED_MIN_S: u64 = 45;
const REPORTED_MAX_S: u64 = 900;
/// The holder of a token that lives less than a day may renew it only after a refusal, which takes up to this long.
const RENEWAL_S: u64 = 3;
/// The control nodes are told of a token this often while it is presented.
const TELL_EVERY_S: u64 = 30;
const REPORT_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct ExpiredTokens {
    by_account: Mutex<HashMap<Account, Vec<Presented>>>,
    noted: Notify,
}

#[derive(Debug)]
struct Presented {
    /// `used_s` is the time of the last refusal.
    token: TokenRow,
    first_s: u64,
    told_s: Option<u64>,
}

impl Presented {
    fn is_reported(&self, now_s: u64) -> bool {
        let TokenRow { issued_s, expires_s, used_s, .. } = self.token;
        let presented_s = used_s.saturating_sub(self.first_s);
        let is_renewing = expires_s.saturating_sub(issued_s) < DAY_S && presented_s < RENEWAL_S;
        !is_renewing && now_s < used_s + (2 * presented_s).clamp(REPORTED_MIN_S, REPORTED_MAX_S)
    }
}

impl ExpiredTokens {
    /// Records a refusal.
    pub(crate) fn note(&self, token: TokenRow, now_s: u64) {
        let mut by_account = self.by_account.lock();
        let known = by_account.entry(Account::of(token.app.as_deref(), token.app_id)).or_default();
        known.retain(|it| now_s < it.token.used_s + LISTED_S);
        if let Some(same) = known.iter_mut().find(|it| it.token.id == token.id) {
            same.token.used_s = now_s;
        } else {
            known.sort_by_key(|it| std::cmp::Reverse(it.token.used_s));
            known.truncate(TOKENS_PER_APP_MAX - 1);
            known.push(Presented {
                token: TokenRow { used_s: now_s, ..token },
                first_s: now_s,
                told_s: None,
            });
        }
        self.noted.notify_one();
    }

    /// Returns whether the control nodes should be told of this token now. If so, the caller must tell them.
    pub(crate) fn take_turn_to_tell(&self, token: &TokenRow, now_s: u64) -> bool {
        let mut by_account = self.by_account.lock();
        let mut known =
            by_account.get_mut(&Account::of(token.app.as_deref(), token.app_id)).into_iter().flatten();
        let Some(same) = known.find(|it| it.token.id == token.id) else { return false };
        let is_due = same.told_s.is_none_or(|told_s| now_s.abs_diff(told_s) >= TELL_EVERY_S);
        if is_due {
            same.told_s = Some(now_s);
        }
        is_due
    }

    /// Returns the tokens that were presented within the last day, the most recent first.
    pub(crate) fn listed(&self, now_s: u64) -> Vec<TokenRow> {
        self.select(|it| now_s < it.token.used_s + LISTED_S)
    }

    fn select(&self, is_wanted: impl Fn(&Presented) -> bool) -> Vec<TokenRow> {
        let by_account = self.by_account.lock();
        let mut tokens: Vec<_> =
            by_account.values().flatten().filter(|it| is_wanted(it)).map(|it| it.token.clone()).collect();
        tokens.sort_by(|one, other| (other.used_s, &one.id).cmp(&(one.used_s, &other.id)));
        tokens
    }

    /// Keeps the findings up to date while `is_on`. Never ends.
    pub(crate) async fn keep_reporting(self: Arc<Self>, keyring: Keyring, is_on: Live<bool>) {
        let mut checks = Checks::default();
        loop {
            let now_s = SystemClock.read().wall_ms / 1_000;
            let mut tokens = self.select(|it| it.is_reported(now_s));
            tokens.retain(|it| !keyring.revoked().has(&it.id, &it.name, it.app.as_deref(), it.issued_s));
            if !is_on.get() {
                tokens.clear();
            }
            // Of several tokens with one name, the most recent is reported.
            for TokenRow { id, name, app, .. } in tokens.iter().rev() {
                let why = format!("has expired, and calls that still present it are refused (id {id})");
                checks.get(Kind::TokenExpired, app.as_deref().unwrap_or_default(), name).failed(why);
            }
            checks.sweep();
            sleep(REPORT_EVERY).await;
            if tokens.is_empty() {
                self.noted.notified().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPIRY_S: u64 = 1_000 * DAY_S;

    fn token(id: usize, app: u32, lifetime_s: u64) -> TokenRow {
        TokenRow {
            id: id.to_string(),
            name: "shop".to_owned(),
            app: Some("shop".to_owned()),
            app_id: Some(app),
            scopes: Vec::new(),
            kid: String::new(),
            issued_s: EXPIRY_S - lifetime_s,
            expires_s: EXPIRY_S,
            used_s: 0,
        }
    }

    /// Returns for how many seconds after the last of these refusals a token is reported.
    fn reported_for(lifetime_s: u64, refusals_s: &[u64]) -> usize {
        let tokens = ExpiredTokens::default();
        for at_s in refusals_s {
            tokens.note(token(1, 1, lifetime_s), EXPIRY_S + at_s);
        }
        let last_s = EXPIRY_S + refusals_s[refusals_s.len() - 1];
        (last_s..last_s + DAY_S)
            .take_while(|now_s| !tokens.select(|it| it.is_reported(*now_s)).is_empty())
            .count()
    }

    #[test]
    fn a_token_is_reported_the_longer_the_longer_it_has_been_presented() {
        assert_eq!(reported_for(90 * DAY_S, &[0]), 45);
        assert_eq!(reported_for(90 * DAY_S, &[0, 300]), 600);
        assert_eq!(reported_for(90 * DAY_S, &[0, 7_200]), 900);
    }

    #[test]
    fn a_short_lived_token_that_is_renewed_after_its_first_refusal_is_not_reported() {
        assert_eq!(reported_for(3_600, &[0, 1]), 0);
        assert_eq!(reported_for(3_600, &[0, 5]), 45);
    }

    #[test]
    fn a_token_is_listed_for_a_day_and_no_app_displaces_the_tokens_of_another() {
        let tokens = ExpiredTokens::default();
        tokens.note(token(0, 1, DAY_S), EXPIRY_S);
        for id in 1..=2 * TOKENS_PER_APP_MAX {
            tokens.note(token(id, 2, DAY_S), EXPIRY_S + 1);
        }
        assert_eq!(tokens.listed(EXPIRY_S + 1).len(), TOKENS_PER_APP_MAX + 1);
        assert_eq!(tokens.listed(EXPIRY_S + LISTED_S).len(), TOKENS_PER_APP_MAX);
    }

    #[test]
    fn the_control_nodes_are_told_of_a_token_twice_a_minute() {
        let (tokens, token) = (ExpiredTokens::default(), token(1, 1, DAY_S));
        tokens.note(token.clone(), EXPIRY_S);
        assert_eq!(
            [0, 0, 29, 30].map(|at_s| tokens.take_turn_to_tell(&token, EXPIRY_S + at_s)),
            [true, false, false, true]
        );
    }
}
