//! Applies random bundles to one set of tables, and their pushes one by one to another. Results, hints and digests must be
//! equal.

use cluster_proto::{
    AppId, Audience, Level, Message, PushKind, Qos,
    audience::OptOut,
    bundle::OpenBundle,
    campaign::{PushLabel, PushLabels},
    command::{
        AcceptBundle, AcceptOption, AudienceChange, BundleOptions, BundledPush, Command, CommandBody,
        IdempotencyKey, NewTerminal,
    },
    enough::Enough,
    settings::ClusterSettings,
    wake::{Form, WakeOptions},
};
use rand::{RngExt, seq::IndexedRandom as _};
use tables::{
    Applied, Effect, StateMachine, TablesOptions,
    effect::AcceptedPush,
    world::{Entry, Generator, REGISTERED, TOPICS, id, message, rounds},
};

use super::same_answers::first_entry;

const USERS: u32 = 12;
const CATEGORIES: [&str; 2] = ["orders", "news"];

#[test]
fn a_bundle_changes_the_tables_exactly_as_a_command_for_each_push_does() {
    compare(Level::V0_3);
}

#[test]
fn so_does_a_bundle_whose_pushes_have_their_own_options() {
    compare(Level::V0_4);
}

fn compare(level: Level) {
    for seed in rounds(1, 1..=3) {
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [(bundled, mut machine), (single, mut single_machine)] =
            directories.each_ref().map(|it| tables::open(it.path(), TablesOptions::default()).unwrap());
        let mut generator = Generator::new(seed, single.clone());
        for nth in rounds(150, 0..300) {
            let mut entry =
                if nth == 0 { first_entry(&mut generator) } else { generator.entry_of_every_kind() };
            if let Some(batch) = &mut entry.1 {
                let settings = ClusterSettings::default();
                let raise =
                    (single.level() < level && nth > 0).then_some(CommandBody::Raise { level, settings });
                batch
                    .commands
                    .extend(raise.into_iter().chain([change_users(&mut generator.rng)]).map(Command::own));
            }
            let bundle = bundle(&mut generator.rng);
            let mut options = BundleOptions::default();
            let has_options =
                single.level() >= Level::V0_4 && bundle.sender.is_some() && bundle.category.is_none();
            for (_, message) in bundle.pushes.iter().filter(|_| has_options) {
                options.push(self::options(&mut generator.rng, message.fields().kind));
            }
            let expected =
                apply(&mut single_machine, entry.clone(), bundle.unbundled_with(&options).collect());
            let body = match has_options {
                true => CommandBody::AcceptBundleWith(bundle, Box::new(options)),
                false => CommandBody::AcceptBundle(bundle),
            };
            assert_eq!(apply(&mut machine, entry, vec![body]), expected, "seed {seed}");
            assert_eq!(bundled.applied(), single.applied(), "seed {seed}");
        }
    }
}

fn user(rng: &mut impl RngExt) -> String {
    format!("user-{}", rng.random_range(0..USERS))
}

/// Gives a terminal another user, or opts a user or a terminal out or in.
fn change_users(rng: &mut impl RngExt) -> CommandBody {
    let (app, terminal, is_out) =
        (AppId::DEFAULT, id(rng.random_range(0..REGISTERED)), rng.random_ratio(1, 3));
    let names =
        vec![if rng.random() { OptOut::Alias(user(rng)) } else { OptOut::Terminal(terminal.clone()) }];
    let category = (*CATEGORIES.choose(rng).unwrap()).to_owned();
    match rng.random_range(0..4) {
        0 => CommandBody::Audience(AudienceChange::SetOptOuts { app, names, is_out }),
        1 => CommandBody::Audience(AudienceChange::SetCategoryOptOuts { app, category, names, is_out }),
        _ => {
            let terminals = vec![NewTerminal { id: terminal, tags: None, alias: Some(user(rng)) }];
            CommandBody::RegisterTerminals { app, terminals }
        }
    }
}

fn options(rng: &mut impl RngExt, kind: PushKind) -> Vec<AcceptOption> {
    let label = PushLabel::new("campaign".to_owned(), "sale".to_owned()).unwrap();
    let wake = WakeOptions { form: Form::Sealed, grace_ms: 0, placeholder: String::new() };
    let all = [
        (2, AcceptOption::Category((*CATEGORIES.choose(rng).unwrap()).to_owned())),
        (4, AcceptOption::Labels(PushLabels(vec![label]))),
        (4, AcceptOption::Wake(wake)),
        (8, AcceptOption::Enough(Enough::Delivered)),
        (8, AcceptOption::IgnoreOptOut),
    ];
    let chosen =
        all.into_iter().filter(|(one_in, _)| kind == PushKind::Identity && rng.random_ratio(1, *one_in));
    chosen.map(|(_, option)| option).collect()
}

fn bundle(rng: &mut impl RngExt) -> AcceptBundle {
    let mut open = OpenBundle::default();
    for _ in 0..rng.random_range(1..8) {
        let audience = match rng.random_range(0..20) {
            0 => Audience::All,
            1..6 => Audience::Topic,
            6..14 => Audience::Aliases(vec![user(rng)]),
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
            let is_whole_audience = push.is_whole_audience && push.reaches_best_effort;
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
