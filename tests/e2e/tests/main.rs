//! End-to-end tests against real processes, one module per feature.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test fails by panicking and prints its seed")]

mod api_tokens;
mod app_receipts;
mod apps;
mod audiences;
mod backup;
mod compatibility;
mod config_file;
mod control_settings;
mod diagnosis;
mod drain;
mod error_reasons;
mod fleet;
mod full_backlogs;
mod http_json;
mod monitoring;
mod people;
mod proxies;
mod push_options;
mod push_search;
mod push_status;
mod push_stream;
mod receipts;
mod receiver;
mod released;
mod scheduling;
mod setup;
mod staged_release;
mod user_input;
mod wakes;
mod worst_requests;
