//! Reloads certificates on SIGHUP, after an automatic renewal and, with `tls.watch`, when their files change.

use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use net::{pem::CaSource, tls::Reload};
use tokio::{signal::unix::Signal, time::sleep};

use super::certificates;
use crate::config::Config;

const POLL_EVERY: Duration = Duration::from_secs(2);

/// Identifies a version of a file by inode and ctime: a mounted secret gets new files, but an editor may write in
/// place.
type Stamp = Option<(u64, i64, i64)>;

/// Reloads on every signal or change. If the new files are unusable, the current certificates stay in use. SIGHUP is
/// handled even without certificates, so that it never ends the node.
pub(super) async fn follow(
    config: Config,
    slots: Vec<Arc<dyn Reload>>,
    mut hangup: Signal,
    mut files: Files,
) {
    let check = |slot: &Arc<dyn Reload>| health::Check::new(health::Kind::CertificateReload, slot.listener());
    let checks: Vec<_> = slots.iter().map(check).collect();
    loop {
        tokio::select! {
            Some(()) = hangup.recv() => {}
            () = files.changed() => {}
        }
        certificates::open_keys(&config).iter().for_each(|warning| tracing::warn!("{warning}"));
        for (slot, check) in slots.iter().zip(&checks) {
            let reloaded = reload(&config, slot.as_ref());
            check.record(&reloaded);
            match reloaded {
                Ok(()) => tracing::info!(listener = slot.listener(), "certificates read again"),
                Err(error) => {
                    tracing::error!(
                        listener = slot.listener(),
                        "cannot reload certificates, so the current ones stay in use: {error:#}"
                    );
                }
            }
        }
    }
}

/// Every listener that serves the node's certificate checks it as the links between nodes do.
fn reload(config: &Config, slot: &dyn Reload) -> anyhow::Result<()> {
    if slot.in_use().iter().any(|served| config.tls.cert.as_ref() == Some(&served.file)) {
        certificates::check_own(config)?;
    }
    slot.reload()
}

/// The files that are watched, each as it was last seen.
pub(super) struct Files(Vec<(PathBuf, Stamp)>);

impl Files {
    /// Records the state of the files. Call it before they are first read.
    pub(super) fn of(config: &Config) -> Self {
        let Config { tls, api, mqtt, http, .. } = config;
        let own = [
            &tls.ca,
            &tls.cert,
            &tls.key,
            &api.tls_cert,
            &api.tls_key,
            &http.tls_cert,
            &http.tls_key,
            &http.token_file,
            &config.egress.credentials_file,
        ];
        let client_ca = mqtt.tls_client_ca.as_ref().and_then(CaSource::file);
        let single = own.into_iter().chain([&mqtt.tls_cert, &mqtt.tls_key]).flatten().chain(client_ca);
        let by_name = mqtt.tls_certs_by_name.iter().flat_map(|pair| [&pair.cert, &pair.key]);
        let renewed = tls.cert.iter().filter(|_| tls.renew);
        let watched = single.chain(by_name).filter(|_| tls.watch).chain(renewed);
        Self(watched.map(|path| (path.clone(), stamp(path))).collect())
    }

    async fn changed(&mut self) {
        while !self.look() {
            sleep(POLL_EVERY).await;
        }
    }

    /// Returns whether any file has changed since the last call.
    fn look(&mut self) -> bool {
        let mut has_changed = false;
        for (path, seen) in &mut self.0 {
            has_changed |= std::mem::replace(seen, stamp(path)) != *seen;
        }
        has_changed
    }
}

fn stamp(path: &Path) -> Stamp {
    path.metadata().ok().map(|file| (file.ino(), file.ctime(), file.ctime_nsec()))
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn a_secret_whose_link_is_turned_is_seen_once_and_only_if_that_is_asked_for() {
        let dir = tempfile::tempdir().expect("directory");
        let mount = |version: &str| {
            fs::write(dir.path().join(version), "same").expect("write");
            symlink(version, dir.path().join("next")).expect("link");
            fs::rename(dir.path().join("next"), dir.path().join("tls.crt")).expect("rename");
        };
        mount("first");
        let mut config = Config::default();
        config.tls.cert = Some(dir.path().join("tls.crt"));
        let mut unwatched = Files::of(&config);
        config.tls.watch = true;
        let mut files = Files::of(&config);
        assert!(!files.look());
        mount("second");
        assert_eq!([files.look(), files.look(), unwatched.look()], [true, false, false]);
    }
}
