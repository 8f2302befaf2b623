//! Tests that expiry follows elapsed time, even when system clocks jump, disagree or are set.
//!
//! Every member has a clock that the tests control. To let minutes pass, a test advances the clocks of all members.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use cluster_proto::NodeId;
use raft_store::{
    ControlGroup, Leadership, MachineClock, MembershipError, Options, ProposeError, Reading, SystemClock,
};
use tables::Applied;
use tokio::time::timeout;

use crate::support::{LIMIT, World, accept_push, until};

const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;

/// How far the clocks of one machine are turned.
#[derive(Clone, Copy, Debug, Default)]
struct Turned {
    passed: i64,
    slept: i64,
    wall: i64,
}

/// By test, then by node: members are tuned by a function that knows nothing else.
static TURNED: Mutex<BTreeMap<(u64, NodeId), Turned>> = Mutex::new(BTreeMap::new());

#[derive(Debug)]
struct Turnable(u64, NodeId);

impl MachineClock for Turnable {
    fn read(&self) -> Reading {
        let (now, turned) = (SystemClock.read(), turned(self.0, self.1));
        let at = |ms: u64, by: i64| ms.checked_add_signed(by).expect("a time");
        Reading {
            boot_ms: at(now.boot_ms, turned.passed + turned.slept),
            awake_ms: at(now.awake_ms, turned.passed),
            wall_ms: at(now.wall_ms, turned.passed + turned.slept + turned.wall),
        }
    }
}

fn turned(test: u64, node: NodeId) -> Turned {
    TURNED.lock().unwrap_or_else(PoisonError::into_inner).get(&(test, node)).copied().unwrap_or_default()
}

/// Three members with clocks of their own.
struct Clocks {
    test: u64,
    world: World,
}

macro_rules! clocks {
    ($test:literal, $nodes:literal) => {{
        fn tune(options: &mut Options) {
            options.clock = std::sync::Arc::new(Turnable($test, options.node));
        }
        Clocks { test: $test, world: World::start($nodes, tune).await }
    }};
}

impl Clocks {
    /// All at one moment.
    fn turn(&self, turn: impl Fn(NodeId, &mut Turned)) {
        let mut all = TURNED.lock().unwrap_or_else(PoisonError::into_inner);
        (1..=3).map(NodeId).for_each(|node| turn(node, all.entry((self.test, node)).or_default()));
    }

    fn pass(&self, ms: i64) {
        self.turn(|_, turned| turned.passed += ms);
    }

    /// One machine sleeps, and time passes for the others.
    fn sleep(&self, who: NodeId, ms: i64) {
        self.turn(|node, turned| if node == who { turned.slept += ms } else { turned.passed += ms });
    }

    fn set(&self, node: u64, ahead_ms: i64) {
        self.turn(|other, turned| {
            if other == NodeId(node) {
                turned.wall = ahead_ms;
            }
        });
    }

    /// The true time, which only tests know: nobody's wall clock is turned.
    fn true_ms(&self) -> i64 {
        let now = SystemClock.read().wall_ms as i64;
        now + turned(self.test, NodeId(1)).passed
    }

    async fn leader(&self) -> ControlGroup {
        self.world.leader(&[]).await.1
    }

    /// How far the time of the log is ahead of the true one: the same for ever.
    async fn log_ahead(&self) -> i64 {
        self.leader().await.now_ms() as i64 - self.true_ms()
    }

    /// Accepts a push that expires in a minute, and returns the error of its recorded true time in milliseconds.
    async fn error_of_a_push(&self) -> i64 {
        let (leader, push) = loop {
            let leader = self.leader().await;
            match leader.propose(accept_push()).await {
                Ok(Applied::Accepted { push, .. }) => break (leader, push),
                Err(ProposeError::NotLeader { .. } | ProposeError::Unknown(_)) => {}
                other => panic!("{other:?}"),
            }
        };
        let record = leader.tables().push(push).expect("it is there");
        assert_eq!(record.expires_at_ms - record.accepted_at_ms, 60_000);
        leader.tables().true_ms(record.accepted_at_ms) as i64 - self.true_ms()
    }

    async fn leads(&self, node: u64) {
        while self.leader().await.own().0 != NodeId(node) {
            // Somebody else may be faster.
            let _ = self.leader().await.transfer_leader(Some(NodeId(node))).await;
        }
    }

    /// Waits until the clock of a member is known to be off, or not to be.
    async fn known(&self, node: u64, is_off: bool) {
        let known = async {
            loop {
                let clocks = self.leader().await.clocks();
                if clocks.agreed && clocks.off().any(|(off, _)| off == NodeId(node)) == is_off {
                    return;
                }
                tokio::task::yield_now().await;
            }
        };
        timeout(LIMIT, known).await.expect("in time");
    }
}

/// What a machine under load may take between two looks at the time.
fn is_right(error_ms: i64) -> bool {
    error_ms.abs() < 5 * SECOND
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_clock_jumps_hands_over_and_nothing_expires() {
    let clocks = clocks!(1, 3);
    clocks.leads(1).await;
    let wrong = clocks.world.group(NodeId(1));
    let before = clocks.log_ahead().await;
    clocks.set(1, 400 * DAY);
    assert!(is_right(clocks.error_of_a_push().await));
    until(wrong.leadership(), |now: &Leadership| !now.is_leader).await;
    clocks.known(1, true).await;
    let leader = clocks.leader().await;
    assert_eq!(leader.transfer_leader(Some(NodeId(1))).await, Err(MembershipError::WrongClock(NodeId(1))));
    assert!(is_right(clocks.error_of_a_push().await));
    assert!(is_right(clocks.log_ahead().await - before));
    clocks.set(1, 0);
    clocks.known(1, false).await;
    drop((wrong, leader));
    clocks.leads(1).await;
    clocks.world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_of_all_with_one_wrong_clock_the_majority_says_how_long_it_took() {
    let clocks = clocks!(2, 3);
    clocks.error_of_a_push().await;
    let before = clocks.log_ahead().await;
    clocks.world.stop_all().await;
    clocks.set(1, 400 * DAY);
    clocks.pass(HOUR);
    for node in 1..=3 {
        clocks.world.start_node(NodeId(node)).await;
    }
    assert!(is_right(clocks.error_of_a_push().await));
    assert!(is_right(clocks.log_ahead().await - before), "an hour has passed for the log, too");
    clocks.known(1, true).await;
    clocks.world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clocks_that_were_all_wrong_are_set_and_times_to_live_go_on() {
    let clocks = clocks!(3, 3);
    clocks.error_of_a_push().await;
    let before = clocks.log_ahead().await;
    for ahead in [-3 * HOUR, 400 * DAY] {
        (1..=3).for_each(|node| clocks.set(node, ahead));
        let followed = async {
            while !is_right(clocks.error_of_a_push().await - ahead) {
                // After a comparison, so that none sees half of it.
                let mut compared = clocks.leader().await.replicas();
                compared.changed().await.expect("running");
                clocks.pass(6 * SECOND);
            }
        };
        timeout(LIMIT, followed).await.expect("in time");
    }
    assert!(is_right(clocks.log_ahead().await - before), "time passed as fast as ever");
    clocks.world.same_everywhere().await;
    clocks.world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_machine_slept_led_no_moment_ago_until_a_majority_answers_again() {
    let clocks = clocks!(4, 3);
    let (id, leader) = clocks.world.leader(&[]).await;
    let led = async {
        while leader.last_led().is_none() {
            tokio::task::yield_now().await;
        }
    };
    timeout(LIMIT, led).await.expect("in time");
    clocks.sleep(id, 3 * SECOND);
    assert_eq!(leader.last_led(), None);
    let again = async {
        while leader.last_led().is_none_or(|(_, ago)| ago > Duration::from_secs(1)) {
            tokio::task::yield_now().await;
        }
    };
    timeout(LIMIT, again).await.expect("in time");
    drop(leader);
    clocks.world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_one_goes_by_its_own_clock_and_follows_it_slowly() {
    let clocks = clocks!(5, 1);
    assert!(is_right(clocks.error_of_a_push().await));
    clocks.set(1, 400 * DAY);
    assert!(is_right(clocks.error_of_a_push().await));
    clocks.world.stop_all().await;
}
