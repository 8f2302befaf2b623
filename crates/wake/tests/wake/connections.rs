//! Stream limits, lost connections and time-outs.

use std::sync::Arc;

use futures_util::future::join_all;
use wake::Verdict;
use wake_mocks::{Kind, Script, Settings};

use crate::fixture::{Fixture, SERVICES, row};

#[tokio::test]
async fn a_thousand_concurrent_wakes_arrive_once_each_over_few_connections() {
    for kind in SERVICES {
        let f = Arc::new(Fixture::new(kind));
        let rows: Vec<_> = (0..8).map(|_| row(&f.mock.device(kind))).collect();
        let sends = rows.into_iter().cycle().take(1024).map(|to| {
            let f = f.clone();
            tokio::spawn(async move { f.send_to(&to).await })
        });
        for response in join_all(sends).await {
            assert_eq!(response.as_ref().unwrap().verdict, Verdict::Accepted, "{kind:?}: {response:?}");
        }
        assert_eq!((f.mock.counts().accepted, f.mock.violations()), (1024, vec![]));
        assert!(f.mock.counts().connections <= if kind == Kind::UnifiedPush { 32 } else { 13 });
    }
}

#[tokio::test]
async fn a_low_stream_limit_opens_more_connections() {
    for kind in SERVICES {
        let f = Fixture::with(kind, Settings { stream_limit: 2, ..Settings::default() });
        f.device.always(Script::Hang);
        tokio::join!(join_all((0..40).map(|_| f.send())), async {
            f.device.attempted(12).await;
            f.device.release();
        });
        assert_eq!((f.mock.counts().accepted, f.mock.violations()), (40, vec![]));
    }
}

#[tokio::test]
async fn a_connection_is_used_again() {
    for kind in [Kind::WebPush, Kind::UnifiedPush, Kind::Apns] {
        let f = Fixture::new(kind);
        f.deliver().await;
        f.deliver().await;
        assert_eq!(f.mock.counts().connections, 1);
    }
}

#[tokio::test]
async fn a_refused_stream_is_sent_again_but_not_forever() {
    let f = Fixture::new(Kind::WebPush);
    f.device.script([Script::RefuseStream]);
    f.deliver().await;
    f.device.always(Script::RefuseStream);
    assert!(matches!(f.send().await.verdict, Verdict::RetryService(_)));
    assert_eq!(f.mock.counts().accepted, 1);
}

#[tokio::test]
async fn goaway_loses_and_repeats_nothing() {
    let f = Fixture::with(Kind::Apns, Settings { stream_limit: 5, ..Settings::default() });
    let (responses, ()) = tokio::join!(join_all((0..300).map(|_| f.send())), async {
        for count in [10, 100, 200] {
            f.device.attempted(count).await;
            f.mock.go_away();
        }
    });
    assert!(responses.iter().all(|response| response.verdict == Verdict::Accepted), "{responses:?}");
    assert_eq!(f.mock.counts().accepted, 300);
}

#[tokio::test]
async fn no_response_is_an_unknown_outcome_and_replaces_the_connection() {
    for kind in [Kind::WebPush, Kind::UnifiedPush] {
        let f = Fixture::new(kind);
        f.device.script([Script::Hang]);
        let (response, ()) = tokio::join!(f.send(), async {
            f.device.attempted(1).await;
            tokio::time::pause();
        });
        tokio::time::resume();
        assert!(matches!(response.verdict, Verdict::Unknown(_)), "{response:?}");
        f.deliver().await;
        assert_eq!(f.mock.counts().connections, 2);
    }
}

#[tokio::test]
async fn the_mock_for_benchmarks_counts_each_wake_once_even_beyond_its_first_window() {
    let f = Fixture::with(Kind::WebPush, Settings { only_counts: true, ..Settings::default() });
    for _ in 0..80 {
        let responses = join_all((0..50).map(|_| f.send())).await;
        assert!(responses.iter().all(|response| response.verdict == Verdict::Accepted), "{responses:?}");
    }
    assert_eq!(f.mock.counts().accepted, 4_000);
}
