//! Fuzz targets for the parsers of files, requests and responses.
//!
//! `examples/libfuzzer.rs` runs one target under libFuzzer, and `tests/mutated_seeds.rs` runs all of them briefly.
//! The seeds of a target are in `tests/fuzz/corpus/NAME`.
//!
//! `cli` and `shard` include private modules of `node` and `edge` from their sources, under the same module paths.
//!
//! The targets share one unoptimised program, which the gate does not build. None may panic, and each checks a property:
//!
//! - `mosquitto_db`, `acl_file`, `erlang_terms`, `emqx_json`: imported rules are valid and never allow `$SYS`; QoS and
//!   options are in range.
//! - `password_file`: every user has a unique name and a valid hash.
//! - `hook_response`: an error status lets nobody in; rules are bounded and never allow `$SYS`.
//! - `key_set`: no key verifies a made-up signature.
//! - `audience`: printing and parsing again gives the same audience.
//! - `bundle`: every message of a logged bundle can be read, and is the same as when it is decoded alone.
//! - `json_request`: a request is refused as the caller's mistake, or becomes a valid message.
//! - `websocket`, `proxy_header`, `client_hello`, `backup`: the result does not depend on how the input is split.

// The unit tests of the included sources belong to their own crates.
#![cfg(not(test))]

mod audience;
mod backup;
mod bundle;
mod cli;
mod client_hello;
mod imports;
mod json_request;
mod logins;
mod pieces;
mod shard;

/// Returns whether the parser accepted the input. Panics if a property does not hold.
pub type Target = fn(&[u8]) -> bool;

/// Every target, by name.
pub const TARGETS: [(&str, Target); 14] = [
    ("acl_file", imports::acl_file),
    ("audience", audience::check),
    ("backup", backup::check),
    ("bundle", bundle::check),
    ("client_hello", client_hello::check),
    ("emqx_json", imports::emqx_json),
    ("erlang_terms", imports::erlang_terms),
    ("hook_response", logins::hook_response),
    ("json_request", json_request::check),
    ("key_set", logins::key_set),
    ("mosquitto_db", imports::mosquitto_db),
    ("password_file", cli::login::password_file::check),
    ("proxy_header", shard::proxy_header::check),
    ("websocket", shard::websocket_stream::check),
];
