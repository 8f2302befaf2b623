//! Applies random bundles to one set of tables, and their pushes one by one to another. Results, hints and digests must be
//! equal.

use cluster_proto::{
    AppId, Audience, Message, Qos,
    bundle::OpenBundle,
    command::{AcceptBundle, BundledPush, Command, CommandBody, IdempotencyKey},
};
use rand::{Rng, seq::IndexedRandom as _};
use tables::{
    Applied, Effect, StateMachine, TablesOptions,
    effect::AcceptedPush,
    world::{Entry, Generator, REGISTERED, TOPICS, id, message, rounds},
};

use super::same_answers::first_entry;

#[test]
fn a_bundle_changes_the_tables_exactly_as_a_command_for_each_push_does() {
    for seed in rounds(1, 1..=3) {
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [(bundled, mut machine), (single, mut single_machine)] =
            directories.each_ref().map(|it| tables::open(it.path(), TablesOptions::default()).unwrap());
        let mut generator = Generator::new(seed, single.clone());
        for nth in rounds(150, 0..300) {
            let entry = if nth == 0 { first_entry(&mut generator) } else { generator.entry_of_every_kind() };
            let bundle = bundle(&mut generator.rng);
            let expected = apply(&mut single_machine, entry.clone(), bundle.unbundled().collect());
            assert_eq!(apply(&mut machine, entry, vec![CommandBody::AcceptBundle(bundle)]), expected);
            assert_eq!(bundled.applied(), single.applied(), "seed {seed}");
        }
    }
}

fn bundle(rng: &mut impl Rng) -> AcceptBundle {
    let mut open = OpenBundle::default();
    for _ in 0..rng.random_range(1..8) {
        let audience = match rng.random_range(0..20) {
            0 => Audience::All,
            1..8 => Audience::Topic,
            _ => Audience::Terminals(vec![id(rng.random_range(0..REGISTERED + 5))]),
        };
        let message = Message {
            app: AppId(if rng.random_ratio(1, 8) { 2 } else { 1 }),
            qos: Qos::from_u8(rng.random_range(0..3)).unwrap(),
            retain: rng.random_ratio(1, 20),
            ..message(audience.kind(), TOPICS.choose(rng).unwrap(), None)
        };
        let key =
            IdempotencyKey { key: format!("b{}", rng.random_range(0..99)), digest: rng.random_range(0..2) };
        let idempotency = rng.random_ratio(1, 4).then(|| Box::new(key));
        let (ttl_ms, urgent) = (rng.random_range(0..5_000), rng.random());
        open.push(BundledPush { audience, ttl_ms, urgent, idempotency, event_of: None }, &message);
    }
    let sender = rng.random_ratio(3, 4).then(|| "shop".to_owned());
    let category = (sender.is_some() && rng.random_ratio(1, 3)).then(|| "orders".to_owned());
    AcceptBundle { pushes: open.close(), refused: 0, sender, category }
}

/// Applies an entry with more commands, and returns a result and a hint for each push.
fn apply(
    machine: &mut StateMachine,
    mut entry: Entry,
    more: Vec<CommandBody>,
) -> (Vec<Applied>, Vec<AcceptedPush>) {
    if let Some(batch) = &mut entry.1 {
        batch.commands.extend(more.into_iter().map(Command::own));
    }
    let mut effects = Vec::new();
    let results = machine.apply(vec![entry], None, &mut effects).unwrap().concat();
    let results = results.iter().flat_map(Applied::each).cloned();
    let hints = effects.iter().flat_map(|effect| match effect {
        // Only the marks of pending terminals matter, and the rest of the audience only to best-effort subscribers.
        Effect::Accepted(push) => {
            let is_whole_audience = push.is_whole_audience && push.shown;
            vec![AcceptedPush {
                marked: &push.marked & &push.pending,
                is_whole_audience,
                ..AcceptedPush::clone(push)
            }]
        }
        Effect::Direct(all) => {
            let mut pushes = Vec::new();
            all.for_each_push(|heads, it, _| {
                pushes.push(AcceptedPush::direct(all.accepted_at_ms, heads, it))
            });
            pushes
        }
        _ => Vec::new(),
    });
    (results.collect(), hints.collect())
}
