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
//! - [`failover`]: measures how long pushes wait after the leader is killed.
//! - [`wake_rate`]: measures how fast wakes are sent to the mock services, which [`phones`] sets up.
//! - [`campaign_latency`]: measures a push with texts and a local time to millions of terminals.
//! - [`distance`]: measures latency when nodes are far apart; [`slow_line`]: a follower catches up over a slow link.
//!
//! Like a user, this crate uses only the product's network protocols and its command line.

pub mod api;
pub mod campaign_latency;
pub mod checks;
pub mod distance;
mod disturb;
pub mod evidence;
pub mod failover;
pub mod faults;
pub mod features;
pub mod growth;
mod health;
pub mod load;
mod long_log;
mod operations;
pub mod phones;
pub mod run;
pub mod scenario;
pub mod slow_line;
pub mod soak;
pub mod terminal;
pub mod upgrade;
pub mod wake_rate;
pub mod world;
