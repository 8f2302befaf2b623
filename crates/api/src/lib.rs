//! The API that back-ends and operators call: gRPC, and the same methods over HTTP/JSON. [`Server`] is the entry point.
//!
//! ```text
//!  caller ──► server ──► json ──► forward ──► services ──► the control group and its tables
//!                                    │                              │
//!                                    ▼                              ▼
//!                              the leader                          outbound ──► back-end
//! ```
//! - [`methods`] reads each method's policy from the proto file: which node serves it, and which rights it needs.
//! - `auth` authenticates callers and checks those rights. `origin` finds a call's address for the audit log,
//!   `token_usage` records when tokens were last used, and `account` names the app that a call is charged to.
//! - `revision` lets a change of settings depend on an earlier read.
//! - `intake` counts the items of requests before they are decoded, and bounds their memory.
//! - `json` names no method, because its routes and the OpenAPI document come from the proto file.
//! - [`console`] serves the files of the console, which calls the same HTTP/JSON API as any other client.
//! - Every error has a [`reason`]. Errors of the store become status codes only in [`status`].

mod account;
mod auth;
pub mod console;
mod expired_tokens;
mod forward;
mod guard;
mod intake;
mod json;
pub mod methods;
mod origin;
mod push_results;
pub mod reason;
mod revision;
mod server;
mod services;
pub mod status;
mod tls;
mod token_usage;

#[cfg(test)]
mod tests;

pub use self::{
    forward::{CONTROL_API, LOCAL_HEADER, answering::first_to_answer, target::ControlApis},
    guard::{read_batch, serve_json_batch},
    json::{from_json, fuzzing::translate_request},
    revision::{CONDITION_HEADER, HEADER as REVISION_HEADER},
    server::{Console, Options, Role, Server},
    services::{
        cluster::{
            founding::{found_alone, found_without_token},
            restored::restored_status,
            stored_backups::listed_backups,
        },
        configuration::bridges::needs_new_bridge,
        diagnosis,
        review::{HealthOptions, RELINK_EDGES},
        secret_marks::{NEW_SECRET, STORED_SECRET},
        setting_rules::{CheckedSettings, SettingRules},
    },
    tls::{CertificateFiles, NODE_NAME},
};
