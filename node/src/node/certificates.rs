//! Checks the node's certificates: that they match its id and roles, that their keys are private, and that other nodes
//! accept them.

use std::{
    collections::BTreeSet,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, bail};
use net::{
    Certificates, Endpoint, Identity, LinkTls,
    certs::CertificatePaths,
    pem::{Authorities, Pair},
    tls::Validity,
};
use telemetry::{Condition, Health};

use super::{edge_role, monitoring, roles};
use crate::config::Config;

/// Returns the paths of the node's CA, certificate and key.
pub(crate) fn paths(config: &Config) -> anyhow::Result<CertificatePaths> {
    Ok(CertificatePaths {
        ca: config.tls.ca.clone().context("tls.ca is not set")?,
        cert: config.tls.cert.clone().context("tls.cert is not set")?,
        key: config.tls.key.clone().context("tls.key is not set")?,
    })
}

/// Returns the reloadable TLS configuration of the links. `endpoint` was created with `certificates`.
pub(super) fn of_links(
    config: &Config,
    endpoint: &Endpoint,
    certificates: &Certificates,
) -> anyhow::Result<LinkTls> {
    let paths = paths(config)?;
    let config = config.clone();
    LinkTls::new(endpoint.clone(), paths, certificates, move |renewed| check_identity(&config, renewed))
}

/// Reads `tls.cert`, and checks that it is this node's, is valid now, and is signed by a CA in `tls.ca`.
pub(super) fn check_own(config: &Config) -> anyhow::Result<()> {
    let paths = paths(config)?;
    let certificates = Certificates::load(&paths)?;
    check_identity(config, &certificates)?;
    LinkTls::check(&paths, &certificates)
}

/// For `carillon config check`: reads every certificate and key as a start does. A certificate outside its validity is
/// an error here, whereas a start only warns, because the clock may be wrong. Returns a warning instead if the node
/// will renew that certificate.
pub fn check_certificates(config: &Config) -> anyhow::Result<Option<String>> {
    let renewed = awaiting_renewal(config)?;
    let check_now = |validity: &Validity| match Some(&validity.file) == renewed {
        true => Ok(()),
        false => validity.check_now(),
    };
    if renewed.is_none() {
        check_own(config)?;
    }
    for (cert, key) in
        [(&config.api.tls_cert, &config.api.tls_key), (&config.http.tls_cert, &config.http.tls_key)]
    {
        if let Some((cert, key)) = cert.as_ref().zip(key.as_ref()) {
            check_now(&Pair::read(cert, key)?.validity)?;
        }
    }
    monitoring::access(config)?;
    config.egress.credentials()?;
    if let Some(path) = &config.traces.ca {
        Authorities::read(path)?;
    }
    if let Some(tls) = edge_role::terminal_tls(config)?.filter(|_| config.node.roles.edge) {
        tls.load()?.certificates.iter().try_for_each(check_now)?;
    }
    if config.node.roles.control {
        wake::Client::new(config.wake.options()?)?;
    }
    if let Some(ca) = config.webhook.ca.as_ref().filter(|_| config.node.roles.control) {
        ca.read()?;
    }
    Ok(renewed.map(|file| {
        format!(
            "the certificate {} has expired: the node renews it when it starts, with its own issuer or at a running \
             control node",
            file.display()
        )
    }))
}

/// Returns `tls.cert` if it has expired, and the node can renew it.
fn awaiting_renewal(config: &Config) -> anyhow::Result<Option<&PathBuf>> {
    let Some(dir) = config.tls.identity_dir() else { return Ok(None) };
    if !dir.holder().is_ok_and(|holder| holder.until <= SystemTime::now()) {
        return Ok(None);
    }
    check_identity(config, &Certificates::load(&dir.node())?)?;
    dir.check_renewable()?;
    Ok(config.tls.cert.as_ref())
}

/// Returns a warning for each world-readable key. Access for a group may be intended, and is not reported.
pub fn open_keys(config: &Config) -> Vec<String> {
    readable_keys(config)
        .map(|key| format!("the key {} is readable by others: restrict it with `chmod 600`", key.display()))
        .collect()
}

pub(super) fn readable_keys(config: &Config) -> impl Iterator<Item = &PathBuf> {
    let by_name = config.mqtt.tls_certs_by_name.iter().map(|pair| &pair.key);
    let keys: BTreeSet<_> = [
        &config.tls.key,
        &config.api.tls_key,
        &config.mqtt.tls_key,
        &config.http.tls_key,
        &config.http.token_file,
        &config.wake.key_file,
        &config.egress.credentials_file,
    ]
    .into_iter()
    .flatten()
    .chain(by_name)
    .collect();
    keys.into_iter().filter(|key| key.metadata().is_ok_and(|found| found.permissions().mode() & 0o004 != 0))
}

/// Checks that the certificate allows the id and the roles in the configuration.
pub(super) fn check_identity(config: &Config, certificates: &Certificates) -> anyhow::Result<()> {
    let roles = roles(config);
    let identity = certificates.identity().context(
        "the certificate of tls.cert is not a node certificate; create one with `carillon certs node`",
    )?;
    match (identity, config.node.id) {
        _ if identity.may_be(config.node_id()) => {}
        (Identity::EDGES, _) => {
            bail!(
                "the certificate of tls.cert is for edges that derive their ids from their addresses: remove node.id"
            )
        }
        (Identity { node, .. }, 0) => {
            bail!("`node.id` is missing: the certificate of tls.cert belongs to node {node}")
        }
        (Identity { node, .. }, id) => {
            bail!("the certificate of tls.cert belongs to node {node}, but node.id is {id}")
        }
    }
    anyhow::ensure!(
        (identity.roles.control || !roles.control) && (identity.roles.edge || !roles.edge),
        "the certificate of tls.cert does not allow the roles of node.roles; make one with `carillon certs node`"
    );
    Ok(())
}

/// Reports refused certificates in `/readyz`, but only while the node reaches no leader. So an unrelated peer with a
/// bad certificate cannot make the node unready.
pub(super) async fn watch_refusals(endpoint: Endpoint, health: Health) {
    let unmet = health.watch();
    let mut tick = tokio::time::interval(Duration::from_secs(1));
    loop {
        tick.tick().await;
        let is_alone =
            [Condition::Leader, Condition::Link].iter().any(|way| unmet.borrow().contains_key(way));
        match endpoint.refusal().filter(|_| is_alone) {
            Some(why) => health.unmet(Condition::Certificate, why),
            None => health.met(Condition::Certificate),
        }
    }
}
