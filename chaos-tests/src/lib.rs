//! Injects faults into a cluster of real `carillon` processes, and checks what every terminal received.
//!
//! - [`api`]: the gRPC client, which retries a call of unknown outcome with its idempotency key.
//! - [`terminal`]: MQTT clients that record everything they receive before they acknowledge it.
//! - [`evidence`]: what was acknowledged and observed, as plain data; [`world`]: collects it during a run.
//! - [`checks`]: pure functions from evidence to violations, one invariant per file.
//! - [`load`]: back-ends that keep pushing; [`run`]: a cluster under load, probed after each fault and checked at the
//!   end.
//! - [`faults`]: the seeded schedule; `disturb`: injects each fault; [`scenario`]: a run with faults.
//! - [`features`]: logins, ACL rules, a shared subscription, a bridge, events, webhooks and labels, all on in every run
//!   with faults.
//! - `operations`: operator procedures; [`evidence::Rollback`]: what restores and recoveries may lose.
//! - [`upgrade`]: a run that upgrades a cluster from an earlier release.
//! - [`soak`]: checks that nothing grows during a long run under load.
//! - [`slow_line`]: checks that a follower catches up over a slow link.
//! - [`mod@bench`]: benchmarks; [`phones`]: sets up the mock push services; [`program`]: signals and directories.
//!
//! Like a user, this crate uses only the product's network protocols and its command line.

pub mod api;
pub mod bench;
pub mod checks;
mod disturb;
pub mod evidence;
pub mod faults;
pub mod features;
mod health;
pub mod load;
mod long_log;
mod operations;
pub mod phones;
pub mod program;
pub mod run;
pub mod scenario;
pub mod slow_line;
pub mod soak;
pub mod terminal;
pub mod upgrade;
pub mod world;
