use std::{
    collections::BTreeSet,
    future::{pending, ready},
    pin::pin,
    task::{Context, Waker},
    time::Duration,
};

use crate::{
    Check, Checks, Kind, Reading,
    Severity::{self, Problem, Warning},
    check::now_ms,
    reading::{PER_KIND_AND_APP_MAX, TOTAL_MAX, select},
    readings, task,
};

/// Tests share the registry, so each uses names of its own.
fn listed(name: &str) -> Vec<Severity> {
    readings().iter().filter(|reading| reading.name == name).map(|reading| reading.severity).collect()
}

fn after(check: &Check, seconds: u64) -> Severity {
    check.reading_at(now_ms() + seconds * 1_000).severity
}

#[test]
fn a_failure_grows_more_severe_until_a_success() {
    let check = Check::new(Kind::Overdue, "growing");
    check.failed("refused");
    assert_eq!([0, 60, 600].map(|seconds| after(&check, seconds)), [Severity::Ok, Warning, Problem]);
    check.ok();
    assert_eq!(after(&check, 600), Severity::Ok);
}

#[test]
fn another_failure_replaces_the_reason_and_keeps_the_duration() {
    let check = Check::new(Kind::Overdue, "repeated");
    check.failed_for(Duration::from_secs(60), "refused");
    check.failed("timed out");
    assert_eq!((check.reading().severity, check.reading().why.as_str()), (Warning, "timed out"));
}

#[test]
fn a_step_that_does_not_end_is_a_stall_and_idleness_is_not() {
    let check = Check::new(Kind::Task, "stalling");
    let step = check.step();
    assert_eq!([0, 30, 120].map(|seconds| after(&check, seconds)), [Severity::Ok, Warning, Problem]);
    drop(step);
    assert_eq!(after(&check, 120), Severity::Ok);
}

#[test]
fn a_subject_is_listed_once_at_its_worst_until_its_checks_are_dropped() {
    let [healthy, failing] = [(); 2].map(|()| Check::new(Kind::Task, "twice"));
    failing.warning("refused");
    assert_eq!(listed("twice"), [Warning]);
    drop(failing);
    assert_eq!(listed("twice"), [Severity::Ok]);
    drop(healthy);
    assert!(listed("twice").is_empty());
}

#[test]
fn a_subject_that_a_round_leaves_out_disappears() {
    let mut checks = Checks::default();
    checks.get(Kind::Task, "", "swept").problem("refused");
    checks.sweep();
    assert_eq!(listed("swept"), [Problem]);
    checks.sweep();
    assert!(listed("swept").is_empty());
}

#[test]
fn a_task_that_returns_is_a_problem_and_one_that_is_aborted_is_not() {
    let mut cx = Context::from_waker(Waker::noop());
    assert!(pin!(task("ending", ready(()))).poll(&mut cx).is_ready());
    assert_eq!(listed("ending"), [Problem]);
    assert!(pin!(task("ending", pending::<()>())).poll(&mut cx).is_pending());
    assert!(listed("ending").is_empty());
}

#[test]
fn a_reason_is_one_short_printable_line() {
    let check = Check::new(Kind::Task, "noisy");
    check.failed("é\n\x1b".repeat(10_000));
    let why = check.reading().why;
    assert!(why.len() < 1_000 && !why.contains(char::is_control));
}

#[test]
fn apps_with_many_failures_do_not_hide_the_failure_of_another() {
    let healthy = Check::new(Kind::Task, "").reading();
    let failing = |app: usize, name: usize| Reading {
        app: app.to_string(),
        name: name.to_string(),
        severity: Warning,
        ..healthy.clone()
    };
    assert_eq!(select((0..500).map(|name| failing(0, name)).collect()).len(), PER_KIND_AND_APP_MAX);
    let shown = select((0..5_000).map(|n| failing(n % 20, n)).chain([failing(99, 0)]).collect());
    assert_eq!(shown.len(), TOTAL_MAX);
    assert!(shown.contains(&failing(99, 0)));
}

#[test]
fn every_kind_has_its_own_documented_code() {
    let manual = include_str!("../../../docs/operate/troubleshooting.md");
    let mut codes = BTreeSet::new();
    for code in Kind::ALL.iter().map(|kind| kind.code()) {
        assert!(codes.insert(code), "{code} is used twice");
        assert!(manual.contains(&format!("`{code}`")), "docs/operate/troubleshooting.md lacks {code}");
    }
}
