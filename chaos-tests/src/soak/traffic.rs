//! The load of a soak run: pushes, terminals' messages, and sessions that come and go with a will.

use std::{
    net::SocketAddrV4,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use cluster_grpc::admin::{NewTerminal, PushBatchRequest, PushRequest, pushes_client::PushesClient};
use harness::{
    back_end::{BackEnd, LIMIT, expression},
    cluster::Cluster,
};
use rand::{RngCore as _, SeedableRng as _, rngs::StdRng};
use rumqttc::v5::{
    AsyncClient, Event, EventLoop, MqttOptions,
    mqttbytes::{
        QoS,
        v5::{LastWill, LastWillProperties, Packet, PubAckReason},
    },
};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::flow::Flow;

const RECEIVERS: u32 = 100;
/// Each sender waits for its commit. Together they can have about [`UNDELIVERED_MAX`] messages in flight.
const BACK_ENDS: u32 = 96;
const PUBLISHERS: u32 = 96;
const VISITORS: u32 = 4;
/// Pushes in a call, and messages that a publisher sends before it waits for their acknowledgements.
const BATCH: u32 = 50;
const PAYLOAD_LEN: usize = 256;
/// Senders wait while so many accepted messages have not arrived: a rate counts only if delivery keeps up with it.
const UNDELIVERED_MAX: u64 = 10_000;
const WILLS: &str = "wills";
const WILL_DELAY_S: u32 = 1;
const SESSION_EXPIRY_S: u32 = 2;

/// What all tasks of the load share.
#[derive(Debug)]
pub(super) struct Traffic {
    pub(super) pushes: Flow,
    pub(super) messages: Flow,
    pub(super) sessions: Flow,
    /// Pushes and messages that have arrived.
    received: AtomicU64,
    wills: AtomicU64,
    /// Of those that arrived since this was last taken.
    latencies: Mutex<Vec<Duration>>,
    began: Instant,
    addresses: Vec<SocketAddrV4>,
}

impl Traffic {
    /// Starts the load without limits. A task ends only with an error.
    pub(super) async fn start(cluster: &Cluster) -> Result<(Arc<Self>, JoinSet<Result<()>>)> {
        let traffic = Arc::new(Self {
            pushes: Flow::default(),
            messages: Flow::default(),
            sessions: Flow::default(),
            received: AtomicU64::new(0),
            wills: AtomicU64::new(0),
            latencies: Mutex::default(),
            began: Instant::now(),
            addresses: cluster.nodes.iter().map(|node| node.at(node.ports.mqtt)).collect(),
        });
        let terminal = |n| NewTerminal { id: format!("receiver-{n}"), ..Default::default() };
        BackEnd::new(cluster)?.register((0..RECEIVERS).map(terminal).collect()).await?;
        let mut tasks = JoinSet::new();
        for n in 0..=RECEIVERS {
            let filter = if n < RECEIVERS { format!("chat/{n}") } else { WILLS.to_owned() };
            let connection = subscribed(traffic.options(&format!("receiver-{n}"), n), filter).await?;
            tasks.spawn(traffic.clone().receive(connection));
        }
        for n in 0..BACK_ENDS {
            tasks.spawn(traffic.clone().push(BackEnd::new(cluster)?, n));
        }
        for n in 0..PUBLISHERS {
            tasks.spawn(traffic.clone().publish(n));
        }
        for n in 0..VISITORS {
            tasks.spawn(traffic.clone().come_and_go(n));
        }
        Ok((traffic, tasks))
    }

    pub(super) fn flows(&self) -> [&Flow; 3] {
        [&self.pushes, &self.messages, &self.sessions]
    }

    /// Pushes and messages that were accepted and have not arrived.
    pub(super) fn undelivered(&self) -> u64 {
        (self.pushes.done() + self.messages.done()).saturating_sub(self.received.load(Ordering::Relaxed))
    }

    /// How many wills have arrived.
    pub(super) fn wills(&self) -> u64 {
        self.wills.load(Ordering::Relaxed)
    }

    /// The 99th percentile from sending to arrival since the last call; `None` if nothing arrived.
    pub(super) fn take_latency(&self) -> Option<Duration> {
        let mut all = std::mem::take(&mut *self.latencies.lock().unwrap_or_else(PoisonError::into_inner));
        all.sort_unstable();
        all.get(all.len() * 99 / 100).copied()
    }

    async fn receive(self: Arc<Self>, (_client, mut events): (AsyncClient, Box<EventLoop>)) -> Result<()> {
        loop {
            let event = events.poll().await.context("a receiver lost its connection")?;
            let Event::Incoming(Packet::Publish(message)) = event else { continue };
            if message.topic == WILLS {
                self.wills.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            let sent_us =
                u64::from_be_bytes(*message.payload.first_chunk().context("a payload is cut short")?);
            let latency = self.began.elapsed().saturating_sub(Duration::from_micros(sent_us));
            self.latencies.lock().unwrap_or_else(PoisonError::into_inner).push(latency);
            self.received.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn push(self: Arc<Self>, back_end: BackEnd, mut turn: u32) -> Result<()> {
        loop {
            self.admit(&self.pushes).await;
            let request = |_| {
                turn = (turn + 1) % RECEIVERS;
                let audience = Some(expression(&format!("terminal:receiver-{turn}")));
                PushRequest {
                    audience,
                    topic: "news".to_owned(),
                    payload: self.payload(),
                    qos: 1,
                    ..Default::default()
                }
            };
            let batch = PushBatchRequest { requests: (0..BATCH).map(request).collect() };
            let call = |channel, request| async move { PushesClient::new(channel).push_batch(request).await };
            let results = back_end.call(batch, call).await.context("a batch of pushes was refused")?.results;
            let accepted = results.iter().filter(|result| result.code == 0).count() as u64;
            self.pushes.count(accepted, u64::from(BATCH) - accepted);
        }
    }

    async fn publish(self: Arc<Self>, mut turn: u32) -> Result<()> {
        let (client, mut events) = connection(self.options(&format!("publisher-{turn}"), turn));
        loop {
            self.admit(&self.messages).await;
            for _ in 0..BATCH {
                turn = (turn + 1) % RECEIVERS;
                client.try_publish(format!("chat/{turn}"), QoS::AtLeastOnce, false, self.payload())?;
            }
            let mut unanswered = BATCH;
            while unanswered > 0 {
                let event = events.poll().await.context("a publisher lost its connection")?;
                if let Event::Incoming(Packet::PubAck(ack)) = event {
                    let is_accepted = ack.reason == PubAckReason::Success;
                    self.messages.count(is_accepted.into(), (!is_accepted).into());
                    unanswered -= 1;
                }
            }
        }
    }

    /// Each visit has a new client id, subscribes, and hangs up: its will is published, and then its session expires.
    async fn come_and_go(self: Arc<Self>, visitor: u32) -> Result<()> {
        let delayed = LastWillProperties {
            delay_interval: Some(WILL_DELAY_S),
            payload_format_indicator: None,
            message_expiry_interval: None,
            content_type: None,
            response_topic: None,
            correlation_data: None,
            user_properties: Vec::new(),
        };
        for visit in 0.. {
            self.sessions.admit(1).await;
            let id = format!("visitor-{visitor}-{visit}");
            let mut options = self.options(&id, visit);
            options.set_session_expiry_interval(Some(SESSION_EXPIRY_S));
            options.set_last_will(LastWill::new(
                WILLS,
                id.clone(),
                QoS::AtLeastOnce,
                false,
                Some(delayed.clone()),
            ));
            let has_visited = subscribed(options, format!("visits/{id}")).await.is_ok();
            self.sessions.count(has_visited.into(), (!has_visited).into());
        }
        Ok(())
    }

    async fn admit(&self, flow: &Flow) {
        flow.admit(BATCH).await;
        while self.undelivered() > UNDELIVERED_MAX {
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// The time of sending, then bytes that do not compress.
    fn payload(&self) -> Vec<u8> {
        let mut payload = vec![0; PAYLOAD_LEN];
        let sent_us = self.began.elapsed().as_micros() as u64;
        StdRng::seed_from_u64(sent_us).fill_bytes(&mut payload);
        payload[..8].copy_from_slice(&sent_us.to_be_bytes());
        payload
    }

    /// `turn` selects the node.
    fn options(&self, id: &str, turn: u32) -> MqttOptions {
        let address = self.addresses[turn as usize % self.addresses.len()];
        let mut options = MqttOptions::new(id, address.ip().to_string(), address.port());
        options.set_outgoing_inflight_upper_limit(2 * BATCH as u16).set_connection_timeout(LIMIT.as_secs());
        let mut network = options.network_options();
        network.set_tcp_nodelay(true);
        options.set_network_options(network);
        options
    }
}

fn connection(options: MqttOptions) -> (AsyncClient, Box<EventLoop>) {
    let (client, events) = AsyncClient::new(options, 2 * BATCH as usize);
    (client, Box::new(events))
}

async fn subscribed(options: MqttOptions, filter: String) -> Result<(AsyncClient, Box<EventLoop>)> {
    let (client, mut events) = connection(options);
    client.try_subscribe(filter, QoS::AtLeastOnce)?;
    loop {
        let Ok(event) = timeout(LIMIT, Box::pin(events.poll())).await else { bail!("no SUBACK arrived") };
        if let Event::Incoming(Packet::SubAck(_)) = event? {
            return Ok((client, events));
        }
    }
}
