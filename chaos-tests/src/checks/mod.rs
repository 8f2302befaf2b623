//! One invariant a file, each with its exact statement: pure functions from evidence to violations.

mod acknowledged;
mod at_least_once;
mod audience;
mod conservation;
mod digests;
mod expiry;
mod once;
mod order;
mod promptness;
mod retained;
mod schedule;
mod sessions;

#[cfg(test)]
mod made_up;

use std::collections::BTreeSet;

pub use at_least_once::is_complete;

use crate::evidence::Evidence;

/// One broken promise, in words.
pub type Violation = String;

/// An invariant: its name, and what looks for violations of it.
pub type Check = (&'static str, fn(&Evidence) -> Vec<Violation>);

/// All of them.
pub const ALL: [Check; 12] = [
    ("accepted pushes reach everyone", at_least_once::violations),
    ("delivered means acknowledged", acknowledged::violations),
    ("nobody else receives it", audience::violations),
    ("the counts add up", conservation::violations),
    ("a push exists at most once", once::violations),
    ("first deliveries come in push order", order::violations),
    ("nothing expired is delivered", expiry::violations),
    ("nothing is delivered early", schedule::violations),
    ("everyone connected receives within 2 s", promptness::violations),
    ("sessions survive", sessions::violations),
    ("retained messages stay", retained::violations),
    ("replicas agree", digests::violations),
];

/// Every violation of every invariant, with the invariant's name; at most `each` of one kind.
pub fn violations(evidence: &Evidence, each: usize) -> Vec<Violation> {
    let mut all = Vec::new();
    for (name, check) in ALL {
        let found = check(evidence);
        all.extend(found.iter().take(each).map(|violation| format!("{name}: {violation}")));
        if found.len() > each {
            all.push(format!("{name}: and {} more", found.len() - each));
        }
    }
    all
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
