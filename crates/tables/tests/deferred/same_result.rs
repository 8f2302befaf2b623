//! Applies the same random commands with and without steps, and compares the states of all pushes.

use cluster_proto::{
    Audience, Outcome, PushId, State, TerminalNo, TerminalSet,
    command::{AcceptOption, CommandBody, OpenSession, Pace, ReleasePlan},
    link::Receipt,
    provenance::SentBy,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tables::world::{
    rounds,
    store::{connection, open, set, subscribe, terminals},
};

use super::*;

const TERMINALS: u32 = 90;

struct Run {
    rng: StdRng,
    at_once: Store,
    in_steps: Store,
    pushes: Vec<PushId>,
    turn: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        println!("seed {seed}");
        let (at_once, in_steps) = (store(u32::MAX, TERMINALS), store(1 + seed as u32 % 4 * 20, TERMINALS));
        Self { rng: StdRng::seed_from_u64(seed), at_once, in_steps, pushes: Vec::new(), turn: 0 }
    }

    fn apply(&mut self, body: CommandBody) {
        self.turn += 1;
        self.at_once.at_ms += self.rng.random_range(0..200);
        self.in_steps.at_ms = self.at_once.at_ms;
        if let Applied::Accepted { push, .. } = self.at_once.apply(body.clone()) {
            self.pushes.push(push);
        }
        self.in_steps.apply(body);
        if self.rng.random_ratio(1, 3) {
            self.in_steps.apply(CommandBody::ContinueDeferred);
        }
    }

    fn some_terminals(&mut self) -> Range<u32> {
        let first = self.rng.random_range(0..TERMINALS);
        first..TERMINALS.min(first + *[1, 1, 5, 70].choose(&mut self.rng).unwrap())
    }

    fn recent_push(&mut self) -> PushId {
        self.pushes[self.pushes.len().saturating_sub(15)..].choose(&mut self.rng).copied().unwrap_or_default()
    }

    fn identity_push(&mut self) -> CommandBody {
        let audience = match self.rng.random_range(0..5) {
            0 | 1 => Audience::All,
            2 if !self.pushes.is_empty() => Audience::Pending(self.recent_push()),
            _ => Audience::Known(terminals(self.some_terminals())),
        };
        let mut push = push_to(APP, audience);
        push.options.urgent = self.rng.random();
        let mut options = vec![AcceptOption::SentBy(SentBy { sender: "test".to_owned(), written: None })];
        if self.rng.random_ratio(1, 3) {
            let not_before_ms = self.at_once.at_ms + self.rng.random_range(0..1_500);
            push.options.release = Some(ReleasePlan { not_before_ms, pace: Pace::Over(2_000) });
            options.extend(self.rng.random_ratio(1, 3).then_some(AcceptOption::LateAudience));
        }
        CommandBody::accept_push(push, options)
    }

    fn receipt(&mut self) -> CommandBody {
        let (push, some) = (self.recent_push(), set(self.some_terminals().map(|n| n + 1)));
        let terminals = &self.at_once.tables.targets(push, State::Pending).unwrap_or_default() & &some;
        let items = vec![Receipt { push, outcome: Outcome::Delivered, terminals }];
        CommandBody::RecordReceipts { items, steps: Vec::new() }
    }

    fn compare(mut self) {
        assert!(self.in_steps.finish_deferred() > 0);
        for (push, state) in self.pushes.iter().flat_map(|push| State::ALL.map(|state| (*push, state))) {
            let [expected, found] = [&self.at_once, &self.in_steps].map(|it| it.tables.targets(push, state));
            assert_eq!(found, expected, "push {push}, {state:?}");
        }
        for no in 1..=TERMINALS {
            assert_eq!(pull(&self.in_steps, no), pull(&self.at_once, no), "{:?}", TerminalNo(no));
        }
        let [expected, found] = [&self.at_once, &self.in_steps].map(|it| it.tables.rows_by_tag().unwrap());
        assert_eq!(
            [0x58, 0x5a, 0xe8].map(|tag| found.get(&tag)),
            [0x58, 0x5a, 0xe8].map(|tag| expected.get(&tag))
        );
    }
}

#[test]
fn sign_outs_in_steps_give_the_same_states_whatever_happens_meanwhile() {
    for seed in rounds(2, 0..60) {
        let mut run = Run::new(seed);
        for _ in 0..150 {
            let body = match run.rng.random_range(0..12) {
                0..5 => run.identity_push(),
                5..7 => {
                    change_users(run.some_terminals(), &format!("user{}", run.turn), &[run.recent_push()])
                }
                7 => CommandBody::CancelPush {
                    app: APP,
                    push: run.recent_push(),
                    in_flight: TerminalSet::new(),
                },
                8 => run.receipt(),
                _ => CommandBody::ReleasePushes { limit: 20 },
            };
            run.apply(body);
        }
        run.compare();
    }
}

#[test]
fn sessions_that_end_and_deletions_in_steps_give_the_same_states() {
    for seed in rounds(2, 0..60) {
        let mut run = Run::new(seed);
        for _ in 0..100 {
            match run.rng.random_range(0..12) {
                0..6 => {
                    let push = accept(message(PushKind::Topic, "a", None), Audience::Topic);
                    run.apply(CommandBody::AcceptPush(AcceptPush { ttl_ms: 3_600_000, ..push }));
                }
                6 => run.apply(CommandBody::AcceptPush(push_to(APP, Audience::All))),
                7 => {
                    let terminals = set(run.some_terminals().take(2).map(|n| n + 1));
                    run.apply(CommandBody::DeleteTerminals { app: APP, terminals });
                }
                8 => {
                    let receipt = run.receipt();
                    run.apply(receipt);
                }
                _ => {
                    for n in run.some_terminals() {
                        let holder = connection(n, 1, run.turn + 1);
                        run.apply(CommandBody::OpenSession(OpenSession {
                            clean_start: true,
                            ..open(&holder, 60)
                        }));
                        run.apply(subscribe(&holder, "a", cluster_proto::Qos::AtLeastOnce));
                    }
                }
            }
        }
        run.apply(CommandBody::DeleteTerminals { app: APP, terminals: set(1..=TERMINALS / 2) });
        run.compare();
    }
}
