//! The arguments of `carillon certs`.

use std::path::PathBuf;

use clap::Subcommand;
use net::Roles;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum CertsCommand {
    /// Makes the authority of a cluster: ca.pem and ca.key. Keep ca.key off the nodes
    Authority {
        /// Directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Makes a certificate for a node: node.pem and node.key
    Node {
        /// Directory of the authority
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// Node id
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// control, edge or control,edge
        #[arg(long, value_name = "ROLES", default_value = "control,edge")]
        roles: Roles,
        /// A name or address under which terminals and clients reach it; may be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// Directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Makes one certificate for any number of edges, which take their ids from their addresses: node.pem and node.key
    Edges {
        /// Directory of the authority
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// A name or address under which terminals and clients reach them; may be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// Directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Makes a client certificate for an operator: operator.pem and operator.key
    Operator {
        /// Directory of the authority
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// Directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}
