//! What `setup` and `join` print about the new node, and the context that they save for the command line.

use std::path::PathBuf;

use serde::Serialize;

use super::{addresses::Addresses, layout::Layout, service};
use crate::cli::{
    contexts::{self, Context, Contexts, Placement},
    output::note,
};

/// The part of the result that both commands have.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    node: u64,
    api: String,
    mqtt: String,
    websocket: String,
    http: String,
    config: PathBuf,
    ca: PathBuf,
    metrics_token_file: PathBuf,
    /// The name of the saved context.
    context: Option<String>,
    /// Whether commands use that context without naming it.
    context_is_current: bool,
    /// Absent if the node is running.
    pub start_command: Option<String>,
}

impl Summary {
    pub(super) fn new(node: u64, context: Option<String>, addresses: &Addresses, layout: &Layout) -> Self {
        Self {
            node,
            api: addresses.advertised(addresses.api),
            mqtt: addresses.advertised(addresses.mqtt),
            websocket: addresses.advertised(addresses.websocket),
            http: addresses.advertised(addresses.http),
            config: layout.config(),
            ca: layout.public_ca(),
            metrics_token_file: layout.metrics_token(),
            context_is_current: context.is_some() && Contexts::load().is_ok_and(|all| all.current == context),
            context,
            start_command: (!service::is_managed(layout)).then(|| service::start_command(layout)),
        }
    }

    /// Returns the node's addresses and files, one per line.
    pub(super) fn details(&self) -> String {
        let mut rows = vec![
            ("API and console", format!("https://{}", self.api)),
            ("MQTT", format!("mqtts://{} and wss://{}/mqtt", self.mqtt, self.websocket)),
            (
                "metrics",
                format!("https://{}/metrics (token in {})", self.http, self.metrics_token_file.display()),
            ),
            ("CA for clients", self.ca.display().to_string()),
            ("configuration", self.config.display().to_string()),
        ];
        rows.extend(self.context.clone().map(|name| match self.context_is_current {
            true => ("current context", name),
            false => {
                ("context", format!("{name}, which is not the current one: give commands --context {name}"))
            }
        }));
        rows.iter().map(|(name, value)| format!("  {name:17}{value}\n")).collect()
    }

    /// Returns the option with which a command reaches this node's cluster, after a space, if it needs one.
    pub(super) fn context_option(&self) -> String {
        let other = self.context.as_ref().filter(|_| !self.context_is_current);
        other.map(|name| format!(" --context {name}")).unwrap_or_default()
    }

    /// Returns a paragraph that says how to start the node, or nothing if it is running.
    pub(super) fn start_advice(&self) -> String {
        self.start_command
            .as_ref()
            .map(|command| format!("Start the node:\n\n  {command}\n\n"))
            .unwrap_or_default()
    }
}

/// Returns a context with this machine's operator certificate. An edge has none.
pub(super) fn operator_context(api: Vec<String>, layout: &Layout) -> Option<Context> {
    let operator = layout.identity().operator();
    operator.cert.exists().then(|| Context {
        api,
        ca: Some(operator.ca),
        cert: Some(operator.cert),
        key: Some(operator.key),
        ..Context::default()
    })
}

/// Saves a context and returns its name. The node works without one, so a failure is only a warning.
pub(super) fn remember(context: Context, placement: Placement) -> Option<String> {
    contexts::remember("carillon", context, placement)
        .inspect_err(|failure| note(&format!("warning: no context was saved: {failure}")))
        .ok()
}
