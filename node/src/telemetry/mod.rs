//! The logging of the process. Health checks and metrics are in [`telemetry`].

pub mod logging;
