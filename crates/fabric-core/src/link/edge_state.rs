//! Defines the states of the edge's side of the link.

/// Where the link stands.
///
/// ```text
///               delay over          connected           Welcome            Resumed
///   Searching ─────────────► Dialing ─────────► Greeting ───────► Resuming ───────► Live ──► Draining
///       ▲                       │                  │ Redirect        │                │ (Draining sent)
///       └───────────────────────┴──────────────────┴─────────────────┴────────────────┘
///            link lost, no answer in time, lease over; Refused: with a longer delay
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EdgeState {
    /// No link; waits for the next attempt.
    Searching,
    /// The shell is connecting.
    Dialing,
    /// Hello is sent.
    Greeting,
    /// Welcome was received; bindings, filters and what is in flight are being told.
    Resuming,
    /// Requests, lanes and deliveries flow.
    Live,
    /// Live, and the leader knows that the edge is about to exit.
    Draining,
}
