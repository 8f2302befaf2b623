//! Deterministic simulation of the push path: `docs/internals/simulation.md`.
//!
//! ```text
//!  terminal ══ sockets ══ edges ══ links ══ control ── back_end
//!  (simulated)          (product)          (product, over a scripted log)
//!
//!  phone ◄── service ◄── control ◄── phone
//!       (wakes)                 (inbox)
//! ```
//!
//! A seed draws a [`Plan`]: a profile, and a list of timed operations. [`run`] executes it in one thread. The parts of
//! the world affect each other only through the events of one scheduler, and report what they see to the oracle, which
//! checks the invariants.

mod back_end;
mod context;
mod control;
mod coverage;
mod edges;
mod event;
mod imports;
mod joins;
mod links;
mod message;
mod oracle;
mod people;
mod phone;
mod plan;
mod scheduler;
mod scratch;
mod search;
mod service;
mod settings;
mod shrink;
mod sockets;
mod terminal;
mod trace;
mod variants;
mod world;

pub use self::{
    coverage::{Branch, Coverage},
    oracle::Violation,
    plan::Plan,
    scratch::remove_leftovers,
    search::{Summary, search},
    shrink::shrink,
    world::{Report, run},
};
