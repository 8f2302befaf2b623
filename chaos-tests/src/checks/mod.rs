//! The checks of a chaos run: pure functions from evidence to violations. Each file states one invariant exactly.
//!
//! Terminals record each push before they acknowledge it, and calls with unknown outcomes are retried with their
//! idempotency keys. At the end every push must settle, and the records must pass these checks, which are themselves
//! tested with artificial violations:
//!
//! | check | claim |
//! | --- | --- |
//! | `at_least_once` | an accepted push reached its whole audience, or expired |
//! | `acknowledged` | delivered means acknowledged, and stays delivered |
//! | `copies` | with overlapping subscriptions, delivered means that each copy was acknowledged |
//! | `missed` | at level 9, expired, cancelled, collapsed and dropped mean not received, and are final |
//! | `audience` | nobody else receives the push, and nobody is left out |
//! | `conservation` | the states always add up to the audience |
//! | `once` | no push is created twice, or sent twice on one connection |
//! | `order` | first deliveries are in push order; at level 9, a will lies between its connection and the next |
//! | `schedule`, `expiry` | nothing arrives early, or over a second after expiring |
//! | `promptness` | with all nodes ready, a push arrives within 2 s |
//! | `sessions` | a persistent session is present on any edge |
//! | `retained` | subscribers get each topic's last retained message |
//! | `digests` | replicas reach one position, with equal digests |
//! | `consumers` | shared subscription, bridge, event stream and webhooks miss nothing; no event is invented |
//! | `labels` | a label lists exactly its pushes |
//! | `logins` | no correct password is denied; after each fault, every node refuses a wrong one and the forbidden topic |
//! | `tenants` | the intruder is never admitted; owners miss nothing; nothing crosses between apps; a login sets its tag |
//! | `rollbacks` | a restore or recovery loses exactly the pushes after its data, and nothing else loses any |
//!
//! A refused call, a panic or a node that does not stop also fails the run. Early or late deliveries are marked `BROKEN`
//! beside their fault.

mod acknowledged;
mod at_least_once;
mod audience;
mod conservation;
mod consumers;
mod copies;
mod digests;
mod expiry;
mod labels;
mod logins;
mod missed;
mod once;
mod order;
mod promptness;
mod retained;
mod rollbacks;
mod schedule;
mod sessions;
mod tenants;

#[cfg(test)]
mod made_up;

use std::collections::BTreeSet;

use crate::evidence::Evidence;

/// One broken promise, in words.
pub type Violation = String;

/// An invariant: its name, and what looks for violations of it.
pub type Check = (&'static str, fn(&Evidence) -> Vec<Violation>);

const ROLLBACKS: Check = ("only a restore or recovery loses pushes", rollbacks::violations);
const ONCE: Check = ("a push exists at most once", once::violations);

/// Those that read the evidence without what restores and recoveries lost.
pub const ALL: [Check; 18] = [
    ("accepted pushes reach everyone", at_least_once::violations),
    ("delivered means acknowledged", acknowledged::violations),
    ("overlapping subscriptions get a copy each", copies::violations),
    ("missed means not received", missed::violations),
    ("pushes reach only their audience", audience::violations),
    ("the counts add up", conservation::violations),
    ONCE,
    ("first deliveries come in push order", order::violations),
    ("nothing expired is delivered", expiry::violations),
    ("nothing is delivered early", schedule::violations),
    ("everyone connected receives within 2 s", promptness::violations),
    ("sessions survive", sessions::violations),
    ("retained messages stay", retained::violations),
    ("replicas agree", digests::violations),
    ("shares, bridges, events and webhooks miss nothing", consumers::violations),
    ("labels find their pushes", labels::violations),
    ("logins and ACL rules are enforced", logins::violations),
    ("owners and apps are isolated", tenants::violations),
];

/// Every violation of every invariant, with the invariant's name; at most `each` of one kind.
pub fn violations(evidence: &Evidence, each: usize) -> Vec<Violation> {
    let surviving = evidence.surviving();
    let others = ALL.into_iter().flat_map(|check| named(check, &surviving, each));
    named(ROLLBACKS, evidence, each).into_iter().chain(others).collect()
}

/// The violations that are certain although the run did not reach its end.
pub(crate) fn certain(evidence: &Evidence, each: usize) -> Vec<Violation> {
    [named(ROLLBACKS, evidence, each), named(ONCE, &evidence.surviving(), each)].concat()
}

/// Whether everything accepted and not lost has come to everyone it had to come to.
pub fn is_complete(evidence: &Evidence) -> bool {
    let surviving = evidence.surviving();
    at_least_once::is_complete(&surviving)
        && consumers::missing(&surviving).is_empty()
        && tenants::missing(&surviving).is_empty()
}

fn named((name, check): Check, evidence: &Evidence, each: usize) -> Vec<Violation> {
    let found = check(evidence);
    let more = (found.len() > each).then(|| format!("and {} more", found.len() - each));
    found.into_iter().take(each).chain(more).map(|violation| format!("{name}: {violation}")).collect()
}

/// The first of each kind of what came early or late since there were so many receptions and probes. The verdict has these
/// too; this tells which fault they came with.
pub(crate) fn untimely(evidence: &Evidence, receptions: usize, probes: usize) -> Vec<Violation> {
    let receptions = evidence.receptions[receptions..].to_vec();
    let keys: BTreeSet<_> = receptions.iter().map(|reception| reception.key).collect();
    let pushes = keys.into_iter().filter_map(|key| Some((key, evidence.pushes.get(&key)?.clone()))).collect();
    let recent =
        Evidence { pushes, receptions, probes: evidence.probes[probes..].to_vec(), ..Evidence::default() };
    let checks = [expiry::violations, schedule::violations, promptness::violations];
    checks.into_iter().filter_map(|check| check(&recent).into_iter().next()).collect()
}
