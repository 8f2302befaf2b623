//! Inspects, stops and starts the nodes of a site.

use std::{net::SocketAddr, path::Path};

use tonic::transport::Endpoint;

use super::{Site, block_on};
use crate::{
    V311,
    back_end::{self, BackEnd},
    build::Connect,
    cluster::{Node, Ports, READY_LIMIT},
    eventually, unique,
};

/// The return code of MQTT 3.1.1.
const SERVER_UNAVAILABLE: u8 = 3;

impl Site {
    /// Returns node `id`.
    pub fn node(&self, id: u64) -> &Node {
        &self.cluster.nodes[id as usize - 1]
    }

    /// Returns the address of MQTT over TCP.
    pub fn mqtt(&self, id: u64) -> SocketAddr {
        self.address(id, |ports| ports.mqtt)
    }

    /// Returns the address of MQTT over WebSocket.
    pub fn ws(&self, id: u64) -> SocketAddr {
        self.address(id, |ports| ports.ws)
    }

    /// Returns the address of gRPC and HTTP/JSON.
    pub fn api(&self, id: u64) -> SocketAddr {
        self.address(id, |ports| ports.api)
    }

    /// Returns the address of health and metrics.
    pub fn http(&self, id: u64) -> SocketAddr {
        self.address(id, |ports| ports.http)
    }

    fn address(&self, id: u64, port: fn(Ports) -> u16) -> SocketAddr {
        self.node(id).at(port(self.node(id).ports)).into()
    }

    /// Returns the gRPC endpoint.
    pub fn endpoint(&self, id: u64) -> Endpoint {
        back_end::endpoint(&self.cluster, self.node(id)).expect("an endpoint").connect_timeout(READY_LIMIT)
    }

    /// Returns a back-end that calls all nodes. The caller must be in a runtime.
    pub fn back_end(&self) -> BackEnd {
        BackEnd::new(&self.cluster).expect("a back-end")
    }

    /// Returns the node's output across all restarts.
    pub fn log(&self, id: u64) -> String {
        self.node(id).log().expect("a log")
    }

    /// Returns [`Node::page`], or nothing if the node does not respond.
    pub fn page(&self, id: u64, path: &str) -> String {
        block_on(self.node(id).page(path)).unwrap_or_default()
    }

    /// Returns the status and the body of `/readyz`, or 0 and no text if the node does not respond.
    pub fn readiness(&self, id: u64) -> (u16, String) {
        block_on(self.node(id).get("/readyz")).map(|page| (page.status(), page.text())).unwrap_or_default()
    }

    /// Returns the value of a series (a name with its labels), if `/metrics` has it.
    pub fn metric(&self, id: u64, series: &str) -> Option<f64> {
        self.page(id, "/metrics")
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    /// Adds lines to a section of the node's config, for its next start.
    pub fn configure(&self, id: u64, section: &str, lines: &str) {
        self.node(id).configure(section, lines).expect("a config");
    }

    /// Replaces text in the node's config, for its next start.
    pub fn edit_config(&self, id: u64, old: &str, new: &str) {
        self.node(id).edit_config(old, new).expect("a config");
    }

    /// Shifts the node's wall clock, from its next start.
    pub fn shift_clock(&mut self, id: u64, by_s: i64) {
        self.cluster.node(id).shift_clock(by_s).expect("a clock");
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, id: u64) {
        block_on(self.cluster.node(id).kill()).expect("kill");
    }

    /// Kills several nodes at the same moment.
    pub fn kill_all(&mut self, ids: &[u64]) {
        ids.iter().for_each(|id| self.cluster.node(*id).start_kill().expect("kill"));
        ids.iter().for_each(|id| self.kill(*id));
    }

    /// Kills a node if it runs, and deletes its data.
    pub fn empty(&mut self, id: u64) {
        block_on(self.cluster.node(id).empty()).expect("an empty directory");
    }

    /// Stops a node with SIGTERM, and waits until it has exited successfully.
    pub fn stop(&mut self, id: u64) {
        block_on(self.cluster.node(id).stop()).expect("stop");
    }

    /// Waits until a node exits on its own, and returns its exit status.
    pub fn exit_status(&mut self, id: u64) -> Option<i32> {
        block_on(self.cluster.node(id).wait_end(READY_LIMIT)).expect("an exit").code()
    }

    /// Pauses a node with SIGSTOP.
    pub fn pause(&mut self, id: u64) {
        self.cluster.node(id).pause().expect("pause");
    }

    /// Starts a stopped node without waiting for it.
    pub fn launch(&mut self, id: u64) {
        block_on(async { self.cluster.node(id).start() }).expect("start");
    }

    /// Waits until the node's API accepts connections.
    pub fn wait_live(&mut self, id: u64) {
        block_on(self.cluster.node(id).wait_live()).expect("a live node");
    }

    /// Waits until the node reports that it is ready.
    pub fn wait_ready(&mut self, id: u64) {
        block_on(self.cluster.node(id).wait_for("/readyz", READY_LIMIT)).expect("a ready node");
    }

    /// Kills a node if it runs, starts it, and waits until it is ready.
    pub fn restart(&mut self, id: u64) {
        self.kill(id);
        self.launch(id);
        self.wait_ready(id);
    }

    /// Stops a node with SIGTERM, starts it with another program, and waits until it is ready.
    pub fn restart_with(&mut self, id: u64, program: &Path) {
        self.stop(id);
        self.cluster.node(id).set_binary(program);
        self.restart(id);
    }

    /// Starts or resumes all nodes, and waits until each is ready and no longer refuses CONNECT as unavailable.
    pub fn heal(&mut self) {
        self.try_heal().expect("ready nodes");
        for node in &self.cluster.nodes {
            eventually("the node is available", || {
                self.connack(node.id, &Connect::new(V311, &unique("settled"))) != SERVER_UNAVAILABLE
            });
        }
    }

    pub(super) fn try_heal(&mut self) -> anyhow::Result<()> {
        block_on(async {
            self.cluster.heal()?;
            self.cluster.wait_ready().await
        })
    }
}
