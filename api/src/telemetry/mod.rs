//! What probes and scrapers look at, on a port of its own: health and metrics.

mod health;
pub mod http;
pub mod metrics;

pub use self::health::{Condition, Health};
