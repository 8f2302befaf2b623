//! `carillon certs`: creates the CA of a cluster, and the certificates of nodes and operators. It needs no running
//! cluster.

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::Subcommand;
use cluster_proto::NodeId;
use net::{
    Identity, Roles,
    certs::{self, AUTHORITY_FILE, AUTHORITY_KEY_FILE, CertsError},
    pki::{Issuer, Request},
};
use serde_json::json;

use crate::cli::{Failure, input::files, output::Out};

#[derive(Debug, Subcommand)]
pub(super) enum CertsCommand {
    /// Create the CA of a cluster: ca.pem and ca.key. Do not copy ca.key to the nodes
    #[command(visible_alias = "ca")]
    Authority {
        /// Let the CA sign issuers, so that it can replace the root of a cluster that `carillon setup` created
        #[arg(long)]
        issuers: bool,
        /// The directory to write the files to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Create the certificate of one node: node.pem and node.key
    ///
    /// The certificate always names carillon, localhost and the loopback addresses.
    Node {
        /// The directory that holds ca.pem and ca.key
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// The id of the node
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// The roles that the node may have: control, edge or control,edge
        #[arg(long, value_name = "ROLES", default_value = "control,edge")]
        roles: Roles,
        /// A host name or IP address at which terminals and clients reach the node; may be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// The directory to write the files to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Create one certificate that any number of edges can share: node.pem and node.key
    ///
    /// Each edge derives a ten-digit id from its advertised link address. The certificate allows no other id or role.
    Edges {
        /// The directory that holds ca.pem and ca.key
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// A host name or IP address at which terminals and clients reach the edges; may be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// The directory to write the files to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Create a client certificate for an operator: operator.pem and operator.key
    Operator {
        /// The directory that holds ca.pem and ca.key
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// The directory to write the files to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Sign a control node's issuer with the root CA that `carillon setup` created: issuer.pem
    ///
    /// Copy the result next to the node's issuer.csr, readable by the node. No restart is needed.
    Issuer {
        /// The directory that holds ca.pem and ca.key
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// The file issuer.csr from the directory of the node's certificate
        #[arg(long, value_name = "FILE")]
        request: PathBuf,
        /// The directory to write the file to
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

pub(super) fn run(command: CertsCommand, out: &mut Out) -> Result<(), Failure> {
    match command {
        CertsCommand::Authority { issuers, out: dir } => {
            make_dir(&dir)?;
            let cert = dir.join(AUTHORITY_FILE);
            match issuers {
                true if cert.exists() => return Err(CertsError::AuthorityExists(cert).into()),
                true => net::pki::write_root(&dir)?,
                false => certs::write_authority(&dir)?,
            }
            let key = dir.join(AUTHORITY_KEY_FILE);
            print_paths(out, "the CA", &cert, &key)
        }
        CertsCommand::Node { authority, id, roles, hosts, out: dir } => {
            let holder = Identity { node: NodeId(id), roles };
            node(out, &format!("the certificate of node {id}"), holder, &hosts, &authority, &dir)
        }
        CertsCommand::Edges { authority, hosts, out: dir } => {
            node(out, "the certificate of the edges", Identity::EDGES, &hosts, &authority, &dir)
        }
        CertsCommand::Operator { authority, out: dir } => {
            needs_authority(&authority)?;
            make_dir(&dir)?;
            let made = certs::write_operator(&authority)?;
            place(out, "the operator's certificate", (&made.cert, &made.key), &authority, &dir, "operator")
        }
        CertsCommand::Issuer { authority, request, out: dir } => issuer(out, &authority, &request, &dir),
    }
}

fn issuer(out: &mut Out, authority: &Path, request: &Path, dir: &Path) -> Result<(), Failure> {
    let request = Request::parse(&net::pem::text(request)?)
        .map_err(|error| Failure::Refused(format!("{}: {error}", request.display())))?;
    let chain = Issuer::root(authority)?.sign_issuer(&request)?.ok_or_else(|| {
        Failure::Refused(format!(
            "the CA in {} cannot sign issuers: use one from `carillon setup` or `carillon certs authority --issuers`",
            authority.display()
        ))
    })?;
    make_dir(dir)?;
    let cert = dir.join("issuer.pem");
    certs::write_public(&cert, &chain)?;
    out.result(&json!({ "cert": cert }), || format!("wrote the issuer's certificate to {}", cert.display()))
}

fn node(
    out: &mut Out,
    what: &str,
    holder: Identity,
    hosts: &[String],
    authority: &Path,
    dir: &Path,
) -> Result<(), Failure> {
    needs_authority(authority)?;
    make_dir(dir)?;
    let made = certs::write_node(authority, holder.node, holder.roles, hosts)?;
    place(out, what, (&made.cert, &made.key), authority, dir, "node")
}

/// Moves a new certificate and its key from the CA's directory to `dir`, and copies `ca.pem` there.
fn place(
    out: &mut Out,
    what: &str,
    made: (&Path, &Path),
    authority: &Path,
    dir: &Path,
    name: &str,
) -> Result<(), Failure> {
    let cert = dir.join(format!("{name}.pem"));
    let key = dir.join(format!("{name}.key"));
    move_file(made.0, &cert)?;
    move_file(made.1, &key)?;
    let from = authority.join(AUTHORITY_FILE);
    let to = dir.join(AUTHORITY_FILE);
    if fs::canonicalize(&from).ok() != fs::canonicalize(&to).ok() {
        fs::copy(&from, &to).map_err(|error| files::named(&to, &error))?;
    }
    print_paths(out, what, &cert, &key)
}

/// Renames a file, or copies it if the target is on another file system. Both keep its permissions.
fn move_file(from: &Path, to: &Path) -> Result<(), Failure> {
    if from == to || fs::rename(from, to).is_ok() {
        return Ok(());
    }
    fs::copy(from, to).map_err(|error| files::named(to, &error))?;
    fs::remove_file(from).map_err(|error| files::named(from, &error))?;
    Ok(())
}

fn make_dir(dir: &Path) -> Result<(), Failure> {
    fs::create_dir_all(dir).map_err(|error| files::named(dir, &error).into())
}

fn needs_authority(dir: &Path) -> Result<(), Failure> {
    let key: PathBuf = dir.join(AUTHORITY_KEY_FILE);
    if key.exists() {
        return Ok(());
    }
    if dir.join(AUTHORITY_FILE).exists() {
        return Err(Failure::Refused(format!(
            "there is no CA key in {}: run this command where {AUTHORITY_KEY_FILE} is kept",
            dir.display()
        )));
    }
    Err(Failure::Refused(format!(
        "there is no CA in {}: create one with `carillon certs authority --out {}`",
        dir.display(),
        dir.display()
    )))
}

fn print_paths(out: &mut Out, what: &str, cert: &Path, key: &Path) -> Result<(), Failure> {
    out.result(&json!({ "cert": cert, "key": key }), || {
        format!("wrote {what} to {}, and its private key to {}", cert.display(), key.display())
    })
}

impl From<CertsError> for Failure {
    fn from(error: CertsError) -> Self {
        Self::Refused(error.to_string())
    }
}
