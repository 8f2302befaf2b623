//! How a node is watched: health and metrics on a port of their own ([`http`]), and traces ([`otlp`]).
//!
//! What happens is counted where it happens, in the recorder of [`metrics`]. What is so now, of the process, the cluster and
//! its apps, is written anew each time.

mod access;
mod apps;
mod cluster;
mod health;
pub(crate) mod history;
pub mod http;
pub mod metrics;
pub mod otlp;
mod page;
mod process;
mod recorder;
pub(crate) mod stages;

pub use self::{
    access::Access,
    cluster::watch_cluster,
    health::{Condition, Health},
    history::History,
    metrics::Metrics,
};
