//! Fuzz targets for what an edge reads before MQTT: PROXY headers and WebSocket frames.

#![allow(dead_code, reason = "the targets use a part of these modules")]

#[path = "../../../../../crates/edge/src/shard/proxy.rs"]
mod proxy;
pub(crate) mod proxy_header;
#[path = "../../../../../crates/edge/src/shard/websocket/mod.rs"]
mod websocket;
pub(crate) mod websocket_stream;
