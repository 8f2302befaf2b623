//! Keeps the live traces that are open on this node, and sends each the events of its terminal or push.
//!
//! Hot paths call [`LiveTraces::is_any`] once per batch, and do nothing else while no trace is open. They never wait
//! for a reader: an event that finds the trace's queue full is dropped and counted.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use arc_swap::ArcSwap;
use cluster_proto::{AppId, PushId, TerminalId};
use parking_lot::Mutex;
use tokio::sync::mpsc;

/// The number of traces that each app may open, regardless of `SHARED_TRACES`.
const OWN_TRACES: usize = 2;
/// An app may exceed `OWN_TRACES` only while fewer traces than this are open on the node.
const SHARED_TRACES: usize = 32;
const TRACES_PER_APP_MAX: usize = 8;
/// The most traces that are open on a node. The leader compares each push with all of them.
const TRACES_MAX: usize = 1_024;
/// The capacity of each trace's event queue.
const EVENTS_MAX: usize = 4_096;
/// The most waves of a push that a trace remembers. The oldest are dropped first.
pub const WAVES_MAX: usize = 4_096;

/// The terminal or push that a trace follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The app of the terminal or push.
    pub app: AppId,
    /// The app's name, as it appears in a CONNECT.
    pub app_name: String,
    /// The terminal or push.
    pub target: Target,
}

/// One terminal, or one push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A terminal, which need not be registered.
    Terminal(TerminalId),
    /// A push, including its waves.
    Push(PushId),
}

/// The app, terminal and push that an event concerns.
#[derive(Clone, Copy, Debug)]
pub struct About<'a> {
    /// The app.
    pub app: AppId,
    /// The terminal, if the event concerns one.
    pub terminal: Option<&'a TerminalId>,
    /// The push or the wave, if there is one.
    pub push: Option<PushId>,
}

/// An event of a trace. It never contains a credential or a payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Microseconds since the epoch, by this machine's clock.
    pub at_us: u64,
    /// The kind of event, as one word.
    pub kind: &'static str,
    /// The terminal, as in [`About`].
    pub terminal: Option<TerminalId>,
    /// The push or wave, as in [`About`].
    pub push: Option<PushId>,
    /// A description for people. Names that come from clients are quoted.
    pub detail: String,
}

/// All live traces of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct LiveTraces(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    is_any: AtomicBool,
    /// The open traces, sorted by app.
    open: ArcSwap<Vec<Arc<Open>>>,
    /// Serializes changes of `is_any` and `open`.
    changing: Mutex<()>,
}

#[derive(Debug)]
struct Open {
    subject: Subject,
    waves: Mutex<BTreeSet<PushId>>,
    events: mpsc::Sender<Event>,
    lost: AtomicU64,
}

/// The reader's end of a trace. Dropping it closes the trace.
#[derive(Debug)]
pub struct LiveTrace {
    live_traces: LiveTraces,
    open: Arc<Open>,
    events: mpsc::Receiver<Event>,
}

/// The limit of open live traces is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "too many live traces are open: a node allows {OWN_TRACES} per app ({TRACES_PER_APP_MAX} while fewer than \
     {SHARED_TRACES} are open on the node) and {TRACES_MAX} in total; close one and retry"
)]
pub struct TooManyTraces;

impl LiveTraces {
    /// Opens a trace of `subject`.
    pub fn open(&self, subject: Subject) -> Result<LiveTrace, TooManyTraces> {
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let open =
            Arc::new(Open { subject, waves: Mutex::default(), events: sender, lost: AtomicU64::new(0) });
        self.change(|all| {
            let app = open.subject.app;
            let app_max = if all.len() < SHARED_TRACES { TRACES_PER_APP_MAX } else { OWN_TRACES };
            if all.len() >= TRACES_MAX || of_app(all, app).len() >= app_max {
                return Err(TooManyTraces);
            }
            all.insert(all.partition_point(|other| other.subject.app <= app), Arc::clone(&open));
            Ok(())
        })?;
        Ok(LiveTrace { live_traces: self.clone(), open, events })
    }

    /// Returns whether any trace is open. This costs one relaxed load.
    #[inline]
    pub fn is_any(&self) -> bool {
        self.0.is_any.load(Ordering::Relaxed)
    }

    /// Returns the subjects of the open traces, without duplicates.
    pub fn subjects(&self) -> Vec<Subject> {
        let mut subjects = Vec::<Subject>::new();
        for open in self.0.open.load().iter() {
            if !subjects.iter().rev().take(TRACES_PER_APP_MAX).any(|known| *known == open.subject) {
                subjects.push(open.subject.clone());
            }
        }
        subjects
    }

    /// Sends an event to the traces of its terminal or push. `detail` is called only for queues that have room.
    pub fn tell(&self, about: About<'_>, kind: &'static str, detail: impl Fn() -> String) {
        for open in of_app(&self.0.open.load(), about.app).iter().filter(|open| open.wants(about)) {
            open.tell(about, kind, &detail);
        }
    }

    /// Sends an event only to the traces of `subject`.
    pub fn tell_of(&self, subject: &Subject, push: Option<PushId>, kind: &'static str, detail: &str) {
        let terminal = match &subject.target {
            Target::Terminal(terminal) => Some(terminal),
            Target::Push(_) => None,
        };
        for open in of_app(&self.0.open.load(), subject.app).iter().filter(|open| open.subject == *subject) {
            open.tell(About { app: subject.app, terminal, push }, kind, &|| detail.to_owned());
        }
    }

    /// Records that `wave` is a wave of the push `of`.
    pub fn wave(&self, wave: PushId, of: PushId) {
        for open in self.0.open.load().iter().filter(|open| open.subject.target == Target::Push(of)) {
            let mut waves = open.waves.lock();
            waves.insert(wave);
            if waves.len() > WAVES_MAX {
                waves.pop_first();
            }
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Vec<Arc<Open>>) -> T) -> T {
        let _changing = self.0.changing.lock();
        let mut all = Vec::clone(&self.0.open.load());
        let result = change(&mut all);
        self.0.is_any.store(!all.is_empty(), Ordering::Relaxed);
        self.0.open.store(Arc::new(all));
        result
    }
}

impl Open {
    fn wants(&self, about: About<'_>) -> bool {
        about.app == self.subject.app
            && match &self.subject.target {
                Target::Terminal(terminal) => about.terminal == Some(terminal),
                Target::Push(push) => {
                    about.push.is_some_and(|id| id == *push || self.waves.lock().contains(&id))
                }
            }
    }

    fn tell(&self, about: About<'_>, kind: &'static str, detail: &dyn Fn() -> String) {
        let Ok(room) = self.events.try_reserve() else {
            self.lost.fetch_add(1, Ordering::Relaxed);
            return;
        };
        let terminal = about.terminal.cloned();
        let push = about.push;
        room.send(Event { at_us: now_us(), kind, terminal, push, detail: detail() });
    }
}

impl LiveTrace {
    /// Waits for events, and returns at most `most`.
    pub async fn next(&mut self, most: usize) -> Vec<Event> {
        let mut events = Vec::new();
        self.events.recv_many(&mut events, most).await;
        events
    }

    /// Returns the number of events that were dropped since the last call.
    pub fn take_lost(&self) -> u64 {
        self.open.lost.swap(0, Ordering::Relaxed)
    }
}

impl Drop for LiveTrace {
    fn drop(&mut self) {
        self.live_traces.change(|all| all.retain(|open| !Arc::ptr_eq(open, &self.open)));
    }
}

/// Returns the timestamp for an event, in microseconds since the epoch.
pub fn now_us() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}

fn of_app(all: &[Arc<Open>], app: AppId) -> &[Arc<Open>] {
    let from = &all[all.partition_point(|open| open.subject.app < app)..];
    &from[..from.partition_point(|open| open.subject.app == app)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> TerminalId {
        TerminalId::new(name).expect("id")
    }

    fn subject(app: u32, target: Target) -> Subject {
        Subject { app: AppId(app), app_name: String::new(), target }
    }

    fn tell(live_traces: &LiveTraces, app: u32, terminal: &str, push: u64, kind: &'static str) {
        let about = About { app: AppId(app), terminal: Some(&id(terminal)), push: Some(PushId(push)) };
        live_traces.tell(about, kind, String::new);
    }

    async fn kinds(live_trace: &mut LiveTrace) -> Vec<&'static str> {
        live_trace.next(usize::MAX).await.into_iter().map(|event| event.kind).collect()
    }

    #[tokio::test]
    async fn a_tap_hears_of_its_terminal_and_not_of_a_namesake_in_another_app() {
        let live_traces = LiveTraces::default();
        let mut live_trace = live_traces.open(subject(1, Target::Terminal(id("tv")))).expect("tap");
        tell(&live_traces, 2, "tv", 7, "namesake");
        tell(&live_traces, 1, "radio", 7, "another");
        tell(&live_traces, 1, "tv", 7, "its own");
        assert_eq!(kinds(&mut live_trace).await, ["its own"]);
    }

    #[tokio::test]
    async fn a_push_is_followed_in_its_waves() {
        let live_traces = LiveTraces::default();
        let mut live_trace = live_traces.open(subject(1, Target::Push(PushId(7)))).expect("tap");
        live_traces.wave(PushId(8), PushId(6));
        live_traces.wave(PushId(9), PushId(7));
        [(7, "itself"), (8, "another's"), (9, "wave")]
            .into_iter()
            .for_each(|(push, kind)| tell(&live_traces, 1, "tv", push, kind));
        assert_eq!(kinds(&mut live_trace).await, ["itself", "wave"]);
    }

    #[tokio::test]
    async fn what_finds_no_room_is_counted() {
        let live_traces = LiveTraces::default();
        let mut live_trace = live_traces.open(subject(1, Target::Push(PushId(7)))).expect("tap");
        (0..EVENTS_MAX + 5).for_each(|_| tell(&live_traces, 1, "tv", 7, "written"));
        assert_eq!(
            (kinds(&mut live_trace).await.len(), live_trace.take_lost(), live_trace.take_lost()),
            (EVENTS_MAX, 5, 0)
        );
    }

    #[test]
    fn taps_are_bounded_by_app_and_in_all_and_end_with_their_followers() {
        let live_traces = LiveTraces::default();
        let open = |app| live_traces.open(subject(app, Target::Push(PushId(1))));
        let mut held: Vec<_> = (0..TRACES_MAX).filter_map(|_| open(1).ok()).collect();
        assert_eq!(held.len(), TRACES_PER_APP_MAX);
        held.extend((2..2_000).filter_map(|app| open(app).ok()));
        assert!(held.len() == TRACES_MAX && live_traces.is_any());
        drop(held);
        assert!(!live_traces.is_any() && open(1).is_ok());
    }
}
