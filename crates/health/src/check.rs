//! The handles through which activities report, and the registry that lists them.

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

use crate::{
    catalog::Kind,
    reading::{self, Reading, Severity},
};

/// A longer reason is cut. Reasons may quote another server's response.
const REASON_CHARS_MAX: usize = 400;
/// The value of `Subject::step_ms` between steps.
const IDLE: u64 = u64::MAX;

static SUBJECTS: Mutex<BTreeMap<u64, Weak<Subject>>> = Mutex::new(BTreeMap::new());
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// Returns the health of this process's subjects, the most severe first. The list is bounded for each app and in total.
pub fn readings() -> Vec<Reading> {
    // The lock is released first, because dropping the last handle of a subject takes it.
    let subjects: Vec<_> = SUBJECTS.lock().values().filter_map(Weak::upgrade).collect();
    reading::select(subjects.into_iter().map(|subject| Check(subject).reading()).collect())
}

/// The health of one subject, which starts healthy. Clones share it, and it is listed until the last is dropped.
///
/// Names and reasons are shown to operators and put into bug reports, so they must hold no secret and no whole URL.
#[derive(Clone, Debug)]
#[must_use = "the subject is listed only while its check is kept"]
pub struct Check(Arc<Subject>);

#[derive(Debug)]
struct Subject {
    id: u64,
    kind: Kind,
    app: String,
    name: String,
    /// Whether `failure` is set, so that a success takes no lock. Written under that lock.
    is_failing: AtomicBool,
    failure: Mutex<Option<Failure>>,
    /// When the current step began.
    step_ms: AtomicU64,
}

#[derive(Debug)]
struct Failure {
    why: String,
    at_least: Severity,
    recorded_ms: u64,
    /// How long the subject had been failing at `recorded_ms`.
    lasted: Duration,
}

impl Failure {
    fn lasted(&self, now_ms: u64) -> Duration {
        self.lasted.saturating_add(Duration::from_millis(now_ms.saturating_sub(self.recorded_ms)))
    }
}

impl Check {
    /// Lists a subject that belongs to no app. `name` is empty if the kind has only one subject.
    pub fn new(kind: Kind, name: impl Display) -> Self {
        Self::of_app(kind, "", name)
    }

    /// Lists a subject of the app with the name `app`.
    pub fn of_app(kind: Kind, app: impl Display, name: impl Display) -> Self {
        let subject = Arc::new(Subject {
            id: NEXT_ID.fetch_add(1, Relaxed),
            kind,
            app: app.to_string(),
            name: name.to_string(),
            is_failing: AtomicBool::new(false),
            failure: Mutex::new(None),
            step_ms: AtomicU64::new(IDLE),
        });
        SUBJECTS.lock().insert(subject.id, Arc::downgrade(&subject));
        Self(subject)
    }

    /// Records a success, which ends any failure.
    pub fn ok(&self) {
        if self.is_failing() {
            let mut failure = self.0.failure.lock();
            *failure = None;
            self.0.is_failing.store(false, Relaxed);
        }
    }

    /// Records a failure. Without a success, it becomes a warning and a problem at the kind's thresholds.
    pub fn failed(&self, why: impl Display) {
        self.set(Severity::Ok, None, &why);
    }

    /// Records a failure whose duration the caller knows, such as the age of a backlog.
    pub fn failed_for(&self, lasted: Duration, why: impl Display) {
        self.set(Severity::Ok, Some(lasted), &why);
    }

    /// Records a failure that is a warning at once.
    pub fn warning(&self, why: impl Display) {
        self.set(Severity::Warning, None, &why);
    }

    /// Records a failure that is a problem at once, because no retry will end it.
    pub fn problem(&self, why: impl Display) {
        self.set(Severity::Problem, None, &why);
    }

    /// Records a success or a failure.
    pub fn record<T, E: Display>(&self, result: &Result<T, E>) {
        match result {
            Ok(_) => self.ok(),
            Err(error) => self.failed(error),
        }
    }

    /// Whether the last outcome was a failure.
    pub fn is_failing(&self) -> bool {
        self.0.is_failing.load(Relaxed)
    }

    /// Begins a step, which ends when the result is dropped. A step that reaches the kind's thresholds counts as stalled.
    /// The steps of one subject must not overlap.
    pub fn step(&self) -> Step<'_> {
        self.0.step_ms.store(now_ms(), Relaxed);
        Step(&self.0.step_ms)
    }

    /// Returns the subject's health.
    pub fn reading(&self) -> Reading {
        self.reading_at(now_ms())
    }

    pub(crate) fn reading_at(&self, now_ms: u64) -> Reading {
        let Subject { kind, app, name, failure, step_ms, .. } = &*self.0;
        let (mut severity, mut lasted, mut why) = (Severity::Ok, Duration::ZERO, String::new());
        if let Some(failure) = &*failure.lock() {
            (lasted, why) = (failure.lasted(now_ms), failure.why.clone());
            severity = Severity::after(*kind, lasted).max(failure.at_least);
        }
        let stalled = now_ms.checked_sub(step_ms.load(Relaxed)).map(Duration::from_millis);
        if let Some(stalled) = stalled.filter(|stalled| Severity::after(*kind, *stalled) > severity) {
            (severity, lasted, why) = (Severity::after(*kind, stalled), stalled, "no progress".to_owned());
        }
        Reading { kind: *kind, app: app.clone(), name: name.clone(), severity, lasted, why }
    }

    fn set(&self, at_least: Severity, lasted: Option<Duration>, why: &dyn Display) {
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let why = format!("{why:#}").chars().take(REASON_CHARS_MAX).map(printable).collect();
        let mut failure = self.0.failure.lock();
        let recorded_ms = now_ms();
        let lasted = lasted.or_else(|| Some(failure.as_ref()?.lasted(recorded_ms))).unwrap_or_default();
        *failure = Some(Failure { why, at_least, recorded_ms, lasted });
        self.0.is_failing.store(true, Relaxed);
    }
}

impl Drop for Subject {
    fn drop(&mut self) {
        SUBJECTS.lock().remove(&self.id);
    }
}

/// A step that is under way: see [`Check::step`].
#[derive(Debug)]
#[must_use = "the step ends when this is dropped"]
pub struct Step<'a>(&'a AtomicU64);

impl Drop for Step<'_> {
    fn drop(&mut self) {
        self.0.store(IDLE, Relaxed);
    }
}

/// The checks of subjects that are examined in rounds, such as the rows of a table.
#[derive(Debug, Default)]
pub struct Checks(BTreeMap<(Kind, String, String), (Check, bool)>);

impl Checks {
    /// Returns a subject's check, and keeps the subject through the next [`Self::sweep`]. `app` may be empty.
    pub fn get(&mut self, kind: Kind, app: impl Display, name: impl Display) -> &Check {
        let entry = self.0.entry((kind, app.to_string(), name.to_string()));
        let (check, is_kept) = entry.or_insert_with(|| (Check::of_app(kind, app, name), true));
        *is_kept = true;
        check
    }

    /// Ends a round, and removes the subjects that the round did not ask for.
    pub fn sweep(&mut self) {
        self.0.retain(|_, (_, is_kept)| std::mem::take(is_kept));
    }
}

/// Monotonic time at the kernel's last tick. Hot loops mark their steps, and this clock only reads memory, even on
/// machines where the precise one needs a system call.
pub(crate) fn now_ms() -> u64 {
    let time = clock_gettime(ClockId::MonotonicCoarse);
    time.tv_sec as u64 * 1_000 + time.tv_nsec as u64 / 1_000_000
}
