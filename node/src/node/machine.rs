//! Builds this node's report for `carillon doctor`: certificates, disk space, open files, and the settings that should
//! be equal on all nodes. Also applies `carillon log-level`.

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use api::diagnosis::Machine;
use cluster_grpc::admin;
use cluster_proto::NodeId;
use edge::EdgeHandle;
use net::{
    live_trace::LiveTraces,
    tls::{Reload, Validity},
};
use raft_store::ClusterSettings;
use rustix::process::{Resource, getrlimit};
use rustls::pki_types::CertificateDer;

use super::{certificates, cluster_settings, hosts, inbox_certificate, settings::Settings};
use crate::{
    config::{self, Config, Mqtt},
    telemetry::logging,
};

/// Gives the API's diagnosis methods access to this node's configuration and operating system.
pub(super) struct ThisMachine {
    config: Config,
    settings: Settings,
    live_traces: LiveTraces,
    /// Set once the edge runs, which is after the API starts.
    started: OnceLock<Started>,
}

struct Started {
    tls: Vec<Arc<dyn Reload>>,
    occupancy: Option<Box<dyn Fn() -> (usize, usize) + Send + Sync>>,
}

impl ThisMachine {
    pub(super) fn new(config: Config, settings: Settings, live_traces: LiveTraces) -> Arc<Self> {
        Arc::new(Self { config, settings, live_traces, started: OnceLock::new() })
    }

    /// Records that all components have started.
    pub(super) fn started(&self, tls: Vec<Arc<dyn Reload>>, edge: Option<&EdgeHandle>) {
        self.started
            .get_or_init(|| Started { tls, occupancy: edge.map(|edge| Box::new(edge.occupancy()) as _) });
    }

    fn certificates(&self) -> Vec<admin::CertificateInUse> {
        let mut all = Vec::new();
        for slot in self.started.get().iter().flat_map(|started| &started.tls) {
            let own = slot.in_use().into_iter().map(|one| (one, false));
            let authorities = slot.authorities().into_iter().map(|one| (one, true));
            for (Validity { file, from_s, until_s }, is_authority) in own.chain(authorities) {
                let one = admin::CertificateInUse {
                    file: file.display().to_string(),
                    is_authority,
                    from_s,
                    until_s,
                };
                if !all.contains(&one) {
                    all.push(one);
                }
            }
        }
        all
    }

    fn disk(&self) -> admin::Disk {
        let dir = &self.config.node.data_dir;
        let reserve_bytes = self.config.storage.disk_reserve.0;
        let disk = admin::Disk { dir: dir.display().to_string(), reserve_bytes, ..Default::default() };
        match rustix::fs::statvfs(dir) {
            Ok(stat) => admin::Disk {
                free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
                total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
                ..disk
            },
            Err(error) => admin::Disk { error: error.to_string(), ..disk },
        }
    }
}

impl Machine for ThisMachine {
    fn id(&self) -> NodeId {
        self.config.node_id()
    }

    fn setting_rules(&self) -> Option<&(dyn api::SettingRules + Sync)> {
        Some(&self.config)
    }

    fn check_certificate(&self, chain: &[CertificateDer<'_>]) -> admin::CheckCertificateResponse {
        let checked = self
            .started
            .get()
            .and_then(|started| started.tls.iter().find_map(|slot| slot.check_terminal(chain)));
        admin::CheckCertificateResponse {
            is_checked: checked.is_some(),
            refusal: checked.and_then(Result::err).map(|failure| failure.to_string()).unwrap_or_default(),
        }
    }

    fn live_traces(&self) -> &LiveTraces {
        &self.live_traces
    }

    fn report(&self, cluster: Option<ClusterSettings>) -> admin::NodeReport {
        let config = &self.config;
        let occupancy = self.started.get().and_then(|started| started.occupancy.as_ref()).map(|read| read());
        let (connections, connections_max) = occupancy.unwrap_or_default();
        let is_set = occupancy.is_some() && config.mqtt.connections_max != Mqtt::default().connections_max;
        let ignored = cluster.iter().flat_map(|cluster| cluster_settings::ignored(config, cluster));
        let (effective, shared) = (self.settings.effective(), self.settings.shared());
        let terminals =
            self.started.get().and_then(|started| started.tls.iter().find_map(|slot| slot.for_terminals()));
        admin::NodeReport {
            control: config.node.roles.control,
            edge: config.node.roles.edge,
            certificates: self.certificates(),
            disk: config.node.roles.control.then(|| self.disk()),
            files_open: files_open(),
            files_max: getrlimit(Resource::Nofile).current.unwrap_or(0),
            connections: connections as u64,
            connections_max: connections_max as u64,
            connections_wanted: if is_set { config.mqtt.connections_max as u64 } else { 0 },
            settings: effective.compared_values().map(|(key, value)| (key.to_owned(), value)).collect(),
            overriding: config.overriding(&shared.set).into_iter().map(str::to_owned).collect(),
            missing: config.missing(&shared.adopted).iter().map(ToString::to_string).collect(),
            changed_settings: config::changed_without_texts(&effective).collect(),
            inbox_certificate: self
                .started
                .get()
                .map(|started| inbox_certificate::kind(config, &started.tls).to_owned())
                .unwrap_or_default(),
            system: system(),
            advertised_api: config.advertised().api,
            ignored: ignored.map(|(key, _)| key.to_owned()).collect(),
            open_keys: certificates::readable_keys(config).map(|key| key.display().to_string()).collect(),
            ..hosts::report(config, terminals.as_deref())
        }
    }

    fn log(&self) -> admin::NodeLogLevel {
        let configured = self.config.log.level.0.clone();
        let (filter, left) = logging::changed().unwrap_or_else(|| (configured.clone(), Duration::ZERO));
        let left_ms = left.as_micros().div_ceil(1_000) as u64;
        admin::NodeLogLevel { node: self.id().0, filter, configured, left_ms, error: String::new() }
    }

    fn check_log(&self, filter: &str) -> Result<(), String> {
        logging::check(filter)
    }

    fn change_log(&self, change: Option<(&str, Duration)>) -> Result<(), String> {
        logging::change(change)
    }
}

impl fmt::Debug for ThisMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ThisMachine").field("id", &self.id()).finish_non_exhaustive()
    }
}

fn system() -> String {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let cpus =
        std::thread::available_parallelism().map_or_else(|_| "?".to_owned(), |count| count.to_string());
    format!("{} {} {}, {cpus} CPUs", std::env::consts::OS, release.trim(), std::env::consts::ARCH)
}

/// Returns the number of open files, or 0 if it is unknown. Since Linux 6.2 it is the size of the directory, which
/// avoids counting a million entries.
fn files_open() -> u64 {
    const OPEN: &str = "/proc/self/fd";
    let told = std::fs::metadata(OPEN).ok().map(|dir| dir.len()).filter(|len| *len > 0);
    told.unwrap_or_else(|| std::fs::read_dir(OPEN).map_or(0, |all| all.count() as u64))
}
