//! Sets up a run: which clients take part, and where they connect.

use std::{
    collections::BTreeMap,
    env,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result};

use super::{
    Run, credentials::Credentials, meter::Meter, progress::Watch, shares, site::Site, workers::Workers,
};
use crate::{
    args::{Carrier, Common, LoadArgs},
    clock::now_ns,
    outcome::Outcome,
    push_api::Api,
    step::{Assignment, Group, Target, Tls, Transport, Version},
};

/// The clients and message streams of a scenario.
#[derive(Debug)]
pub(crate) struct Plan {
    /// The name of the subcommand.
    pub(crate) scenario: &'static str,
    /// The whole groups, before they are divided among the workers.
    pub(crate) groups: Vec<Group>,
    /// The number of message streams.
    pub(crate) streams: u32,
    /// The reason why all clients must share one process, if they must.
    pub(crate) one_process_because: Option<&'static str>,
    /// The scenario's own conditions, as names and values for the result.
    pub(crate) conditions: Vec<(String, String)>,
}

/// Returns a short name that differs between runs, for topics and client ids.
pub(crate) fn tag() -> String {
    format!("{:08x}", now_ns() as u32)
}

impl Run {
    pub(crate) async fn start(common: &Common, plan: Plan) -> Result<Self> {
        Self::start_in_apps(common, plan, &[String::new()]).await
    }

    /// Like [`Self::start`], with clients that are spread over these apps. The empty name is the default app.
    pub(crate) async fn start_in_apps(common: &Common, mut plan: Plan, apps: &[String]) -> Result<Self> {
        let site = Site::find(common)?;
        anyhow::ensure!(
            apps.len() == 1 || (site.api.is_some() && common.broker.credentials.is_none()),
            "--apps issues its own credentials: give --cluster or --api, and leave out --credentials"
        );
        let clients = number(&mut plan.groups);
        let workers = shares::processes(clients, common.load.processes, plan.one_process_because)?;
        let api = match &site.api {
            Some(access) => Some(Api::connect(access).await?),
            None => None,
        };
        let credentials = match (&common.broker.credentials, &api) {
            (Some(path), _) => Some(Credentials::given(path, clients)?),
            (None, Some(api)) => Some(Credentials::issue(api, clients, apps).await?),
            (None, None) => None,
        };
        let target = target(common, &site, credentials.as_ref())?;
        let assignments: Vec<_> = (0..workers as usize)
            .map(|worker| assignment(&common.load, &plan, &target, worker, workers))
            .collect();
        let workers = Workers::start(&assignments).await?;
        let mut meter = Meter::new(&site.pids, workers.pids(), is_local(&site.addresses))?;
        let watch = Watch::new(meter.server());
        let outcome = Outcome {
            scenario: plan.scenario.to_owned(),
            broker: site.name,
            command: command_line(env::args()),
            began_at_s: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs()),
            conditions: conditions(common, plan.conditions),
            figures: Vec::new(),
            latencies: BTreeMap::new(),
            seconds: Vec::new(),
            processes: Vec::new(),
            warnings: Vec::new(),
        };
        let groups = plan.groups;
        let nodes = site.nodes;
        let load = common.load.clone();
        Ok(Self {
            workers,
            groups,
            load,
            meter,
            watch,
            api,
            credentials,
            nodes,
            pushed: Default::default(),
            outcome,
        })
    }
}

/// Assigns each group its own range of credentials, and returns the total number of clients.
fn number(groups: &mut [Group]) -> u32 {
    let mut clients = 0;
    for group in groups {
        group.first_credential = clients;
        clients += group.numbers.len() as u32;
    }
    clients
}

fn target(common: &Common, site: &Site, credentials: Option<&Credentials>) -> Result<Target> {
    let tls = || {
        let ca = site
            .ca
            .clone()
            .context("MQTT over TLS needs --ca, with the CA that signed the broker's certificate");
        Ok::<_, anyhow::Error>(Tls { ca: ca?, name: common.broker.tls_name.clone() })
    };
    let transport = match common.broker.transport {
        Carrier::Tcp => Transport::Tcp,
        Carrier::Tls => Transport::Tls(tls()?),
        Carrier::Ws => Transport::WebSocket,
        Carrier::Wss => Transport::WebSocketTls(tls()?),
    };
    Ok(Target {
        addresses: site.addresses.clone(),
        transport,
        version: common.broker.mqtt,
        keep_alive_s: common.load.keep_alive,
        source: None,
        credentials: credentials.map(|credentials| credentials.path().to_owned()),
    })
}

fn assignment(load: &LoadArgs, plan: &Plan, target: &Target, worker: usize, workers: u32) -> Assignment {
    // Each worker gets its own source address, because one address has too few ports for several workers.
    let source = is_local(&target.addresses).then(|| IpAddr::V4(Ipv4Addr::new(127, 1, worker as u8 + 1, 1)));
    Assignment {
        target: Target { source, ..target.clone() },
        groups: shares::groups(&plan.groups, worker, workers as usize),
        publishers: plan.streams,
        payload_len: load.payload as usize,
        read_delay_us: load.read_delay_us,
    }
}

/// Returns whether all addresses are IPv4 loopback addresses, which accept any source address in 127.0.0.0/8.
fn is_local(addresses: &[SocketAddr]) -> bool {
    addresses.iter().all(|address| matches!(address.ip(), IpAddr::V4(ip) if ip.is_loopback()))
}

fn conditions(common: &Common, special: Vec<(String, String)>) -> Vec<(String, String)> {
    let version = match common.broker.mqtt {
        Version::V3 => "3.1.1",
        Version::V5 => "5",
    };
    let carrier = match common.broker.transport {
        Carrier::Tcp => "TCP",
        Carrier::Tls => "TLS",
        Carrier::Ws => "WebSocket",
        Carrier::Wss => "WebSocket over TLS",
    };
    let mut all = special;
    all.push(("MQTT".to_owned(), format!("{version} over {carrier}")));
    if common.load.read_delay_us > 0 {
        all.push(("readers wait".to_owned(), format!("{} µs", common.load.read_delay_us)));
    }
    all
}

/// Formats the command line for a shell, with the token hidden.
pub(crate) fn command_line(words: impl Iterator<Item = String>) -> String {
    let mut is_secret = false;
    let mut told = vec!["carillon-load".to_owned()];
    for word in words.skip(1) {
        let shown = match word.split_once('=') {
            _ if is_secret => secret(&word),
            Some(("--token", token)) => format!("--token={}", secret(token)),
            _ => quoted(&word),
        };
        is_secret = word == "--token";
        told.push(shown);
    }
    told.join(" ")
}

fn secret(token: &str) -> String {
    if token.starts_with('@') { quoted(token) } else { "TOKEN".to_owned() }
}

fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_=.,:/@%+".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(words: &[&str]) -> String {
        command_line(words.iter().map(|word| (*word).to_owned()))
    }

    #[test]
    fn a_result_does_not_tell_the_token() {
        assert_eq!(told(&["/x/carillon-load", "push", "--token", "ey"]), "carillon-load push --token TOKEN");
        assert_eq!(told(&["x", "push", "--token=ey", "--json"]), "carillon-load push --token=TOKEN --json");
        assert_eq!(told(&["x", "push", "--token", "@file"]), "carillon-load push --token @file");
    }

    #[test]
    fn the_command_can_be_pasted_into_a_shell() {
        assert_eq!(told(&["x", "p2p", "--name", "it's mine"]), r"carillon-load p2p --name 'it'\''s mine'");
    }
}
