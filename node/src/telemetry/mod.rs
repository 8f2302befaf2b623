//! The log of the process. Health and metrics are in [`api::telemetry`].

pub mod logging;
