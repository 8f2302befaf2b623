//! Tests the MQTT state in the tables: exchanges, retained messages, wills and shared subscriptions.

mod exchanges;
mod retained;
mod shares;
mod wills;
