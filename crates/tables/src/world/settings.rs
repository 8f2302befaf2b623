//! Generates the commands for shared settings, ACME, the hosts of nodes and the limits of fallbacks.

use cluster_proto::{
    AppId, NodeId, TerminalNo,
    acme::{AcmeChange, AcmeTarget},
    command::CommandBody,
    fallback::{FallbackBudget, FallbackChange},
    receipts::Feed,
    settings::{SettingChanges, SettingReports, SharedChange},
};

use crate::Tables;

/// Returns commands about settings, fallback limits and users. Successive values of `turn` cycle through the kinds.
pub(super) fn changes(tables: &Tables, turn: u64) -> Vec<CommandBody> {
    let is_even = (turn / 3).is_multiple_of(2);
    let own = match turn % 3 {
        0 => {
            let value = |value: Option<String>| SettingChanges::from([("push.retention".to_owned(), value)]);
            CommandBody::ChangeShared(Box::new(SharedChange {
                set: value(is_even.then(|| format!("{turn}d"))),
                adopted: value(Some("9d".to_owned())),
                reports: is_even.then(SettingReports::default),
            }))
        }
        1 => CommandBody::Acme(Box::new(match is_even {
            true => AcmeChange::Configure(AcmeTarget {
                domains: vec!["push.example".to_owned()],
                ..AcmeTarget::default()
            }),
            false => AcmeChange::Failed { error: "refused".to_owned(), not_before_ms: turn },
        })),
        _ => CommandBody::SetNodeHosts(NodeId(1), vec![format!("node-{turn}.example")]),
    };
    let people = (0..3).map(|step| super::people::change(3 * turn + step, tables.view().head.at_ms));
    std::iter::once(own)
        .chain(fallback_limit(tables, turn).map(CommandBody::Fallback))
        .chain(people)
        .collect()
}

fn fallback_limit(tables: &Tables, turn: u64) -> Option<FallbackChange> {
    let app = AppId::DEFAULT;
    let is_even = (turn / 7).is_multiple_of(2);
    let place = || tables.webhook(app, Feed::Fallback).map(|webhook| webhook.cursor);
    Some(match turn % 7 {
        0 => {
            let budget = is_even.then_some(FallbackBudget { items: 3, period_ms: 60_000 });
            FallbackChange::Update { app, budget: Some(budget), outage_wait_ms: Some(Some(5)) }
        }
        1 => FallbackChange::Admit(place()?),
        2 => FallbackChange::SetPaused(app, is_even),
        3 => {
            let waiting = tables.waiting_hand_overs(place()?, 10);
            FallbackChange::Discard { from: waiting.from, end_batch: waiting.end_batch, items: waiting.items }
        }
        4 => FallbackChange::DecideHeld {
            app,
            pushes: tables.pushes_with_held_fallback(app, 4),
            sends: is_even,
        },
        5 => FallbackChange::OutageEnded,
        _ => FallbackChange::EdgeLost((0..3).map(TerminalNo).collect()),
    })
}
