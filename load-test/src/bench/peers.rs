//! Configures the other brokers: on loopback, for anonymous clients, and so that they drop no messages.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result};

use super::{
    ports,
    servers::{Launch, Server, make},
};

/// The time limit for a CONNACK. A cluster that has not formed yet may never send one.
const CONNACK_LIMIT: Duration = Duration::from_secs(5);

/// Starts Mosquitto without persistence.
pub(super) fn mosquitto(program: &Path, nodelay: bool, dir: &Path) -> Result<Server> {
    let [mqtt] = ports::free()?;
    let config = format!(
        "listener {} {}\n\
         allow_anonymous true\n\
         persistence false\n\
         max_queued_messages 0\n\
         max_inflight_messages 0\n\
         set_tcp_nodelay {nodelay}\n\
         log_type error\n",
        mqtt.port(),
        mqtt.ip()
    );
    Server::start(vec![launch(program, &dir.join("mosquitto.conf"), &config, mqtt)?], dir, takes_clients)
}

/// Starts FlashMQ without a `storage_dir`, and so without persistence.
pub(super) fn flashmq(program: &Path, nodelay: bool, dir: &Path) -> Result<Server> {
    let [mqtt] = ports::free()?;
    let config = format!(
        "allow_anonymous true\n\
         log_level warning\n\
         max_qos_msg_pending_per_client 65535\n\
         max_qos_bytes_pending_per_client 16777216\n\
         listen {{\n\
           protocol mqtt\n\
           inet_protocol ip4\n\
           inet4_bind_address {}\n\
           port {}\n\
           tcp_nodelay {nodelay}\n\
         }}\n",
        mqtt.ip(),
        mqtt.port()
    );
    Server::start(vec![launch(program, &dir.join("flashmq.conf"), &config, mqtt)?], dir, takes_clients)
}

/// Starts rumqttd with its bundled configuration, but with more connections and no pause between them.
pub(super) fn rumqttd(program: &Path, dir: &Path) -> Result<Server> {
    let [mqtt] = ports::free()?;
    let config = format!(
        "id = 0\n\
         [router]\n\
         max_connections = 20000\n\
         max_outgoing_packet_count = 200\n\
         max_segment_size = 104857600\n\
         max_segment_count = 10\n\
         [v4.1]\n\
         name = \"v4\"\n\
         listen = \"{mqtt}\"\n\
         next_connection_delay_ms = 0\n\
         [v4.1.connections]\n\
         connection_timeout_ms = 60000\n\
         max_payload_size = 20480\n\
         max_inflight_count = 100\n\
         dynamic_filters = true\n"
    );
    Server::start(vec![launch(program, &dir.join("rumqttd.toml"), &config, mqtt)?], dir, takes_clients)
}

/// Starts three NATS nodes, each of which stores a replica of every message on disk.
pub(super) fn nats(program: &Path, fsync: bool, dir: &Path) -> Result<Server> {
    let routes: [SocketAddr; 3] = ports::free()?;
    let urls = routes.map(|route| format!("\"nats://{route}\"")).join(", ");
    let sync = if fsync { ", sync_interval: always" } else { "" };
    let node = |(number, route): (usize, &SocketAddr)| {
        let [mqtt, clients] = ports::free()?;
        let config = format!(
            "server_name: node{number}\n\
             listen: \"{clients}\"\n\
             jetstream {{ store_dir: {store:?}{sync} }}\n\
             cluster {{ name: bench, listen: \"{route}\", routes: [{urls}] }}\n\
             mqtt {{ listen: \"{mqtt}\", stream_replicas: 3 }}\n",
            store = dir.join(format!("node{number}")),
        );
        launch(program, &dir.join(format!("node{number}.conf")), &config, mqtt)
    };
    let mut server =
        Server::start(routes.iter().enumerate().map(node).collect::<Result<_>>()?, dir, takes_clients)?;
    // NATS replicates each subscription, and times out if many arrive at once. With few at a time, subscribing takes
    // long enough to serve as the warm-up.
    server.arguments.extend(["--connecting", "8", "--warm-up", "0"].map(str::to_owned));
    Ok(server)
}

/// Writes the configuration to `path`, and builds the command. All these brokers take the file with `-c`.
fn launch(program: &Path, path: &Path, config: &str, mqtt: SocketAddr) -> Result<Launch> {
    path.parent().map(make).transpose()?;
    fs::write(path, config).with_context(|| format!("write {}", path.display()))?;
    let mut command = Command::new(program);
    command.arg("-c").arg(path);
    Ok(Launch { command, mqtt })
}

fn takes_clients(mqtt: SocketAddr) -> bool {
    const CONNECT: &[u8] = b"\x10\x11\x00\x04MQTT\x04\x02\x00\x3c\x00\x05ready";
    const ACCEPTED: [u8; 4] = [0x20, 2, 0, 0];
    const DISCONNECT: [u8; 2] = [0xe0, 0];
    let answer = || -> io::Result<[u8; 4]> {
        let mut stream = TcpStream::connect(mqtt)?;
        let mut answer = [0; 4];
        stream.set_read_timeout(Some(CONNACK_LIMIT))?;
        stream.write_all(CONNECT)?;
        stream.read_exact(&mut answer)?;
        stream.write_all(&DISCONNECT)?;
        Ok(answer)
    };
    answer().is_ok_and(|answer| answer == ACCEPTED)
}
