//! Tests that the steps of one app do not delay the logins of another.

use std::{
    future::pending,
    sync::atomic::{AtomicBool, Ordering},
};

use tokio::{
    task::{JoinSet, yield_now},
    time::{Duration, timeout},
};

use super::*;
use crate::LOGINS_AT_ONCE_MAX;

/// The default app's step never gets its answer, or only when it asks a second time.
struct Stalled {
    answers_again: bool,
    was_asked: AtomicBool,
}

impl Users for Stalled {
    async fn user(&self, app: AppId, name: &str) -> Result<Option<UserRow>, String> {
        if app != SHOP && !(self.was_asked.swap(true, Ordering::SeqCst) && self.answers_again) {
            pending::<()>().await;
        }
        Ada.user(app, name).await
    }
}

/// The app that admits the attempt within the five seconds of an edge, or else what the chain says.
async fn outcome(chain: &Chain, attempt: &Attempt, answers_again: bool) -> Result<AppId, &'static str> {
    let users = Stalled { answers_again, was_asked: AtomicBool::new(false) };
    match timeout(Duration::from_secs(5), chain.decide(attempt, &users, NOW_S, None, |_, _| {}))
        .await
        .map(|it| it.verdict)
    {
        Ok(Verdict::Allow(who)) => Ok(who.app),
        Ok(other) => Err(other.name()),
        Err(_) => Err("late"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_password_step_is_put_off_once_the_user_has_had_a_wrong_password_there() {
    let chain = chain([passwd(AppId::DEFAULT), passwd(SHOP)]);
    assert_eq!(outcome(&chain, &attempt("tv", "ada", "two"), false).await, Err("late"));
    admitted(&chain, &attempt("tv", "ada", "two")).await;
    assert_eq!(outcome(&chain, &attempt("tv", "ada", "two"), false).await, Ok(SHOP));
    assert_eq!(outcome(&chain, &attempt("tv", "ada", "one"), true).await, Ok(AppId::DEFAULT));
}

#[tokio::test(start_paused = true)]
async fn no_step_overtakes_one_that_takes_the_app_from_a_claim() {
    let of_all = LoginStep { app: LoginApp::Claim("app".to_owned()), ..step(LoginMethod::Certificate) };
    let chain = chain([passwd(AppId::DEFAULT), of_all, passwd(SHOP)]);
    admitted(&chain, &attempt("tv", "ada", "two")).await;
    assert_eq!(outcome(&chain, &attempt("tv", "ada", "two"), false).await, Err("late"));
}

#[tokio::test(start_paused = true)]
async fn an_app_that_has_all_its_places_keeps_out_neither_other_apps_nor_clients_without_a_password() {
    let (chain, mut waiting) = (Arc::new(chain([passwd(AppId::DEFAULT), passwd(SHOP)])), JoinSet::new());
    for _ in 0..LOGINS_AT_ONCE_MAX / 2 {
        let chain = Arc::clone(&chain);
        waiting.spawn(async move { outcome(&chain, &attempt("tv", "bob", "pw"), false).await });
        yield_now().await;
    }
    let anonymous = Attempt { password: None, ..attempt("tv", "ada", "") };
    assert_eq!(outcome(&chain, &anonymous, false).await, Err("pass"));
    assert_eq!(outcome(&chain, &attempt("tv", "eve", "pw"), false).await, Err("busy"));
    assert_eq!(outcome(&chain, &attempt("tv", "ada", "two"), false).await, Ok(SHOP));
}
