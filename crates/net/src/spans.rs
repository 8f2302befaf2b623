//! Creates trace spans and queues them for the exporter.
//!
//! No span is created until [`switch_on`] is called. Creating a span never waits: if the queue is full, the span is
//! dropped.

use std::{sync::OnceLock, time::SystemTime};

use cluster_proto::trace::TraceContext;
use tokio::sync::mpsc;

/// Counts spans by outcome. Label: `outcome` (`sent`, `queue-full`, `failed`).
pub const SPANS_TOTAL: &str = "carillon_trace_spans_total";
/// The capacity of the queue to the exporter.
const QUEUE_LEN_MAX: usize = 8_192;

static TRACER: OnceLock<Tracer> = OnceLock::new();

struct Tracer {
    sample: f64,
    queue: mpsc::Sender<Span>,
    dropped: metrics::Counter,
}

/// Enables spans, and returns the exporter's queue, or `None` if spans are already enabled. `sample` is the fraction of
/// operations without a trace context that start a new trace.
pub fn switch_on(sample: f64) -> Option<mpsc::Receiver<Span>> {
    let (queue, ended) = mpsc::channel(QUEUE_LEN_MAX);
    let dropped = metrics::counter!(SPANS_TOTAL, "outcome" => "queue-full");
    TRACER.set(Tracer { sample, queue, dropped }).ok().map(|()| ended)
}

/// Returns whether spans are enabled.
#[inline]
pub fn are_on() -> bool {
    TRACER.get().is_some()
}

/// A timed operation within a trace.
#[derive(Debug)]
pub struct Span {
    /// The name of the operation.
    pub name: &'static str,
    /// Whether the span serves an inbound call.
    pub is_call: bool,
    /// The span's own context, which is the parent of its children.
    pub context: TraceContext,
    /// The id of the parent span, or `None` for a root span.
    pub parent: Option<u64>,
    /// The start time, by this machine's clock.
    pub start: SystemTime,
    /// The end time, by this machine's clock.
    pub end: SystemTime,
    /// The attributes, as names and values.
    pub attributes: Vec<(&'static str, Value)>,
    /// The error message, if the operation failed.
    pub error: Option<String>,
}

/// The value of an attribute.
#[derive(Debug, PartialEq, Eq)]
pub enum Value {
    /// A count or an id.
    Number(u64),
    /// A name.
    Text(String),
    /// A boolean.
    Flag(bool),
}

impl Span {
    /// Starts a new trace, if sampling selects it.
    pub fn root(name: &'static str) -> Option<Self> {
        let is_picked = TRACER.get()?.sample > rand::random();
        is_picked.then(|| Self::new(name, rand::random::<u128>().max(1), None))
    }

    /// Starts a child span, if the parent's trace is sampled and spans are enabled.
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

    /// Adds a numeric attribute.
    #[must_use]
    pub fn with(mut self, name: &'static str, number: u64) -> Self {
        self.attributes.push((name, Value::Number(number)));
        self
    }

    /// Moves the span's end to the current time.
    pub fn extend(&mut self) {
        self.end = SystemTime::now().max(self.start);
    }

    /// Ends the span now, and queues it for the exporter.
    pub fn finish(mut self) {
        self.extend();
        self.send();
    }

    /// Queues the span for the exporter, without changing its end time.
    pub fn send(self) {
        if let Some(tracer) = TRACER.get()
            && tracer.queue.try_send(self).is_err()
        {
            tracer.dropped.increment(1);
        }
    }
}
