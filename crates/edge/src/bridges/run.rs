//! The main loop of one bridge: connects to both sides, relays messages, and reconnects after a failure.

use std::{io, time::Duration};

use bytes::BytesMut;
use cluster_proto::bridge::{Bridge, Loss, Protocol};
use metrics::{counter, gauge};
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{Filter, Login, Packet, PingReq, RetainForwardRule, Subscribe},
};
use tokio::{
    sync::oneshot,
    time::{Instant, interval, sleep, timeout},
};

use super::{
    Home, Removed, State,
    relay::{Event, Outlet, Relay, Side},
    wire::{KEEP_ALIVE_S, Wire, other_protocol},
};
use crate::{clock, log_limiter::LogLimiter, metrics as names};

const CONNECT_WITHIN: Duration = Duration::from_secs(15);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Shorter than any Server Keep Alive that a broker is likely to set.
const PING_EVERY: Duration = Duration::from_secs(3);
const SILENT_MAX: Duration = Duration::from_secs(KEEP_ALIVE_S as u64);
/// The bridge's Receive Maximum: how many unacknowledged messages each side may send.
const WINDOW: u16 = 256;
const END_WITHIN: Duration = Duration::from_secs(1);
const DISCONNECT: [u8; 2] = [0xe0, 0];
/// DISCONNECT with a Session Expiry Interval of 0.
const END_OF_SESSION: [u8; 9] = [0xe0, 7, 0, 5, 0x11, 0, 0, 0, 0];

struct Run {
    bridge: Bridge,
    protocol: Protocol,
    /// Whether the session at the other broker has its subscriptions, as far as this run knows.
    is_subscribed_there: bool,
    home: Home,
    state: State,
    troubles: LogLimiter,
    refusals: LogLimiter,
}

pub(super) async fn run(
    bridge: Bridge,
    protocol: Protocol,
    home: Home,
    state: State,
    stopped: oneshot::Receiver<Removed>,
) {
    let mut run = Run {
        bridge,
        protocol,
        is_subscribed_there: false,
        home,
        state,
        troubles: LogLimiter::default(),
        refusals: LogLimiter::default(),
    };
    let stop = tokio::select! {
        stop = stopped => stop,
        () = run.go_on() => return,
    };
    match stop {
        Ok(Removed) => remove_gauge(run.bridge.name.clone()),
        Err(_) => run.set_trouble(Some(String::new())),
    }
    if stop.is_ok() && !matches!(timeout(CONNECT_WITHIN, run.end_sessions()).await, Ok(Ok(()))) {
        tracing::warn!(
            bridge = run.bridge.name,
            "cannot end a session of a removed bridge; the session stays until it expires"
        );
    }
}

/// Hides a bridge's gauge: `/metrics` omits a gauge that is NaN.
pub(super) fn remove_gauge(bridge: String) {
    gauge!(names::BRIDGE_CONNECTED, "bridge" => bridge).set(f64::NAN);
}

impl Run {
    async fn go_on(&mut self) {
        let mut pause = PAUSE_MIN;
        loop {
            let began = Instant::now();
            let refused = self.state.get().refused;
            let why = match timeout(CONNECT_WITHIN, self.connect()).await {
                Ok(Ok((relay, wires))) => self.serve(relay, wires).await,
                Ok(Err(why)) => why,
                Err(_) => {
                    format!(
                        "the bridge did not connect within {CONNECT_WITHIN:?}{}",
                        other_protocol(self.protocol)
                    )
                }
            };
            if let Some(silent) = self.troubles.take(clock::now_ms()) {
                tracing::warn!(bridge = self.bridge.name, why, silent, "a bridge is not connected; retrying");
            }
            self.set_trouble(Some(why));
            // A refusal counts as progress, because mosquitto closes the connection after each refused message.
            let has_come_on = began.elapsed() > CONNECT_WITHIN || self.state.get().refused > refused;
            pause = if has_come_on { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
            sleep(pause).await;
        }
    }

    /// Connects locally first, so that an isolated edge fails there, and cannot take over its successor's session.
    async fn connect(&mut self) -> Result<(Relay, [Wire; 2]), String> {
        let (here, to_here) = self.open(Side::Local).await.map_err(|error| at(Side::Local, &error))?;
        let (there, to_there) = self.open(Side::Remote).await.map_err(|error| at(Side::Remote, &error))?;
        Ok((Relay::new(self.bridge.mark.clone(), [to_here, to_there]), [here, there]))
    }

    async fn open(&mut self, side: Side) -> io::Result<(Wire, Outlet)> {
        let (mut wire, protocol, client_id, login) = self.dial(side).await?;
        let answer = wire.log_in(protocol, client_id, login, WINDOW).await?;
        // The local session exists since the bridge was added, and the remote one since its first connection.
        let had_session =
            side == Side::Local || std::mem::replace(&mut self.state.report().has_connected, true);
        if had_session && !answer.session_present {
            self.count(Loss::Session);
            tracing::warn!(
                bridge = self.bridge.name,
                "{} has lost the session of a bridge, and the messages that were queued in it",
                side.name()
            );
        }
        self.is_subscribed_there &= side == Side::Local || answer.session_present;
        Ok((wire, Outlet::new(protocol, answer.properties.as_ref())))
    }

    /// Opens a connection, and returns it with the protocol, client id and login for its CONNECT.
    async fn dial(&self, side: Side) -> io::Result<(Wire, Protocol, &str, Option<Login>)> {
        let Bridge { terminal, remote, .. } = &self.bridge;
        Ok(match side {
            Side::Local => {
                (Wire::here(&self.home, &self.bridge).await?, Protocol::V5, terminal.as_str(), None)
            }
            Side::Remote => {
                let login = Login::new(&remote.user, String::from_utf8_lossy(&remote.password.0));
                (Wire::there(remote).await?, self.protocol, remote.client_id.as_str(), Some(login))
            }
        })
    }

    fn count(&self, loss: Loss) {
        *self.state.report().losses.entry(loss).or_default() += 1;
    }

    /// Relays until an error, and returns the error. Flushes pending acknowledgements first, to avoid redeliveries.
    async fn serve(&mut self, mut relay: Relay, mut wires: [Wire; 2]) -> String {
        let mut why = self.pass(&mut relay, &mut wires).await.err().unwrap_or_default();
        for side in [Side::Remote, Side::Local] {
            if let Some(topic) = relay.to[side as usize].topic_unanswered() {
                why = format!("{why}; a message on {topic:?} was not acknowledged by {}", side.name());
            }
        }
        for (wire, outlet) in wires.iter_mut().zip(&mut relay.to) {
            outlet.bytes.extend_from_slice(&DISCONNECT);
            // Usually one of the connections has already failed.
            let _ = timeout(END_WITHIN, wire.end(&mut outlet.bytes)).await;
        }
        why
    }

    /// Subscribes on both sides, and relays packets until an error occurs.
    async fn pass(&mut self, relay: &mut Relay, [here, there]: &mut [Wire; 2]) -> Result<(), String> {
        let mut unsubscribed = 0;
        for (side, filters) in [(Side::Local, &self.bridge.outward), (Side::Remote, &self.bridge.inward)] {
            // In MQTT 3.1.1, each SUBSCRIBE brings all retained messages again.
            let is_needless =
                side == Side::Remote && self.protocol != Protocol::V5 && self.is_subscribed_there;
            if !filters.is_empty() && !is_needless {
                relay.to[side as usize].send(&subscribe(filters))?;
                unsubscribed += 1;
            }
        }
        if unsubscribed == 0 {
            self.note(Event::Subscribed);
        }
        let mut pings = interval(PING_EVERY);
        let mut heard = [Instant::now(); 2];
        loop {
            let [to_here, to_there] = &mut relay.to;
            let reads_here = to_there.has_room();
            let reads_there = to_here.has_room();
            let writes_here = !to_here.bytes.is_empty() || !here.writer.is_flushed;
            let writes_there = !to_there.bytes.is_empty() || !there.writer.is_flushed;
            let (side, packet) = tokio::select! {
                packet = here.reader.next(), if reads_here => (Side::Local, packet.map(Some)),
                packet = there.reader.next(), if reads_there => (Side::Remote, packet.map(Some)),
                done = here.writer.write(&mut to_here.bytes), if writes_here => (Side::Local, done.map(|()| None)),
                done = there.writer.write(&mut to_there.bytes), if writes_there => (Side::Remote, done.map(|()| None)),
                _ = pings.tick() => {
                    // After an update of the bridge, the previous run may have reset the gauge late.
                    let trouble = self.state.get().trouble.clone();
                    self.set_trouble(trouble);
                    ping(relay, heard)?;
                    continue;
                }
            };
            let Some(packet) = packet.map_err(|error| at(side, &error))? else { continue };
            heard[side as usize] = Instant::now();
            match relay.handle(side, packet)? {
                Event::Subscribed if unsubscribed > 1 => unsubscribed -= 1,
                event => self.note(event),
            }
        }
    }

    fn note(&mut self, event: Event) {
        let mut state = self.state.get();
        let (count, outcome) = match &event {
            Event::Nothing => return,
            Event::Subscribed => {
                drop(state);
                self.is_subscribed_there = true;
                tracing::info!(bridge = self.bridge.name, "a bridge is connected");
                return self.set_trouble(None);
            }
            Event::Passed(Side::Local) | Event::Unretained(Side::Local) => {
                (Some(&mut state.inward), "inward")
            }
            Event::Passed(Side::Remote) | Event::Unretained(Side::Remote) => {
                (Some(&mut state.outward), "outward")
            }
            Event::Refused { .. } => (Some(&mut state.refused), "refused"),
            Event::Looped => (None, "looped"),
        };
        if let Some(count) = count {
            *count += 1;
        }
        match &event {
            Event::Refused { has_receipt: false, .. } => self.count(Loss::Refused),
            Event::Looped => self.count(Loss::Looped),
            Event::Unretained(_) => self.count(Loss::RetainFlag),
            _ => {}
        }
        counter!(names::BRIDGED, "bridge" => self.bridge.name.clone(), "outcome" => outcome).increment(1);
        if let Event::Refused { why, .. } = event
            && let Some(silent) = self.refusals.take(clock::now_ms())
        {
            tracing::warn!(bridge = self.bridge.name, why, silent, "a bridge dropped a message");
        }
    }

    fn set_trouble(&self, trouble: Option<String>) {
        gauge!(names::BRIDGE_CONNECTED, "bridge" => self.bridge.name.clone())
            .set(f64::from(trouble.is_none()));
        self.state.get().trouble = trouble;
    }

    /// Ends both sessions. The bridge may have recreated the local one after its removal had ended it.
    async fn end_sessions(&self) -> io::Result<()> {
        for side in [Side::Local, Side::Remote] {
            let (mut wire, protocol, client_id, login) = self.dial(side).await?;
            if protocol == Protocol::V5 {
                wire.log_in(protocol, client_id, login, WINDOW).await?;
                wire.end(&mut BytesMut::from(&END_OF_SESSION[..])).await?;
            } else {
                wire.log_in_clean(protocol, client_id, login).await?;
                wire.end(&mut BytesMut::from(&DISCONNECT[..])).await?;
            }
        }
        Ok(())
    }
}

/// Builds a SUBSCRIBE that declines retained messages, which would reach the other side's subscribers as if new.
fn subscribe(filters: &[String]) -> Packet {
    let filter = |path: &String| Filter {
        path: path.clone(),
        qos: QoS::AtLeastOnce,
        nolocal: true,
        preserve_retain: true,
        retain_forward_rule: RetainForwardRule::Never,
    };
    // The highest packet id, which a broker assigns to a message last, so that a collision is unlikely.
    Packet::Subscribe(Subscribe {
        pkid: u16::MAX,
        filters: filters.iter().map(filter).collect(),
        properties: None,
    })
}

fn ping(relay: &mut Relay, heard: [Instant; 2]) -> Result<(), String> {
    for side in [Side::Local, Side::Remote] {
        if heard[side as usize].elapsed() > SILENT_MAX {
            return Err(format!("{} has sent nothing for {SILENT_MAX:?}", side.name()));
        }
        relay.to[side as usize].send(&Packet::PingReq(PingReq))?;
    }
    Ok(())
}

fn at(side: Side, error: &io::Error) -> String {
    format!("{}: {error}", side.name())
}
