//! Starts the synthetic edges, gives them orders, and waits for their terminals.

use std::{
    cell::{Ref, RefCell},
    net::Ipv4Addr,
    path::Path,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_proto::{
    Incarnation, Message, NodeId, PushKind, Qos, codec,
    link::{NodeAddresses, Order, Transient},
};
use fabric_core::link::{EdgeLink, EdgeLinkOptions};
use net::{Certificates, Endpoint, Identity, Roles, certs};
use standard_push::text;
use tokio::{
    runtime::{Builder, Runtime},
    sync::mpsc,
    task::spawn_local,
    time::{Instant, sleep},
};

use super::{
    PAYLOAD_LEN,
    driver::{Driver, now_ms},
    edge::{Behaviour, Edge, wall_ms},
    terminals::{Counts, Terminals},
};

const LOOK_EVERY: Duration = Duration::from_millis(2);
/// A wait fails if no terminal has connected, left or received anything for this long.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(180);
/// An edge sends this many QoS 0 messages at once.
const RELAY_BURST: u64 = 64;
/// The most QoS 0 messages that are under way. Every queue on their path has room for them.
const RELAY_WINDOW: u64 = 2_048;

#[derive(Debug)]
struct Running {
    id: NodeId,
    edge: Rc<RefCell<Edge>>,
    orders: mpsc::UnboundedSender<Vec<Transient>>,
}

impl Running {
    fn change(&self, change: impl FnOnce(&mut Edge)) {
        change(&mut self.edge.borrow_mut());
        // The driver ends only when this sender is dropped.
        let _ = self.orders.send(Vec::new());
    }
}

#[derive(Debug)]
pub(super) struct Edges {
    running: Vec<Running>,
    terminals: Rc<RefCell<Terminals>>,
    network: Option<Runtime>,
}

impl Edges {
    /// `ca_dir` holds the cluster's CA with its key, and `seeds` are the link addresses of the control nodes.
    pub(super) fn start(
        count: u16,
        terminals: u32,
        behaviour: &Behaviour,
        ca_dir: &Path,
        seeds: &[String],
    ) -> Result<Self> {
        let paths = certs::write_node(ca_dir, Identity::EDGES.node, Roles::EDGE, &[])
            .context("sign a certificate for the synthetic edges")?;
        let certificates = Certificates::load(&paths)?;
        let runtime =
            Builder::new_multi_thread().worker_threads(1).thread_name("network").enable_all().build()?;
        let network = runtime.handle().clone();
        let terminals = Rc::new(RefCell::new(Terminals::new(terminals)));
        let mut edges = Self { running: Vec::new(), terminals, network: Some(runtime) };
        for index in 0..count {
            let endpoint = {
                let _entered = network.enter();
                Endpoint::bind((Ipv4Addr::LOCALHOST, 0).into(), &certificates, &[])?
            };
            let id = Identity::id_at(&format!("{}/{index}", behaviour.app));
            let options = EdgeLinkOptions {
                edge: id,
                incarnation: Incarnation(wall_ms()),
                addresses: NodeAddresses::default(),
                seeds: seeds.to_vec(),
                seed: index.into(),
                publishes_max: 0,
                requests_max: usize::MAX,
            };
            let edge =
                Edge::new(EdgeLink::new(options, now_ms()), behaviour.clone(), format!("relay/{index}"));
            let (edge, (sender, orders)) = (Rc::new(RefCell::new(edge)), mpsc::unbounded_channel());
            let (terminals, dialler, network) = (edges.terminals.clone(), endpoint.into(), network.clone());
            spawn_local(Driver { edge: edge.clone(), terminals, dialler, network, orders }.run());
            edges.running.push(Running { id, edge, orders: sender });
        }
        Ok(edges)
    }

    pub(super) fn terminals(&self) -> Ref<'_, Terminals> {
        self.terminals.borrow()
    }

    pub(super) fn counts(&self) -> Counts {
        self.terminals().counts
    }

    pub(super) fn set_stalled(&self, are_stalled: bool) {
        self.terminals.borrow_mut().are_stalled = are_stalled;
    }

    pub(super) fn change_all(&self, change: impl Fn(&mut Edge)) {
        self.running.iter().for_each(|running| running.change(&change));
    }

    /// Deals the terminals out to the edges one by one, as a load balancer would.
    pub(super) fn connect(&self, indexes: &(impl Iterator<Item = u32> + Clone)) {
        let (edges, first) = (self.running.len(), indexes.clone().next().unwrap_or(0) as usize);
        for (running, position) in self.running.iter().cycle().skip(first % edges).zip(0..edges) {
            let mut own = indexes.clone().skip(position).step_by(edges).peekable();
            if own.peek().is_some() {
                running.change(|edge| edge.connect(own));
            }
        }
    }

    /// Ends a tenth of the edges without notice, and returns their terminals.
    pub(super) fn lose_tenth(&mut self) -> Vec<u32> {
        let lost = self.running.split_off(self.running.len() - self.running.len().div_ceil(10));
        let lose = |it: Running| it.edge.borrow_mut().lose_terminals(&mut self.terminals.borrow_mut());
        lost.into_iter().flat_map(lose).collect()
    }

    /// Waits until this many terminals are live, and everything that the edges have sent is committed.
    pub(super) async fn until_steady(&self, live: u64) -> Result<()> {
        let is_steady = |all: &Terminals| {
            all.counts.live == live && self.running.iter().all(|running| running.edge.borrow().is_idle())
        };
        self.until(&format!("{live} live terminals"), is_steady).await
    }

    pub(super) async fn until(&self, what: &str, is_done: impl Fn(&Terminals) -> bool) -> Result<()> {
        let (mut counts, mut changed) = (self.counts(), Instant::now());
        while !is_done(&self.terminals()) {
            if let Some(failure) = &self.terminals().failure {
                bail!("{failure}");
            }
            // Links that are lost again and again are no progress.
            let now = Counts { links_lost: 0, ..self.counts() };
            if std::mem::replace(&mut counts, now) != now {
                changed = Instant::now();
            }
            ensure!(changed.elapsed() < STALLED_AFTER, "gave up waiting for {what}, at {:?}", self.counts());
            sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// The edges take turns to send QoS 0 messages, each to the one subscriber at the next edge.
    pub(super) async fn relay(&self, messages: u64) -> Result<()> {
        let (before, mut sent) = (self.counts().relayed, 0);
        let pairs = self.running.iter().zip(self.running.iter().cycle().skip(1));
        for (from, to) in pairs.cycle() {
            let burst = RELAY_BURST.min(messages - sent);
            if burst == 0 {
                break;
            }
            sent += burst;
            self.until("QoS 0 messages", |all| all.counts.relayed - before + RELAY_WINDOW >= sent).await?;
            let _ = from.orders.send(vec![transient(from.id, &to.edge.borrow())?; burst as usize]);
        }
        self.until("QoS 0 messages", |all| all.counts.relayed - before >= messages).await
    }
}

impl Drop for Edges {
    fn drop(&mut self) {
        // Dropping a runtime would block, which a task must not do.
        self.network.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

fn transient(origin: NodeId, to: &Edge) -> Result<Transient> {
    let message = Message {
        app: to.app,
        kind: PushKind::Topic,
        topic: to.relay_topic.clone(),
        qos: Qos::AtMostOnce,
        payload: text::bytes(PAYLOAD_LEN, 0).into(),
        properties: Default::default(),
        retain: false,
        tells_expiry: false,
        publisher: None,
    };
    let mut body = codec::encode_value(&message)?;
    Transient::append_order(&mut body, Order::default());
    Ok(Transient {
        origin,
        app: to.app,
        topic: message.topic,
        ttl_ms: None,
        members: None,
        body: body.into(),
    })
}
