//! Measures the same registry when every terminal is offline and has a persistent session with one exact subscription
//! of its own.

use anyhow::Result;
use bench_report::{Report, Value};
use chaos_tests::bench::process::resident;
use cluster_proto::{
    Incarnation, NodeId, Qos, TerminalId,
    command::{Command, CommandBody, Holder, OpenSession},
    link::{Subscription, SubscriptionOptions, WillFate},
};

use super::{
    clock::Cost,
    log::{APP, Log},
    registry::id,
};

const PER_ENTRY: u32 = 2_000;
const EXPIRY_S: u32 = 7 * 24 * 3_600;
const EDGE: NodeId = NodeId(98);

pub(super) fn measure(log: &mut Log, terminals: u32, report: &mut Report) -> Result<()> {
    report.section(
        "One private exact subscription for every terminal",
        "A session each, subscribed, detached.",
    );
    let incarnation = Incarnation(1);
    log.apply(vec![Command::own(CommandBody::EdgeStarted { edge: EDGE, incarnation })])?;
    let mut cost = Cost::default();
    for first in (1..=terminals).step_by(PER_ENTRY as usize) {
        let last = terminals.min(first + PER_ENTRY - 1);
        let mut commands = Vec::new();
        for no in first..=last {
            commands.extend(subscribed(no)?);
        }
        cost.add(log.apply(commands)?.cost);
    }
    log.apply(vec![Command::own(CommandBody::EdgeEnded { edge: EDGE, incarnation })])?;
    log.flush()?;
    report.add("opening, subscribing, detaching: CPU of apply for each terminal", [cost.cpu / terminals]);
    report.add("sessions and filters on disk", [Value::bytes(log.on_disk(&["sessions"])?)]);
    report.add("memory of this process", [Value::bytes(resident(std::process::id())?[0])]);
    Ok(())
}

fn subscribed(no: u32) -> Result<[Command; 3]> {
    let holder = Holder {
        app: APP,
        terminal: TerminalId::new(id(no))?,
        edge: EDGE,
        incarnation: Incarnation(1),
        bind_no: no.into(),
    };
    let open = OpenSession {
        holder: holder.clone(),
        clean_start: false,
        expiry_s: EXPIRY_S,
        will: None,
        unacknowledged: None,
    };
    let subscription = Subscription {
        filter: format!("terminals/{}/inbox", id(no)),
        qos: Qos::AtLeastOnce,
        options: SubscriptionOptions::default(),
    };
    let subscribe = CommandBody::Subscribe { holder: holder.clone(), subscriptions: vec![subscription] };
    let detach = CommandBody::DetachSession {
        holder,
        expiry_s: EXPIRY_S,
        will: WillFate::Discard,
        unacknowledged: Some(Vec::new()),
    };
    Ok([Command::own(CommandBody::OpenSession(open)), Command::own(subscribe), Command::own(detach)])
}
