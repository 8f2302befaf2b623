//! Creates trace spans and queues them for the exporter.
//!
//! No span is created until [`switch_on`] is called. Creating a span never waits: if the queue is full, the span is
//! dropped.

use std::{sync::OnceLock, time::SystemTime};

use cluster_proto::trace::TraceContext;
use tokio::sync::mpsc;

/// Spans by what became of them. Label: `outcome` (`sent`, `queue-full`, `failed`).
pub const SPANS_TOTAL: &str = "carillon_trace_spans_total";
/// Spans that wait to be sent.
const QUEUE_LEN_MAX: usize = 8_192;

static TRACER: OnceLock<Tracer> = OnceLock::new();

struct Tracer {
    sample: f64,
    queue: mpsc::Sender<Span>,
    dropped: metrics::Counter,
}

/// From now on this process makes spans, and begins a trace for the fraction `sample` of what comes without one. `None`: it
/// does already.
pub fn switch_on(sample: f64) -> Option<mpsc::Receiver<Span>> {
    let (queue, ended) = mpsc::channel(QUEUE_LEN_MAX);
    let dropped = metrics::counter!(SPANS_TOTAL, "outcome" => "queue-full");
    TRACER.set(Tracer { sample, queue, dropped }).ok().map(|()| ended)
}

/// Whether this process makes spans.
#[inline]
pub fn are_on() -> bool {
    TRACER.get().is_some()
}

/// Something that took time.
#[derive(Debug)]
pub struct Span {
    /// The name of the operation.
    pub name: &'static str,
    /// It answers a call from outside.
    pub is_call: bool,
    /// Itself, as the parent of others.
    pub context: TraceContext,
    /// Absent: the trace begins with it.
    pub parent: Option<u64>,
    /// By the clock of this machine.
    pub start: SystemTime,
    /// The same.
    pub end: SystemTime,
    /// What else is known of it.
    pub attributes: Vec<(&'static str, Value)>,
    /// Why it failed.
    pub error: Option<String>,
}

/// Of an attribute.
#[derive(Debug, PartialEq, Eq)]
pub enum Value {
    /// A count or an id.
    Number(u64),
    /// A name.
    Text(String),
    /// Whether something is so.
    Flag(bool),
}

impl Span {
    /// Begins a trace, if chance picks it.
    pub fn root(name: &'static str) -> Option<Self> {
        let is_picked = TRACER.get()?.sample > rand::random();
        is_picked.then(|| Self::new(name, rand::random::<u128>().max(1), None))
    }

    /// Begins a span, if its trace is recorded.
    pub fn below(parent: TraceContext, name: &'static str) -> Option<Self> {
        (parent.sampled && are_on()).then(|| Self::new(name, parent.trace, Some(parent.span)))
    }

    fn new(name: &'static str, trace: u128, parent: Option<u64>) -> Self {
        let context = TraceContext { trace, span: rand::random::<u64>().max(1), sampled: true };
        let now = SystemTime::now();
        Self {
            name,
            is_call: false,
            context,
            parent,
            start: now,
            end: now,
            attributes: Vec::new(),
            error: None,
        }
    }

    /// With a count or an id.
    #[must_use]
    pub fn with(mut self, name: &'static str, number: u64) -> Self {
        self.attributes.push((name, Value::Number(number)));
        self
    }

    /// It has lasted until now at least.
    pub fn extend(&mut self) {
        self.end = SystemTime::now().max(self.start);
    }

    /// It ends now.
    pub fn finish(mut self) {
        self.extend();
        self.send();
    }

    /// It ended when it was last extended.
    pub fn send(self) {
        if let Some(tracer) = TRACER.get()
            && tracer.queue.try_send(self).is_err()
        {
            tracer.dropped.increment(1);
        }
    }
}
