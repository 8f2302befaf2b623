//! Monitoring of a node: health checks and Prometheus metrics on their own port ([`http`]), and OpenTelemetry traces
//! ([`otlp`]).
//!
//! Events are counted where they happen, through the recorder that [`metrics`] installs. Values that describe the current
//! state of the process, the cluster and its apps bypass the recorder and are rendered afresh each time, so that a series
//! disappears together with its subject. [`catalog`] describes the metrics of both kinds.

mod access;
mod apps;
pub mod catalog;
mod cluster;
mod health;
pub mod history;
pub mod http;
pub mod metrics;
pub mod otlp;
mod page;
mod process;
mod recorder;
mod retired;
pub mod stages;

pub use self::{
    access::Access,
    cluster::watch_cluster,
    health::{Condition, Health},
    history::History,
    metrics::Metrics,
};
