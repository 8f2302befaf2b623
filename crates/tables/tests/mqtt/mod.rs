//! Tests the MQTT state in the tables: exchanges, retained messages, sessions, wills and shared subscriptions.

mod exchanges;
mod retained;
mod sessions;
mod shares;
mod wills;
