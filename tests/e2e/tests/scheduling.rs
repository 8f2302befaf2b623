//! Tests what happens to terminals that stay offline, against a real process whose clock is advanced by weeks.

use std::collections::BTreeSet;

use cluster_grpc::admin::{
    DeleteTerminalsRequest, Explanation, ListTerminalsRequest, NewTerminal, Terminal,
    terminals_client::TerminalsClient,
};
use harness::{
    back_end::{BackEnd, expression, pages, push_to},
    site::Site,
};

const DAY_S: i64 = 24 * 3_600;
const OWED_MAX: usize = 3;

async fn register(back_end: &BackEnd, ids: &[&str]) {
    let new = |id: &&str| NewTerminal { id: (*id).to_owned(), ..Default::default() };
    back_end.register(ids.iter().map(new).collect()).await.unwrap();
}

async fn listed(back_end: &BackEnd, audience: &str) -> Vec<Terminal> {
    let request = ListTerminalsRequest { audience: Some(expression(audience)), ..Default::default() };
    let answer = back_end.call(request, |channel, request| async move {
        pages(TerminalsClient::new(channel).list(request).await?).await
    });
    answer.await.unwrap().into_iter().flat_map(|page| page.terminals).collect()
}

async fn named(back_end: &BackEnd, audience: &str) -> BTreeSet<String> {
    listed(back_end, audience).await.into_iter().map(|terminal| terminal.id).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminals_that_were_not_seen_for_weeks_are_found_and_deleted() {
    let settings = format!("[push]\nowed_per_terminal_max = {OWED_MAX}\n");
    let mut site = Site::with(1, 0).settings(&settings).start();
    let back_end = site.back_end();
    register(&back_end, &["old", "older"]).await;
    assert_eq!(named(&back_end, "seen:1d").await, ["old", "older"].map(str::to_owned).into());
    a_terminal_is_owed_no_more_than_it_may_be(&back_end).await;

    site.stop(1);
    site.shift_clock(1, 40 * DAY_S);
    site.restart(1);
    register(&back_end, &["new"]).await;
    assert_eq!(named(&back_end, "seen:30d").await, ["new".to_owned()].into());
    assert_eq!(named(&back_end, "not seen:30d").await, ["old", "older"].map(str::to_owned).into());
    assert_eq!(named(&back_end, "not seen:50d").await, BTreeSet::new());
    let all = listed(&back_end, "all").await;
    let [old, .., new] = &all[..] else { panic!("three are registered") };
    assert!(new.last_seen_ms - old.last_seen_ms >= 40_000 * DAY_S as u64, "{old:?} {new:?}");
    let request =
        DeleteTerminalsRequest { audience: Some(expression("all and not seen:30d")), ..Default::default() };
    let deleted = back_end
        .call(request, |channel, request| async move { TerminalsClient::new(channel).delete(request).await });
    assert_eq!(deleted.await.unwrap().deleted, 2);
    assert_eq!(named(&back_end, "all").await, ["new".to_owned()].into());
    site.finish();
}

async fn a_terminal_is_owed_no_more_than_it_may_be(back_end: &BackEnd) {
    let mut explained = Vec::new();
    for n in 0..=OWED_MAX {
        let push = back_end.push(push_to("terminal:old", &n.to_string())).await.unwrap().push;
        explained.push(back_end.explain(push, "old").await.unwrap().explanation());
    }
    assert_eq!(explained.pop(), Some(Explanation::OwedTooMuch));
    assert_eq!(explained, [Explanation::NotConnected; OWED_MAX]);
}
