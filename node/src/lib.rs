//! What the `carillon` binary is made of: its command line, its config, and the node that is put together from the crates
//! `edge`, `control` and `api`.

pub mod cli;
pub mod config;
pub mod node;
mod private_file;
pub mod telemetry;
