//! The faults of a file, each with its line, its key and a remedy.

use std::collections::HashMap;

use cluster_grpc::admin;
use serde_json::{Value, json};

use super::path::KeyPath;

/// How the server's messages name options, and how the file does.
const REMEDIES: [(&str, &str); 8] = [
    ("(--allow-http)", "with allow_http = true"),
    ("(--allow-short-secret)", "with allow_short_secret = true"),
    ("allow_clear (--allow-clear)", "allow_clear = true"),
    ("(--audience)", "in audiences"),
    ("login.app_claim or login.app", "app_claim or app"),
    ("ask the cluster's operator to set webhook.allow_http", "set webhook.allow_http = true in [settings]"),
    ("ask the cluster's operator to add it", "add it there"),
    ("is stored for this server: give the value", "is stored for this server: provide the value"),
];

#[derive(Debug)]
pub(super) struct Fault {
    pub line: usize,
    pub key: KeyPath,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Fault {
    pub(super) fn key_text(&self) -> String {
        let names = self.key.0.iter().map(|name| {
            let (name, index) = name.split_at(name.rfind('[').filter(|at| *at > 0).unwrap_or(name.len()));
            format!("{}{index}", KeyPath::of(&[name]))
        });
        names.collect::<Vec<_>>().join(".")
    }

    pub(super) fn json(&self) -> Value {
        json!({ "line": self.line, "key": self.key_text(), "message": self.message })
    }
}

/// The line of every table, key and list item of a file.
#[derive(Default)]
pub(super) struct Lines(pub HashMap<KeyPath, usize>);

impl Lines {
    pub(super) fn has(&self, key: &KeyPath) -> bool {
        self.0.contains_key(key)
    }

    /// Places a fault at its key or, if the file lacks that key, at the nearest table around it.
    pub(super) fn fault(&self, key: KeyPath, message: impl Into<String>) -> Fault {
        let mut around = (1..=key.0.len()).rev().map(|len| KeyPath(key.0[..len].to_vec()));
        let line = around.find_map(|path| self.0.get(&path).copied()).unwrap_or(1);
        Fault { line, key, message: message.into() }
    }

    /// Translates a fault that the server has found.
    pub(super) fn of_server(&self, fault: admin::ConfigurationFault) -> Fault {
        let admin::ConfigurationFault { table, field, mut message } = fault;
        for (theirs, ours) in REMEDIES {
            message = message.replace(theirs, ours);
        }
        let mut key = KeyPath(table);
        let is_login = key.0.first().is_some_and(|kind| kind == "logins");
        let is_implied =
            |name: &&str| name.is_empty() || (is_login && ["login", "jwt", "hook"].contains(name));
        for name in field.split('.').skip_while(is_implied) {
            key = key.child(name.strip_suffix("_ms").unwrap_or(name));
        }
        if field.ends_with("_ms") && !["second", "minute"].iter().any(|unit| message.contains(unit)) {
            message += "; these numbers are milliseconds";
        }
        // The name of an app or bridge is that of its table.
        if field == "name" {
            key.0.pop();
        }
        self.fault(key, message)
    }
}
