//! Tests the proposer against a mock log, whose entries the test completes by hand.

use cluster_proto::AppId;
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::*;
use crate::CommandBody;

/// An entry that was submitted to the mock log.
struct Submitted {
    names: Vec<String>,
    at_ms: u64,
    stored_len: usize,
    answer: oneshot::Sender<Outcome>,
}

struct ByHand {
    submitted: mpsc::UnboundedSender<Submitted>,
    clock: Arc<Mutex<u64>>,
}

impl Log for ByHand {
    async fn submit(&self, proposal: Proposal, _: usize) -> BoxFuture<'static, Outcome> {
        let batch = proposal.decode().expect("decode");
        let names = batch.commands.into_iter().map(|command| name(&command)).collect();
        let (answer, outcome) = oneshot::channel();
        self.submitted
            .send(Submitted { names, at_ms: batch.at_ms, stored_len: proposal.stored_len(), answer })
            .expect("test is gone");
        outcome.map(|outcome| outcome.unwrap_or(Err(Refused::Unknown(NoResult::LeaderLost)))).boxed()
    }

    async fn now_ms(&self) -> u64 {
        *self.clock.lock()
    }
}

struct World {
    proposer: Proposer,
    log: mpsc::UnboundedReceiver<Submitted>,
    clock: Arc<Mutex<u64>>,
}

type Waiting = tokio::task::JoinHandle<Result<Vec<Applied>, ProposeError>>;

impl World {
    fn new() -> Self {
        let (submitted, log) = mpsc::unbounded_channel();
        let clock = Arc::new(Mutex::new(1_000));
        let (proposer, task) = Proposer::new(ByHand { submitted, clock: clock.clone() });
        tokio::spawn(task);
        Self { proposer, log, clock }
    }

    /// Queues commands before anything else runs.
    fn propose(&self, names: &[&str]) -> Waiting {
        let commands: Vec<_> = names.iter().map(|name| command(name)).collect();
        tokio::spawn(self.proposer.propose(&commands))
    }

    fn propose_unawaited(&self, name: &str) -> Waiting {
        self.propose_with(Urgency::Unawaited, name)
    }

    fn propose_with(&self, urgency: Urgency, name: &str) -> Waiting {
        tokio::spawn(Proposer { urgency, ..self.proposer.clone() }.propose(&[command(name)]))
    }

    /// Applies one entry with two merged calls, which takes `took`.
    async fn apply_two_merged(&mut self, took: Duration) {
        let calls = ["1", "2"].map(|name| self.propose_with(Urgency::Merged, name));
        let entry = self.next().await;
        tokio::time::advance(took).await;
        entry.apply();
        for call in calls {
            assert!(call.await.expect("join").is_ok());
        }
    }

    /// Applies entries of one awaited command each.
    async fn apply_entries(&mut self, count: usize) {
        for _ in 0..count {
            let waiting = self.propose(&["1"]);
            self.next().await.apply();
            assert_eq!(waiting.await.expect("join"), apps(&[1]));
        }
    }

    async fn next(&mut self) -> Submitted {
        timeout(Duration::from_secs(5), self.log.recv()).await.expect("a proposal in time").expect("open")
    }

    async fn settle() {
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
    }
}

impl Submitted {
    fn apply(self) {
        let answers = self.names.iter().map(|name| Applied::App(AppId(number(name)))).collect();
        self.answer.send(Ok(answers)).expect("proposer is gone");
    }

    fn refuse(self, refused: Refused) {
        self.answer.send(Err(refused)).expect("proposer is gone");
    }
}

fn command(name: &str) -> Command {
    Command::own(CommandBody::CreateApp { name: name.to_owned(), quotas: Default::default() })
}

fn name(command: &Command) -> String {
    match &command.body {
        CommandBody::CreateApp { name, .. } => name.clone(),
        CommandBody::AcceptBundle(_) => "bundle".to_owned(),
        other => panic!("unexpected {other:?}"),
    }
}

fn number(name: &str) -> u32 {
    name.bytes().filter(u8::is_ascii_digit).fold(0, |n, digit| n * 10 + u32::from(digit - b'0'))
}

fn apps(numbers: &[u32]) -> Result<Vec<Applied>, ProposeError> {
    Ok(numbers.iter().map(|n| Applied::App(AppId(*n))).collect())
}

#[tokio::test]
async fn an_idle_proposer_proposes_at_once() {
    let mut world = World::new();
    let waiting = world.propose(&["1"]);
    world.next().await.apply();
    assert_eq!(waiting.await.expect("join"), apps(&[1]));
}

#[tokio::test(start_paused = true)]
async fn a_merged_call_waits_for_the_callers_of_the_last_entry_but_not_after_an_awaited_call() {
    for second in [Urgency::Merged, Urgency::Awaited] {
        let mut world = World::new();
        world.apply_two_merged(Duration::from_millis(3)).await;
        let (began, _first) = (Instant::now(), world.propose_with(Urgency::Merged, "3"));
        World::settle().await;
        let _second = world.propose_with(second, "4");
        assert_eq!(world.next().await.names, ["3", "4"]);
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_does_not_return_delays_one_merged_call_by_the_time_of_an_entry() {
    let (mut world, took) = (World::new(), Duration::from_millis(3));
    world.apply_two_merged(took).await;
    for waits in [took, Duration::ZERO] {
        let (began, call) = (Instant::now(), world.propose_with(Urgency::Merged, "3"));
        world.next().await.apply();
        assert_eq!(began.elapsed(), waits);
        assert_eq!(call.await.expect("join"), apps(&[3]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unawaited_call_joins_the_next_entry_of_steady_traffic_in_order() {
    let mut world = World::new();
    world.apply_entries(2).await;
    let unawaited = world.propose_unawaited("2");
    World::settle().await;
    assert!(world.log.try_recv().is_err());
    let _awaited = world.propose(&["3"]);
    let entry = world.next().await;
    assert_eq!(entry.names, ["2", "3"]);
    entry.apply();
    assert_eq!(unawaited.await.expect("join"), apps(&[2]));
}

#[tokio::test(start_paused = true)]
async fn an_unawaited_call_does_not_wait_after_a_lone_entry_or_once_it_is_hurried() {
    for entries in [1, 2] {
        let mut world = World::new();
        world.apply_entries(entries).await;
        let _unawaited = world.propose_unawaited("2");
        World::settle().await;
        if entries == 2 {
            world.proposer.hurry();
            World::settle().await;
        }
        assert_eq!(world.log.try_recv().expect("an entry").names, ["2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unawaited_call_gets_its_own_entry_when_the_traffic_ends() {
    let mut world = World::new();
    world.apply_entries(2).await;
    let _unawaited = world.propose_unawaited("2");
    assert_eq!(world.next().await.names, ["2"]);
}

#[tokio::test]
async fn what_comes_while_two_entries_are_in_flight_shares_the_third() {
    let mut world = World::new();
    let first = world.propose(&["1"]);
    let entry = world.next().await;
    let second = world.propose(&["2"]);
    let entry2 = world.next().await;
    let rest: Vec<_> = (3..10).map(|n: u32| world.propose(&[&n.to_string()])).collect();
    World::settle().await;
    assert!(world.log.try_recv().is_err(), "a third entry was proposed with two in flight");
    entry.apply();
    let entry3 = world.next().await;
    assert_eq!(entry3.names, ["3", "4", "5", "6", "7", "8", "9"]);
    entry2.apply();
    entry3.apply();
    assert_eq!(first.await.expect("join"), apps(&[1]));
    assert_eq!(second.await.expect("join"), apps(&[2]));
    for (n, waiting) in (3..).zip(rest) {
        assert_eq!(waiting.await.expect("join"), apps(&[n]));
    }
}

#[tokio::test]
async fn a_batch_behind_a_bulk_entry_waits_until_it_is_as_large_or_that_entry_completes() {
    let mut world = World::new();
    let mut calls = vec![world.propose(&["1"; BULK_FROM])];
    let first = world.next().await;
    for _ in 0..2 {
        assert!(world.log.try_recv().is_err());
        calls.push(world.propose(&["2"; BULK_FROM / 2]));
        World::settle().await;
    }
    let second = world.next().await;
    assert_eq!(second.names, ["2"; BULK_FROM]);
    calls.push(world.propose(&["3"]));
    first.apply();
    World::settle().await;
    assert!(world.log.try_recv().is_err());
    second.apply();
    assert_eq!(world.next().await.names, ["3"]);
}

#[tokio::test]
async fn a_batch_is_closed_before_it_exceeds_its_size() {
    let mut world = World::new();
    let big = "x".repeat(PROPOSAL_BATCH_LEN_MAX / 3);
    let calls: Vec<_> = (0..5).map(|_| world.propose(&[&big])).collect();
    let first = world.next().await;
    let second = world.next().await;
    assert_eq!((first.names.len(), second.names.len()), (2, 2));
    first.apply();
    second.apply();
    let third = world.next().await;
    assert_eq!(third.names.len(), 1);
    third.apply();
    for call in calls {
        assert!(call.await.expect("join").is_ok());
    }
}

#[tokio::test]
async fn the_commands_of_one_call_stay_together_and_get_their_own_answers() {
    let mut world = World::new();
    let first = world.propose(&["1", "2"]);
    let second = world.propose(&["3", "4", "5"]);
    let entry = world.next().await;
    assert_eq!(entry.names, ["1", "2", "3", "4", "5"]);
    entry.apply();
    assert_eq!(first.await.expect("join"), apps(&[1, 2]));
    assert_eq!(second.await.expect("join"), apps(&[3, 4, 5]));
}

#[tokio::test(start_paused = true)]
async fn an_entry_refused_for_the_moment_is_proposed_again_before_anything_newer() {
    let mut world = World::new();
    let first = world.propose(&["1"]);
    let entry = world.next().await;
    let second = world.propose(&["2"]);
    let entry2 = world.next().await;
    let third = world.propose(&["3"]);
    entry.refuse(Refused::Retry);
    entry2.refuse(Refused::Retry);
    for expected in ["1", "2", "3"] {
        let again = world.next().await;
        assert_eq!(again.names, [expected]);
        again.apply();
    }
    for (n, waiting) in [(1, first), (2, second), (3, third)] {
        assert_eq!(waiting.await.expect("join"), apps(&[n]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_refused_twice_keeps_its_place() {
    let mut world = World::new();
    let _first = world.propose(&["1"]);
    let older = world.next().await;
    let _second = world.propose(&["2"]);
    world.next().await.refuse(Refused::Retry);
    older.refuse(Refused::Retry);
    world.next().await.refuse(Refused::Retry);
    for expected in ["1", "2"] {
        let again = world.next().await;
        assert_eq!(again.names, [expected]);
        again.apply();
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_entry_is_not_retried_after_a_newer_one_was_written() {
    let mut world = World::new();
    let first = world.propose(&["1"]);
    let older = world.next().await;
    let second = world.propose(&["2"]);
    world.next().await.apply();
    older.refuse(Refused::Retry);
    assert_eq!(second.await.expect("join"), apps(&[2]));
    let _third = world.propose(&["3"]);
    assert_eq!(world.next().await.names, ["3"]);
    assert_eq!(first.await.expect("join"), Err(ProposeError::NotLeader { leader: None }));
}

#[tokio::test(start_paused = true)]
async fn an_entry_refused_for_too_long_was_certainly_not_done() {
    let mut world = World::new();
    let waiting = world.propose(&["1"]);
    let refuser = async {
        while let Some(entry) = world.log.recv().await {
            entry.refuse(Refused::Retry);
        }
    };
    let result = tokio::select! { result = waiting => result.expect("join"), () = refuser => unreachable!() };
    assert_eq!(result, Err(ProposeError::NotLeader { leader: None }));
}

#[tokio::test]
async fn each_fate_of_an_entry_reaches_its_callers() {
    let fates = [
        (Refused::NotLeader(Some(NodeId(3))), ProposeError::NotLeader { leader: Some(NodeId(3)) }),
        (Refused::Unknown(NoResult::LeaderLost), ProposeError::LEADER_LOST),
        (Refused::Unknown(NoResult::Slow), ProposeError::Unknown(NoResult::Slow)),
        (Refused::Stopped, ProposeError::Stopped),
    ];
    let mut world = World::new();
    for (refused, error) in fates {
        let waiting = world.propose(&["1"]);
        world.next().await.refuse(refused);
        assert_eq!(waiting.await.expect("join"), Err(error));
    }
}

#[tokio::test]
async fn time_never_goes_back() {
    let mut world = World::new();
    let mut seen = Vec::new();
    for clock in [1_000, 900, 1_100] {
        *world.clock.lock() = clock;
        let waiting = world.propose(&["1"]);
        let entry = world.next().await;
        seen.push(entry.at_ms);
        entry.apply();
        waiting.await.expect("join").expect("applied");
    }
    assert_eq!(seen, [1_000, 1_000, 1_100]);
}

#[tokio::test]
async fn a_full_queue_refuses_and_recovers() {
    let mut world = World::new();
    let big = "x".repeat(1024 * 1024);
    let calls: Vec<_> = (0..100).map(|_| world.propose(&[&big])).collect();
    let answerer = async {
        while let Some(entry) = world.log.recv().await {
            entry.apply();
        }
    };
    let collect = async {
        let mut full = 0;
        for call in calls {
            match call.await.expect("join") {
                Ok(_) => {}
                Err(ProposeError::Full) => full += 1,
                Err(other) => panic!("{other}"),
            }
        }
        full
    };
    let full = tokio::select! { full = collect => full, () = answerer => unreachable!() };
    assert!((30..40).contains(&full), "{full} of 100 were refused");
    let again = world.propose(&["1"]);
    world.next().await.apply();
    assert_eq!(again.await.expect("join"), apps(&[1]));
}

#[tokio::test]
async fn a_call_larger_than_a_frame_is_refused_without_a_trace() {
    let mut world = World::new();
    let huge = "x".repeat(PROPOSAL_LEN_MAX);
    assert_eq!(world.propose(&[&huge]).await.expect("join"), Err(ProposeError::TooLarge));
    World::settle().await;
    assert!(world.log.try_recv().is_err());
}

#[tokio::test]
async fn a_caller_that_gave_up_in_the_queue_is_not_proposed() {
    let mut world = World::new();
    let first = world.propose(&["1"]);
    let entry = world.next().await;
    let second = world.propose(&["2"]);
    let entry2 = world.next().await;
    let third = world.propose(&["3"]);
    let fourth = world.propose(&["4"]);
    third.abort();
    assert!(third.await.expect_err("aborted").is_cancelled());
    entry.apply();
    assert_eq!(world.next().await.names, ["4"]);
    drop((entry2, first, second, fourth));
}

#[tokio::test(start_paused = true)]
async fn a_pause_begins_when_entries_in_flight_are_answered_and_holds_back_later_ones() {
    let mut world = World::new();
    let first = world.propose(&["a"]);
    let in_flight = world.next().await;
    let proposer = world.proposer.clone();
    let pause = tokio::spawn(async move { proposer.pause().await });
    World::settle().await;
    let _second = world.propose(&["b"]);
    World::settle().await;
    assert!(!pause.is_finished());
    in_flight.apply();
    let paused = pause.await.expect("paused");
    assert!(first.await.expect("answered").is_ok());
    assert!(world.log.try_recv().is_err(), "nothing is proposed during the pause");
    drop(paused);
    assert_eq!(world.next().await.names, ["b"]);
}

#[tokio::test]
async fn a_bundle_is_compressed_unless_that_is_turned_off() {
    for compresses in [true, false] {
        let mut world = World::new();
        world.proposer.compresses = compresses;
        let _call = tokio::spawn(world.proposer.propose(&[crate::proposal::tests::bundle(|| [1; 256])]));
        assert_eq!(world.next().await.stored_len < 20 * 256, compresses);
    }
}
