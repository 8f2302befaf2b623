//! A second app, whose terminals never connect. Its broad pushes make the rise to level 9 take steps, for which all other
//! deferred work waits.

use cluster_proto::{
    AppId, Audience, Level, Message, MessageProperties, PushKind, Qos, TerminalId,
    command::{AcceptPush, NewTerminal, PushOptions, Quotas},
    limits::SMALL_AUDIENCE_MAX,
};
use raft_store::CommandBody;
use tables::Tables;

const APP: AppId = AppId(2);
const PUSHES: usize = 40;
const DAY_MS: u64 = 86_400_000;

/// The tags of the owed rows of blocks, and of their index by app.
const OWED_TAGS: [u8; 2] = [0x59, 0x5a];

pub(super) fn setup() -> Vec<CommandBody> {
    let terminal =
        |n| NewTerminal { id: TerminalId::new(format!("idle-{n}")).expect("an id"), tags: None, alias: None };
    let message = Message {
        app: APP,
        kind: PushKind::Identity,
        topic: "idle".to_owned(),
        qos: Qos::AtLeastOnce,
        payload: Default::default(),
        properties: MessageProperties::default(),
        retain: false,
        tells_expiry: false,
        publisher: None,
    };
    let push = CommandBody::AcceptPush(AcceptPush {
        message,
        audience: Audience::All,
        online: None,
        ttl_ms: DAY_MS,
        options: PushOptions::default(),
        retained_ttl_ms: None,
        exchange: None,
        idempotency: None,
    });
    let mut bodies = vec![
        CommandBody::CreateApp { name: "idle".to_owned(), quotas: Quotas::default() },
        CommandBody::RegisterTerminals {
            app: APP,
            terminals: (0..=SMALL_AUDIENCE_MAX).map(terminal).collect(),
        },
    ];
    bodies.extend(vec![push; PUSHES]);
    bodies
}

/// Returns whether the rise, if there was one, has indexed every push.
pub(super) fn is_indexed(tables: &Tables) -> bool {
    let rows = tables.rows_by_tag().expect("a scan");
    tables.level() < Level::V0_4 || OWED_TAGS.iter().all(|tag| rows.get(tag) == Some(&PUSHES))
}
