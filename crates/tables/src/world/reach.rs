//! Generates commands that affect which terminals and remote brokers a push reaches.

use cluster_proto::{
    AppId, Audience, Message, PushId, PushKind, Qos, TerminalId, TerminalNo,
    audience::OptOut,
    bridge::{Bridge, BridgeReport, Loss, Protocol, Remote},
    campaign::{PushLabel, PushLabels, Who},
    command::{
        AcceptPush, AttributeChange, BridgeChange, CommandBody, ImportedSession, Pace, PushOptions,
        ReleasePlan, TerminalChange, ValueChange,
        legacy::{FleetChange, Terms},
    },
    compare::{Comparison, Relation},
    link::Subscription,
    login::Secret,
};

use super::{
    message,
    store::{accept, set},
};

/// Returns a command in the form that level 7 logs. Successive values of `turn` cycle through the kinds.
pub fn change(turn: u64, at_ms: u64) -> CommandBody {
    let (app, round) = (AppId::DEFAULT, turn / 7);
    let some = 1 + (round % 7) as u32;
    match turn % 7 {
        0 => {
            let comparison =
                Comparison { key: "fw".to_owned(), relation: Relation::Above, bound: "2".to_owned() };
            let audience = (round % 4 < 3).then_some(Audience::Compared(comparison));
            CommandBody::Fleet(FleetChange::SaveAudience { app, name: "new".to_owned(), audience })
        }
        1 => CommandBody::Fleet(FleetChange::UpdateTagValues {
            app,
            terminals: set(some..some + 9),
            change: AttributeChange {
                alias: Some(format!("user-{}", round % 3)),
                ..AttributeChange::default()
            },
            values: ValueChange {
                add: vec![("fw".to_owned(), some.to_string())],
                remove: vec![("fw".to_owned(), "4".to_owned())],
            },
        }),
        2 => CommandBody::Fleet(FleetChange::SetOptOuts {
            app,
            names: vec![OptOut::Alias("user-0".to_owned())],
            is_out: round % 2 == 0,
        }),
        3 => late_push(round, at_ms),
        4 if round % 2 == 0 => CommandBody::Fleet(FleetChange::AddBridge(Box::new(bridge(round)))),
        4 => CommandBody::Fleet(FleetChange::RemoveBridge("old".to_owned())),
        5 => {
            let subscription =
                Subscription { filter: "a".to_owned(), qos: Qos::AtLeastOnce, options: Default::default() };
            let session = ImportedSession { expiry_s: 60, subscriptions: vec![subscription] };
            let retained = Message { retain: true, ..message(PushKind::Topic, "imported", None) };
            CommandBody::Fleet(FleetChange::Import {
                app,
                terminals: vec![(TerminalId::new(format!("imported-{some}")).unwrap(), Some(session))],
                retained: vec![(retained, Some(5_000))],
            })
        }
        _ if round % 2 == 0 => {
            CommandBody::Fleet(FleetChange::ClearAlias { app, no: TerminalNo(some), only: None })
        }
        _ => CommandBody::Fleet(FleetChange::LogOut {
            no: TerminalNo(some),
            pushes: (1..40).map(|n| (PushId(n), n % 3 == 0)).collect(),
        }),
    }
}

/// Returns one command per turn: it adds an MQTT 3.1.1 bridge, reports on it, changes its address, or removes it.
pub fn bridge_of_level_8(turn: u64) -> CommandBody {
    let (name, terminal) =
        ("older".to_owned(), TerminalId::new(format!("bridge-older-{}", turn / 4)).unwrap());
    CommandBody::Bridge(match turn % 4 {
        0 => {
            let usual = bridge(0);
            let remote = Remote { port: 1884, ..usual.remote.clone() };
            BridgeChange::Add(Box::new(Bridge { name, terminal, remote, ..usual }), Protocol::V311)
        }
        2 if turn % 8 == 2 => {
            BridgeChange::SetRemote(name, Box::new(Remote { port: 1885, ..bridge(0).remote }))
        }
        3 => BridgeChange::Remove(name),
        total => {
            let losses = [(Loss::Session, total)].into();
            BridgeChange::Record(BridgeReport { terminal, run: 1, has_connected: true, losses })
        }
    })
}

/// Returns a command that records the last connection and the last refused CONNECT of the terminal numbers 1 to 8.
pub fn connections(turn: u64) -> CommandBody {
    use cluster_proto::{
        Epoch, Incarnation, NodeId,
        event::End,
        last_connection::{Connection, LastConnection, Peer, Refusal},
        link::ListenerKind,
    };
    let address = ([192, 0, 2, 1], 50_000).into();
    let peer = Peer { address, listener: ListenerKind::Tls, protocol_level: 5, edge: NodeId(1) };
    let why = End { reason: "revoked".to_owned(), code: 0x87 };
    let connection = Connection {
        epoch: Epoch { term: 1, counter: turn / 2 },
        peer,
        incarnation: Incarnation(1),
        credential_issued_at: turn,
        began_at_ms: turn.is_multiple_of(2).then_some(turn),
        end: (turn % 2 == 1).then(|| (turn, why.clone())),
    };
    let refusal = Refusal { at_ms: turn, peer, why, is_proven: turn.is_multiple_of(3) };
    let news = LastConnection { connection: Some(connection), refusal: Some(refusal) };
    CommandBody::Terminal(TerminalChange::RecordConnections(
        (1..9).map(|no| (TerminalNo(no), news.clone())).collect(),
    ))
}

fn late_push(round: u64, at_ms: u64) -> CommandBody {
    let release = Some(ReleasePlan { not_before_ms: at_ms + 1_000, pace: Pace::PerSecond(4) });
    let push = accept(message(PushKind::Identity, "a", None), Audience::Saved("new".to_owned()));
    let push = AcceptPush { options: PushOptions { release, ..PushOptions::default() }, ..push };
    let terms = Terms { is_late: true, ..Terms::default() };
    let label = PushLabel { key: "campaign".to_owned(), value: "a".to_owned() };
    match round % 3 {
        0 => CommandBody::AcceptPushOn(push, terms),
        1 => CommandBody::AcceptLabelled(
            Box::new(AcceptPush { audience: Audience::All, ..push }),
            terms,
            PushLabels(vec![label]),
        ),
        _ => CommandBody::AcceptPushOn(
            AcceptPush { audience: Audience::Campaign(Box::new(label), Who::Pending), ..push },
            terms,
        ),
    }
}

fn bridge(round: u64) -> Bridge {
    let (host, client_id, password) = ("old".to_owned(), "new".to_owned(), Secret(Vec::new()));
    Bridge {
        name: "old".to_owned(),
        app: AppId::DEFAULT,
        terminal: TerminalId::new(format!("bridge-{round}")).unwrap(),
        mark: String::new(),
        remote: Remote { host, port: 1883, tls: None, client_id, user: String::new(), password },
        inward: Vec::new(),
        outward: vec!["#".to_owned()],
    }
}
