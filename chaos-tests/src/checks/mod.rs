//! One invariant a file, each with its exact statement: pure functions from evidence to violations.

mod acknowledged;
mod at_least_once;
mod audience;
mod conservation;
mod consumers;
mod digests;
mod expiry;
mod labels;
mod logins;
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
pub const ALL: [Check; 16] = [
    ("accepted pushes reach everyone", at_least_once::violations),
    ("delivered means acknowledged", acknowledged::violations),
    ("nobody else receives it", audience::violations),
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
    ("logins and rules hold", logins::violations),
    ("owners and apps keep what is theirs", tenants::violations),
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
