//! Reports API tokens that expire soon and have not been replaced.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::access::TokenRow;
use health::{Checks, Kind};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::REST_FACTOR;
use crate::services::Services;

const PAUSE: Duration = Duration::from_secs(5);
const PAGE_LEN: usize = 1_000;
const HOLDERS_PER_APP_MAX: usize = 10_000;
const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 24 * HOUR_S;

impl Services {
    /// Never ends.
    pub(super) async fn keep_reviewing_tokens(&self) {
        let mut checks = Checks::default();
        loop {
            sleep(PAUSE).await;
            let notice_s = self.review.options.get().token_notice.as_secs();
            let leads = self.control.leadership().borrow().is_leader;
            if leads
                && notice_s > 0
                && let Ok(holders) = self.token_holders(notice_s).await
            {
                for TokenRow { id, name, app, expires_s, .. } in holders.expiring() {
                    let why = format!(
                        "expires within {} (id {id})",
                        rounded_up(expires_s.saturating_sub(holders.now_s))
                    );
                    checks
                        .get(Kind::TokenExpiry, app.as_deref().unwrap_or_default(), name)
                        .failed_for(Duration::ZERO, why);
                }
            }
            checks.sweep();
        }
    }

    async fn token_holders(&self, notice_s: u64) -> Result<Holders, Status> {
        let mut holders =
            Holders { now_s: self.authorizer.now_ms() / 1_000, notice_s, by_app: BTreeMap::new() };
        let mut after = String::new();
        loop {
            let began = Instant::now();
            let (tokens, next) = self.listed(after, PAGE_LEN).await?;
            tokens.into_iter().filter(|token| !self.is_revoked(token)).for_each(|token| holders.add(token));
            if next.is_empty() {
                return Ok(holders);
            }
            after = next;
            sleep(began.elapsed() * REST_FACTOR).await;
        }
    }
}

/// The long-lived tokens, by app and name.
struct Holders {
    now_s: u64,
    notice_s: u64,
    by_app: BTreeMap<Option<String>, BTreeMap<String, Holder>>,
}

#[derive(Default)]
struct Holder {
    /// Of the tokens that expire soon, the one that was used last.
    expiring: Option<TokenRow>,
    /// When the newest of the other tokens was issued.
    renewed_s: Option<u64>,
}

impl Holders {
    fn add(&mut self, token: TokenRow) {
        let notice_s = match token.expires_s.saturating_sub(token.issued_s) {
            lifetime_s if lifetime_s > self.notice_s => self.notice_s,
            lifetime_s if lifetime_s >= DAY_S => lifetime_s / 4,
            _ => return,
        };
        let holders = self.by_app.entry(token.app.clone()).or_default();
        if holders.len() >= HOLDERS_PER_APP_MAX && !holders.contains_key(&token.name) {
            return;
        }
        let holder = holders.entry(token.name.clone()).or_default();
        if token.expires_s.saturating_sub(self.now_s) > notice_s {
            holder.renewed_s = holder.renewed_s.max(Some(token.issued_s));
        } else if holder.expiring.as_ref().is_none_or(|other| other.used_s < token.used_s) {
            holder.expiring = Some(token);
        }
    }

    /// A newer token of the same name replaces an old one, unless the old one is still in use an hour later.
    fn expiring(&self) -> impl Iterator<Item = &TokenRow> {
        self.by_app.values().flat_map(BTreeMap::values).filter_map(|holder| {
            let token = holder.expiring.as_ref()?;
            let is_replaced = holder.renewed_s.is_some_and(|renewed_s| {
                let is_in_use = token.used_s > renewed_s + HOUR_S && token.used_s + DAY_S > self.now_s;
                renewed_s >= token.issued_s && !is_in_use
            });
            (!is_replaced).then_some(token)
        })
    }
}

fn rounded_up(seconds: u64) -> String {
    match seconds > 2 * DAY_S {
        true => format!("{} days", seconds.div_ceil(DAY_S)),
        false => format!("{} h", seconds.div_ceil(HOUR_S)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: u64 = 1_000 * DAY_S;

    fn token(age_h: u64, left_h: u64) -> TokenRow {
        TokenRow {
            id: String::new(),
            name: "shop".to_owned(),
            app: None,
            app_id: None,
            scopes: Vec::new(),
            kid: String::new(),
            issued_s: NOW_S - age_h * HOUR_S,
            expires_s: NOW_S + left_h * HOUR_S,
            used_s: 0,
        }
    }

    fn is_reported<const N: usize>(tokens: [TokenRow; N]) -> bool {
        let mut holders = Holders { now_s: NOW_S, notice_s: 7 * DAY_S, by_app: BTreeMap::new() };
        tokens.into_iter().for_each(|token| holders.add(token));
        holders.expiring().count() > 0
    }

    #[test]
    fn a_token_is_reported_within_the_notice_or_its_last_quarter_unless_it_is_short_lived() {
        for (age_h, left_h, expected) in
            [(900, 169, false), (900, 168, true), (17, 7, false), (18, 6, true), (11, 1, false)]
        {
            assert_eq!(is_reported([token(age_h, left_h)]), expected, "{age_h} h old, {left_h} h left");
        }
    }

    #[test]
    fn only_a_newer_lasting_token_of_the_same_name_and_app_is_a_replacement() {
        assert!(!is_reported([token(900, 5), token(2, 900)]));
        for other in [
            TokenRow { name: "billing".to_owned(), ..token(2, 900) },
            TokenRow { app: Some("other".to_owned()), ..token(2, 900) },
            token(901, 900),
            token(0, 8),
        ] {
            assert!(is_reported([token(900, 5), other]));
        }
    }

    #[test]
    fn a_replaced_token_is_reported_while_it_stays_in_use() {
        let used = |ago_h: u64| TokenRow { used_s: NOW_S - ago_h * HOUR_S, ..token(900, 5) };
        assert!(is_reported([used(0), token(48, 900)]));
        assert!(!is_reported([used(25), token(48, 900)]));
        assert!(!is_reported([used(0), token(0, 900)]));
    }
}
