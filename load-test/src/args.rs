//! The command-line options that all scenarios share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::{payload::HEADER_LEN, step::Version};

/// The limit keeps `N` in each worker's source address, 127.1.N.1, within one byte.
pub(crate) const PROCESSES_MAX: i64 = 250;

/// Options of every scenario.
#[derive(Clone, Debug, Args)]
pub(crate) struct Common {
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    #[command(flatten)]
    pub(crate) broker: BrokerArgs,
    #[command(flatten)]
    pub(crate) carillon: CarillonArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// What clients do.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Load")]
pub(crate) struct LoadArgs {
    /// QoS of messages and subscriptions [default: 0, or 1 for pushes and for messages to offline clients]
    #[arg(long, value_name = "0|1|2", value_parser = clap::value_parser!(u8).range(0..=2))]
    pub(crate) qos: Option<u8>,
    /// Payload size in bytes, including a header of 24 bytes
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u32).range(HEADER_LEN as i64..))]
    pub(crate) payload: u32,
    /// Closed loop: each publisher waits while this many of its messages have not reached all subscribers
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) outstanding: u32,
    /// Open loop instead: send this many messages per second in total, without waiting for deliveries
    #[arg(long, value_name = "R", value_parser = positive, conflicts_with = "outstanding")]
    pub(crate) rate: Option<f64>,
    /// Seconds to send for
    #[arg(long, value_name = "S", default_value = "10", value_parser = positive)]
    pub(crate) seconds: f64,
    /// Seconds to send for before the measurement starts
    #[arg(long, value_name = "S", default_value = "1", value_parser = not_negative)]
    pub(crate) warm_up: f64,
    /// New connections per second [default: unlimited]
    #[arg(long, value_name = "R", value_parser = positive)]
    pub(crate) connect_rate: Option<f64>,
    /// Maximum number of clients that connect concurrently [default: 200, or all in reconnect-storm]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) connecting: Option<u32>,
    /// MQTT keep alive of the clients, in seconds; 0 turns it off
    #[arg(long, value_name = "S", default_value_t = 60)]
    pub(crate) keep_alive: u16,
    /// Number of worker processes that run the clients [default: as few as possible, with 19,000 clients each]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=PROCESSES_MAX))]
    pub(crate) processes: Option<u32>,
    /// Microseconds to wait before each poll of the sockets, to simulate slow readers that get more data per read
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) read_delay_us: u64,
}

/// The broker's addresses, and how clients connect to it.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Broker")]
pub(crate) struct BrokerArgs {
    /// Addresses of the broker; clients are spread over them
    #[arg(long, value_name = "HOST:PORT[,...]", default_value = "127.0.0.1:1883", value_delimiter = ',')]
    pub(crate) target: Vec<String>,
    /// Transport for MQTT; tls and wss need --ca
    #[arg(long, value_enum, default_value_t = Carrier::Tcp)]
    pub(crate) transport: Carrier,
    /// Server name to expect in the broker's certificate
    #[arg(long, value_name = "NAME", default_value = "carillon")]
    pub(crate) tls_name: String,
    /// MQTT version; 3 means 3.1.1
    #[arg(long, value_name = "3|5", default_value = "3", value_parser = version)]
    pub(crate) mqtt: Version,
    /// File with one line `client id,user name,password` for each client
    #[arg(long, value_name = "FILE")]
    pub(crate) credentials: Option<PathBuf>,
    /// Process ids of the broker, to measure its CPU time and memory
    #[arg(long, value_name = "PID[,...]", value_delimiter = ',')]
    pub(crate) server_pid: Vec<u32>,
    /// Name of the broker in the results
    #[arg(long, value_name = "LABEL")]
    pub(crate) name: Option<String>,
}

/// Options that apply only to Carillon. With access to its API, the clients get credentials from it.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Carillon")]
pub(crate) struct CarillonArgs {
    /// Directory of a cluster that scripts/cluster.sh started, from which addresses, process ids, CA and token are read.
    /// Clients connect to its dedicated edges, if it has any
    #[arg(long, value_name = "DIR", conflicts_with_all = ["target", "server_pid"])]
    pub(crate) cluster: Option<PathBuf>,
    /// gRPC addresses of the nodes
    #[arg(long, value_name = "HOST:PORT[,...]", env = "CARILLON_API", value_delimiter = ',')]
    pub(crate) api: Vec<String>,
    /// API token, or @FILE; the token of a `carillon dev` on this machine is found automatically
    #[arg(long, value_name = "TOKEN", env = "CARILLON_TOKEN", hide_env_values = true)]
    pub(crate) token: Option<String>,
    /// CA certificate (PEM), for MQTT over TLS with any broker; with it, the API is called over TLS
    #[arg(long, value_name = "FILE", env = "CARILLON_CA")]
    pub(crate) ca: Option<PathBuf>,
}

/// Where results go.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Results")]
pub(crate) struct OutputArgs {
    /// Print the result as JSON instead of a table
    #[arg(long)]
    pub(crate) json: bool,
    /// Also write the result as JSON to this file
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Carrier {
    Tcp,
    Tls,
    Ws,
    Wss,
}

/// Parses a number of clients or messages, which may contain underscores.
pub(crate) fn count(text: &str) -> Result<u32, String> {
    match text.replace('_', "").parse() {
        Ok(0) | Err(_) => Err("must be a whole number of at least 1".to_owned()),
        Ok(count) => Ok(count),
    }
}

pub(crate) fn positive(text: &str) -> Result<f64, String> {
    number(text).filter(|value| *value > 0.0).ok_or_else(|| "must be a number above 0".to_owned())
}

fn not_negative(text: &str) -> Result<f64, String> {
    number(text).filter(|value| *value >= 0.0).ok_or_else(|| "must be a number, at least 0".to_owned())
}

/// The largest duration or rate that an option accepts. A larger value is taken for a typing error.
const NUMBER_MAX: f64 = 1e9;

fn number(text: &str) -> Option<f64> {
    text.parse::<f64>().ok().filter(|value| value.abs() <= NUMBER_MAX)
}

fn version(text: &str) -> Result<Version, String> {
    match text {
        "3" | "3.1.1" => Ok(Version::V3),
        "5" | "5.0" => Ok(Version::V5),
        _ => Err("must be 3 (3.1.1) or 5".to_owned()),
    }
}
