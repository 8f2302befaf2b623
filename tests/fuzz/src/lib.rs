//! Fuzz targets for the MQTT session, and for the parsers of packets, files, requests and responses.
//!
//! `examples/libfuzzer.rs` runs one target under libFuzzer, and `tests/mutated_seeds.rs` runs all of them briefly.
//! The seeds of a target are in `tests/fuzz/corpus/NAME`.
//!
//! No target may panic, and each checks a property:
//!
//! - `mosquitto_db`, `acl_file`, `erlang_terms`, `emqx_json`: imported rules are valid and never allow `$SYS`; QoS and
//!   options are in range.
//! - `password_file`: every user has a unique name and a valid hash.
//! - `config_file`: exporting and reading again gives the same configuration.
//! - `hook_response`: an error status lets nobody in; rules are bounded and never allow `$SYS`.
//! - `key_set`: no key verifies a made-up signature.
//! - `audience`: printing and parsing again gives the same audience.
//! - `bundle`: every message of a logged bundle can be read, and is the same as when it is decoded alone.
//! - `json_request`: a request is refused as the caller's mistake, or becomes a valid message, which is the
//!   same whether it is read directly or by reflection.
//! - `session`: the session agrees with its model.
//! - `decode_v3`, `decode_v5`, `websocket`, `proxy_header`, `client_hello`, `backup`: the result does not depend on
//!   how the input is split.

mod audience;
mod backup;
mod bundle;
mod client_hello;
mod config_file;
mod decode;
mod imports;
mod json_request;
mod logins;
mod password_file;
mod pieces;
mod proxy_header;
mod session;
mod websocket_stream;

/// Returns whether the parser accepted the input. Panics if a property does not hold.
pub type Target = fn(&[u8]) -> bool;

/// Every target, by name.
pub const TARGETS: [(&str, Target); 18] = [
    ("acl_file", imports::acl_file),
    ("audience", audience::check),
    ("backup", backup::check),
    ("bundle", bundle::check),
    ("client_hello", client_hello::check),
    ("config_file", config_file::check),
    ("decode_v3", decode::v3),
    ("decode_v5", decode::v5),
    ("emqx_json", imports::emqx_json),
    ("erlang_terms", imports::erlang_terms),
    ("hook_response", logins::hook_response),
    ("json_request", json_request::check),
    ("key_set", logins::key_set),
    ("mosquitto_db", imports::mosquitto_db),
    ("password_file", password_file::check),
    ("proxy_header", proxy_header::check),
    ("session", session::check),
    ("websocket", websocket_stream::check),
];
