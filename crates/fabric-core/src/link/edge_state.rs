//! Defines the states of the edge's side of the link.

/// The state of an edge's link to the leader.
///
/// ```text
///               delay over          connected           Welcome            Resumed
///   Searching ─────────────► Dialing ─────────► Greeting ───────► Resuming ───────► Live ──► Draining
///       ▲                       │                  │                 │                │         │
///       └───────────────────────┴──────────────────┴─────────────────┴────────────────┴─────────┘
///            link lost, timeout, lease expired, Redirect; Refused: with a longer delay
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EdgeState {
    /// The edge has no link and waits for its next attempt.
    Searching,
    /// The driver is connecting to a control node.
    Dialing,
    /// The edge has sent `Hello` and waits for the response.
    Greeting,
    /// The edge has received `Welcome` and reports its bindings, filters and pushes in flight.
    Resuming,
    /// The link carries requests, commands and deliveries.
    Live,
    /// Like `Live`, and the edge has announced that it is about to exit.
    Draining,
}
