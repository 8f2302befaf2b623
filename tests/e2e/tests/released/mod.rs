//! Tests the released interfaces that need running processes: the command line's JSON output, HTTP/JSON and metrics. The
//! recorded files are in `node/tests/released/`, where the other interfaces are compared.

mod held_level;
mod json;
mod members;
mod metrics;
mod told;
