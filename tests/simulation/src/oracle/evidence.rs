//! Turns what the oracle has recorded into the evidence of a chaos run, and runs that run's checks on it.

use std::collections::BTreeSet;

use chaos_tests::{
    checks,
    evidence::{Counts, Evidence, FinalStatus, Look, Origin, Probe, Push, Reception, State, Terminal},
};

use super::{
    clients::Clients,
    ledger::{Ledger, Logged, Sent},
    phones::Phones,
    promptness::REACHED_WITHIN,
    receptions::Receptions,
    violation::{Checked, ensure},
};
use crate::{
    message::{JOBS, Key, SHARE},
    plan::operation::Manner,
    scheduler::{Micros, wall_ms},
};

/// `probe`: a push to all registered terminals after the run had settled. The last terminal has then read the retained
/// messages.
pub(super) fn check(
    clients: &Clients,
    ledger: &Ledger,
    receptions: &Receptions,
    phones: &Phones,
    probe: Key,
) -> Checked {
    let mut evidence = Evidence::default();
    for (key, sent) in &ledger.messages {
        let logged = sent.logged.as_ref().filter(|logged| logged.id.is_some() && !sent.is_ambiguous());
        if sent.topic == JOBS {
            logged.map_or(Ok(()), |logged| check_share(clients, *key, sent, logged))?;
            continue;
        }
        let logged = logged.map(|logged| over_mqtt(ledger, phones, logged));
        evidence.pushes.insert(*key, push(clients, sent, logged.as_ref()));
        evidence.finals.extend(logged.as_ref().map(|logged| (*key, status(logged))));
    }
    for &(connection, key, (earliest, latest)) in
        receptions.tracked.iter().filter(|(_, key, _)| evidence.finals.contains_key(key))
    {
        let terminal = clients.connections[connection].terminal;
        // The expiry is checked against the earliest possible time, and the schedule against the latest.
        let released_ms = ledger.messages[&key].not_before_ms.unwrap_or(0).min(wall_ms(latest));
        evidence.receptions.push(Reception {
            terminal: Terminal(terminal as u32),
            connection: connection as u64,
            key,
            copy: None,
            at_ms: wall_ms(earliest).max(released_ms),
            acknowledged: ledger.acknowledged.contains(&(key, terminal)),
        });
    }
    let (accepted_at_ms, mut connected) =
        (evidence.pushes[&probe].confirmed_at_ms, evidence.pushes[&probe].promised.clone());
    // An earlier push's wake may make a phone fetch the probe, and its report withdraws the probe from the edge.
    if let Some(Logged { id: Some(id), at, .. }) = &ledger.messages[&probe].logged {
        connected.retain(|terminal| {
            let record = phones.records.get(&(*id, terminal.0 as usize));
            !is_reached_by_inbox(*at, record.and_then(|it| it.reported_at))
        });
    }
    evidence.probes.push(Probe { key: probe, accepted_at_ms, connected });
    let found = receptions.retained.iter().filter(|(terminal, _)| *terminal == clients.terminals.len() - 1);
    let mut kept = evidence.retained();
    kept.retain(|terminal, key| {
        let accepted_by = ledger.messages[key].logged.as_ref().map(|it| it.entry);
        ledger.retained_removed.get(&(terminal.0 as usize)).copied() < accepted_by
    });
    evidence.looks.push(Look { kept, found: found.map(|(_, key)| *key).collect() });
    checks::ALL.into_iter().try_for_each(|(name, check)| {
        let found = check(&evidence);
        ensure(found.is_empty(), name, || found[0].clone())
    })
}

fn is_reached_by_inbox(accepted_at: Micros, reported_at: Option<Micros>) -> bool {
    reported_at.is_some_and(|at| at <= accepted_at + REACHED_WITHIN)
}

/// Leaves out what wakes and inboxes have settled, because the evidence has only receptions over MQTT.
fn over_mqtt(ledger: &Ledger, phones: &Phones, logged: &Logged) -> Logged {
    use cluster_proto::State as Stored;
    let mut logged = logged.clone();
    for member in logged.members.values_mut() {
        let Some(record) = logged.id.zip(member.terminal).and_then(|pair| phones.records.get(&pair)) else {
            continue;
        };
        let is_settled_outside = match member.state {
            Stored::Delivered => record.reported_at.is_some(),
            // A claimed push that the quota drops may have arrived.
            Stored::Sent => record.is_sent_natively() || (record.is_claimed && ledger.may_be_over_quota()),
            _ => false,
        };
        if is_settled_outside {
            member.state = Stored::Sent;
            logged.excused.extend(member.terminal);
        }
    }
    logged
}

fn push(clients: &Clients, sent: &Sent, logged: Option<&Logged>) -> Push {
    let Some(logged) = logged else { return Push::new(sent.origin, BTreeSet::new()) };
    let terminals = |indexes: &BTreeSet<usize>| {
        indexes.iter().map(|index| Terminal(*index as u32)).collect::<BTreeSet<_>>()
    };
    let listed: BTreeSet<usize> = logged.members.values().filter_map(|member| member.terminal).collect();
    let accepted_at_ms = wall_ms(logged.at);
    let origin = match sent.origin {
        // Ordered by its push id, not by when it was first sent.
        Origin::Publish(_) if sent.may_be_overtaken(clients) => Origin::Topic,
        other => other,
    };
    let options = sent.push.map(|push| (push.ttl_ms, push.manner));
    Push {
        ids: logged.id.iter().map(|id| id.0).collect(),
        // A terminal's message that its own connection did not confirm may have been overtaken by later ones.
        accepted: match sent.origin {
            Origin::Publish(_) => sent.is_confirmed,
            Origin::Retain(_) => sent.is_confirmed && !sent.is_resent,
            _ => true,
        },
        proposed_at_ms: accepted_at_ms,
        confirmed_at_ms: accepted_at_ms,
        excused: terminals(&(&logged.excused | &(&listed - &logged.promised))),
        expires_at_ms: options
            .and_then(|(ttl_ms, _)| Some(accepted_at_ms.max(sent.not_before_ms.unwrap_or(0)) + ttl_ms?)),
        collapse_key: options
            .and_then(|(_, manner)| if let Manner::Collapse(key) = manner { Some(key) } else { None }),
        released_from_ms: sent.not_before_ms,
        ..Push::new(origin, terminals(&(&logged.promised - &(&logged.newcomers - &listed))))
    }
}

fn status(logged: &Logged) -> FinalStatus {
    use cluster_proto::State as Stored;
    let mut status = FinalStatus { counts: Counts::default(), ..FinalStatus::default() };
    for member in logged.members.values() {
        let Some(terminal) = member.terminal else { continue };
        let state = match member.state {
            Stored::Pending => State::Pending,
            Stored::Delivered => State::Delivered,
            Stored::Sent => State::Sent,
            Stored::Expired => State::Expired,
            Stored::Cancelled => State::Cancelled,
            Stored::Collapsed => State::Collapsed,
            Stored::Dropped(_) => State::Dropped,
        };
        status.terminals.entry(state).or_default().insert(Terminal(terminal as u32));
        *status.counts.by_state.entry(state).or_default() += 1;
        status.counts.audience += 1;
    }
    status
}

/// A message for a share that has a durable member is delivered to some member. The chaos run's check of shares also
/// needs a bridge and webhooks.
fn check_share(clients: &Clients, key: Key, sent: &Sent, logged: &Logged) -> Checked {
    use cluster_proto::{DropReason, Qos, State as Stored};
    let is_owed =
        !logged.promised.is_subset(&logged.excused) && sent.push.is_none_or(|push| push.ttl_ms.is_none());
    let members = || clients.terminals.iter().filter_map(|it| Some((it.kind, it.lowest_qos(SHARE)?)));
    // No other member may get a QoS 2 message whose member's session has ended ([MQTT-4.8.2-5]).
    let may_be_abandoned = sent.qos == Qos::ExactlyOnce && members().any(|(kind, _)| !kind.is_durable);
    let is_done = |state| match state {
        Stored::Delivered | Stored::Dropped(DropReason::OverQuota) => true,
        // A member with a QoS 0 subscription does not acknowledge.
        Stored::Sent => may_be_abandoned || members().any(|(_, qos)| qos == Qos::AtMostOnce),
        Stored::Dropped(DropReason::SessionGone) => may_be_abandoned,
        _ => false,
    };
    let states: Vec<_> = logged.members.values().map(|member| member.state).collect();
    ensure(!is_owed || states.iter().any(|state| is_done(*state)), "shares", || {
        format!("{key:?} ended as {states:?}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_report_within_two_seconds_stands_in_for_the_probe_over_mqtt() {
        assert!(is_reached_by_inbox(7, Some(7 + REACHED_WITHIN)));
        assert!(!is_reached_by_inbox(7, Some(8 + REACHED_WITHIN)));
        assert!(!is_reached_by_inbox(7, None));
    }
}
