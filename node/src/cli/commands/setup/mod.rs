//! `carillon setup`, `carillon join` and `carillon join-token`: a cluster with TLS from one command per machine.
//!
//! - `first_node`, `join`, `tokens`: the commands.
//! - `addresses`, `layout`, `config_file`: where the node listens, where its files are, and what it is configured with.
//! - `domain`: the options for a public certificate.
//! - `take_over`: copies and names the settings of the other nodes.
//! - `installation`: makes the changes to a machine repeatable, and takes them back after a refusal.
//! - `pinned_client`: calls a cluster that is known only by a join token.
//! - `service`, `summary`: start the node, and say what to do next.

mod addresses;
mod config_file;
mod domain;
pub(super) mod first_node;
mod installation;
pub(super) mod join;
mod layout;
mod pinned_client;
mod service;
mod summary;
mod take_over;
pub(super) mod tokens;

use std::path::PathBuf;

use clap::Args;

use self::addresses::{Addresses, BASE_PORT_MAX, Host};

/// The options that `setup` and `join` share.
#[derive(Clone, Debug, Args)]
pub(super) struct MachineArgs {
    /// The name or IP address at which other nodes, back-ends and terminals reach this machine
    ///
    /// Repeat the option to add further names to the node's certificate, such as that of a load balancer. The node
    /// advertises the first.
    #[arg(long, value_name = "HOST", required = true)]
    host: Vec<Host>,
    /// Accept a host that is forwarded to this machine, although the machine cannot reach itself there
    #[arg(long)]
    behind_nat: bool,
    /// Keep all files in this directory, and need neither root nor systemd
    ///
    /// Afterwards, start the node with `carillon node --config DIR/carillon.toml`.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Listen on five consecutive ports: API, link (UDP), MQTT, WebSocket, metrics [default: 7400, 7401, 8883, 8084,
    /// 7480]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=BASE_PORT_MAX))]
    base_port: Option<u16>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

impl MachineArgs {
    /// Returns the host that the node advertises.
    fn host(&self) -> &Host {
        &self.host[0]
    }

    /// Returns the hosts for the node's certificate.
    fn hosts(&self) -> Vec<String> {
        self.host.iter().map(ToString::to_string).collect()
    }

    fn addresses(&self) -> anyhow::Result<Addresses> {
        Ok(Addresses { is_behind_nat: self.behind_nat, ..Addresses::new(self.host(), self.base_port)? })
    }

    /// Returns the options that must stay the same when an interrupted command is repeated.
    fn fixed_options(&self) -> String {
        let port = self.base_port.map(|port| format!(" --base-port {port}")).unwrap_or_default();
        format!("--host {}{port}", self.hosts().join(" --host "))
    }
}

/// Quotes a word of a printed command, if a shell would otherwise change it.
fn shell_word(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_words_survive_a_shell() {
        assert_eq!(shell_word("10.0.0.1:7400"), "10.0.0.1:7400");
        assert_eq!(shell_word("[::1]:7400"), "'[::1]:7400'");
        assert_eq!(shell_word("/ada's files"), r"'/ada'\''s files'");
    }
}
