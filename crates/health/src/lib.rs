//! The health of every background activity and outbound connection of this process.
//!
//! An activity holds a [`Check`] of one [`Kind`] and records its outcomes there. A task that must keep running is wrapped
//! in [`task`]. `carillon doctor`, the console and the metric `carillon_health` all show [`readings`].
//!
//! Nothing decides by what is recorded here, and this crate starts no task and does no I/O.

mod catalog;
mod check;
mod reading;
mod task;
#[cfg(test)]
mod tests;

pub use self::{
    catalog::Kind,
    check::{Check, Checks, Step, readings},
    reading::{Reading, Severity},
    task::{stopping, task},
};
