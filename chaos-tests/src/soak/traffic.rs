//! The load of a soak run: standard pushes, terminals' messages, and sessions that come and go with a will.

use std::{
    net::SocketAddrV4,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_grpc::admin::{NewTerminal, audiences_client::AudiencesClient};
use harness::{
    back_end::{BackEnd, LIMIT},
    cluster::Cluster,
};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use rumqttc::v5::{
    AsyncClient, Event, EventLoop, MqttOptions,
    mqttbytes::{
        QoS,
        v5::{LastWill, LastWillProperties, Packet, PubAckReason},
    },
};
use standard_push::{CONNECT_PROPERTIES, Client, Push, RECEIVE_MAXIMUM, Server, Stamp, users};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::flow::Flow;

/// The terminals that receive other terminals' messages.
const RECEIVERS: u32 = 100;
/// The users that receive pushes, each on two devices.
const USERS: u32 = 50;
const DEVICES: u32 = USERS * users::DEVICES;
const APP: &str = "default";
/// Quiet hours are moved this often, so that a long run never reaches them.
const MOVE_QUIET_HOURS_EVERY: Duration = Duration::from_secs(3_600);
/// Each sender waits for its commit. Together they can have about [`UNDELIVERED_MAX`] messages in flight.
const BACK_ENDS: u32 = 96;
/// So many of the back-ends make single calls, and the others send batches.
const SINGLE_CALLERS: u32 = 32;
const PUBLISHERS: u32 = 96;
const VISITORS: u32 = 4;
/// Pushes in a batch, and messages that a publisher sends before it waits for their acknowledgements.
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
    /// The deliveries that the accepted pushes must cause.
    owed: AtomicU64,
    /// Deliveries of pushes and messages.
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
            owed: AtomicU64::new(0),
            received: AtomicU64::new(0),
            wills: AtomicU64::new(0),
            latencies: Mutex::default(),
            began: Instant::now(),
            addresses: cluster.nodes.iter().map(|node| node.at(node.ports.mqtt)).collect(),
        });
        let terminal = |n| NewTerminal { id: format!("receiver-{n}"), ..Default::default() };
        let back_end = BackEnd::new(cluster)?;
        back_end.register((0..RECEIVERS).map(terminal).collect()).await?;
        register_devices(&back_end).await?;
        for request in users::opt_outs(APP, DEVICES) {
            let call = |channel, request| async move { AudiencesClient::new(channel).opt_out(request).await };
            back_end.call(request, call).await.context("opt-outs were refused")?;
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(move_quiet_hours(back_end));
        for device in 0..DEVICES {
            let connection = traffic.connect_device(device).await?;
            tasks.spawn(traffic.clone().receive_pushes(device, connection));
        }
        for n in 0..=RECEIVERS {
            let filter = if n < RECEIVERS { format!("chat/{n}") } else { WILLS.to_owned() };
            let connection = subscribed(traffic.options(&format!("receiver-{n}"), n), filter).await?;
            tasks.spawn(traffic.clone().receive(connection));
        }
        let apis = cluster.nodes.iter().map(|node| node.at(node.ports.api).to_string()).collect();
        let server = Server::new(apis, &cluster.ca, &cluster.admin_token, APP)?;
        for n in 0..BACK_ENDS {
            tasks.spawn(traffic.clone().push(Client::new(server.clone(), n as usize), n));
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

    /// The deliveries that accepted pushes and messages still lack.
    pub(super) fn undelivered(&self) -> u64 {
        (self.owed.load(Ordering::Relaxed) + self.messages.done())
            .saturating_sub(self.received.load(Ordering::Relaxed))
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
            self.count_arrival(Duration::from_micros(sent_us));
        }
    }

    /// Connects with the properties of the device library.
    async fn connect_device(&self, device: u32) -> Result<(AsyncClient, Box<EventLoop>)> {
        let mut options = self.options(&users::id(device), device);
        let properties = CONNECT_PROPERTIES.map(|(name, value)| (name.to_owned(), value.to_owned()));
        options.set_user_properties(properties.into()).set_receive_maximum(Some(RECEIVE_MAXIMUM));
        let (client, mut events) = connection(options);
        // The first event is the CONNACK.
        Box::pin(events.poll()).await.context("a device could not connect")?;
        Ok((client, events))
    }

    async fn receive_pushes(
        self: Arc<Self>,
        device: u32,
        (_client, mut events): (AsyncClient, Box<EventLoop>),
    ) -> Result<()> {
        loop {
            let event = events.poll().await.context("a device lost its connection")?;
            let Event::Incoming(Packet::Publish(push)) = event else { continue };
            let stamp = Stamp::read(&push.payload).context("a notification has no stamp")?;
            ensure!(
                stamp.user == users::user_of(device) && users::receives(device),
                "device {device} received a push that is for another user, or that it has opted out of"
            );
            self.count_arrival(Duration::from_nanos(stamp.due_ns));
        }
    }

    /// `sent` counts from the start of the traffic.
    fn count_arrival(&self, sent: Duration) {
        let latency = self.began.elapsed().saturating_sub(sent);
        self.latencies.lock().unwrap_or_else(PoisonError::into_inner).push(latency);
        self.received.fetch_add(1, Ordering::Relaxed);
    }

    async fn push(self: Arc<Self>, mut client: Client, back_end: u32) -> Result<()> {
        let len = if back_end < SINGLE_CALLERS { 1 } else { BATCH };
        let mut random = rand::make_rng::<StdRng>();
        // The number only varies the text, so back-ends start far apart.
        let mut number = u64::from(back_end) << 32;
        loop {
            self.admit(&self.pushes, len).await;
            let due_ns = self.began.elapsed().as_nanos() as u64;
            let (mut pushes, mut owed) = (Vec::new(), 0);
            for _ in 0..len {
                number += 1;
                let user = (number % u64::from(USERS)) as u32;
                owed += users::deliveries(user);
                pushes.push(Push::new(Stamp { user, number, due_ns }, None, &mut random));
            }
            let refusals = match pushes.as_slice() {
                [push] => client.push(push).await.map(|()| 0)?,
                _ => client.push_all(pushes).await?,
            };
            self.owed.fetch_add(owed, Ordering::Relaxed);
            self.pushes.count(len.into(), refusals);
        }
    }

    async fn publish(self: Arc<Self>, mut turn: u32) -> Result<()> {
        let (client, mut events) = connection(self.options(&format!("publisher-{turn}"), turn));
        loop {
            self.admit(&self.messages, BATCH).await;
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
        for visit in 0..=u32::MAX {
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

    async fn admit(&self, flow: &Flow, items: u32) {
        flow.admit(items).await;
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

async fn register_devices(back_end: &BackEnd) -> Result<()> {
    back_end.register(users::terminals(DEVICES, SystemTime::now()).collect()).await?;
    Ok(())
}

async fn move_quiet_hours(back_end: BackEnd) -> Result<()> {
    loop {
        sleep(MOVE_QUIET_HOURS_EVERY).await;
        register_devices(&back_end).await?;
    }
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
