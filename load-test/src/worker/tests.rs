//! Tests a worker without a coordinator, against a broker that sends each client its own messages back.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
};

use super::*;
use crate::step::{
    Connect, Farewell, Filter, Group, GroupName, Hears, Pace, Publish, Step, Tally, Target, Topic, Transport,
    Version,
};

/// Only a step that never ends reaches this limit.
const LIMIT: Duration = Duration::from_secs(20);

/// Serves one client with a minimal MQTT 3.1.1, until it sends DISCONNECT.
fn echo(mut client: TcpStream) -> io::Result<()> {
    loop {
        let mut head = [0; 2];
        client.read_exact(&mut head)?;
        let mut body = vec![0; usize::from(head[1])];
        client.read_exact(&mut body)?;
        let answer = match head[0] >> 4 {
            1 => vec![0x20, 2, 0, 0],
            3 => [&head[..], &body].concat(),
            8 => vec![0x90, 3, body[0], body[1], 0],
            14 => return Ok(()),
            _ => Vec::new(),
        };
        client.write_all(&answer)?;
    }
}

fn broker() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("listen");
    let address = listener.local_addr().expect("an address");
    // Ends with the process.
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(|| echo(client));
        }
    });
    address
}

/// Returns a worker with two clients that publish to themselves.
fn worker(address: SocketAddr) -> Worker {
    let target = Target {
        addresses: vec![address],
        transport: Transport::Tcp,
        version: Version::V3,
        keep_alive_s: 60,
        source: None,
        credentials: None,
    };
    let group = Group {
        name: GroupName::Publishers,
        numbers: 0..2,
        id: "c{n}".into(),
        first_credential: 0,
        filter: Some(Filter { filter: "t/{n}".into(), qos: 0 }),
        hears: Hears::Own,
        topic: Some(Topic { topic: "t/{n}".into(), qos: 0, copies: 1 }),
    };
    let assignment =
        Assignment { target, groups: vec![group], publishers: 2, payload_len: 50, read_delay_us: 0 };
    Worker::new(&assignment).expect("a worker")
}

fn does(worker: &mut Worker, step: Step) -> Tally {
    worker.steps.begin(step).expect("a step that is possible");
    let limit_ns = now_ns() + LIMIT.as_nanos() as u64;
    while now_ns() < limit_ns {
        if let Some(Answer::Done(tally)) = worker.turn().expect("a turn") {
            return *tally;
        }
    }
    panic!("the step does not end")
}

#[test]
fn clients_connect_publish_hear_everything_and_leave() {
    let mut worker = worker(broker());
    let group = GroupName::Publishers;
    let connect =
        Connect { group, per_second: None, at_once: 1, clean: true, subscribe: true, as_library: false };
    let connected = does(&mut worker, Step::Connect(connect));
    assert_eq!((connected.connected, connected.subscribed, connected.connecting.count()), (2, 2, 2));

    let publish = Publish { seconds: 60.0, messages_each: Some(100), pace: Pace::Outstanding(8) };
    let published = does(&mut worker, Step::Publish(publish));
    assert_eq!(published.published, 200);
    assert_eq!(published.sent, [100, 100]);

    let drained = does(&mut worker, Step::Drain { sent: published.sent, patience_s: 60.0 });
    assert_eq!((published.received + drained.received, drained.missing), (200, 0));
    assert_eq!(published.latency.count() + drained.latency.count(), 200);

    let churn = Step::Churn { group, seconds: 0.05, at_once: 2, per_second: None };
    let churned = does(&mut worker, churn);
    assert!(churned.connected >= 2 && churned.failed.is_empty(), "{churned:?}");

    let connect =
        Connect { group, per_second: None, at_once: 9, clean: true, subscribe: false, as_library: false };
    does(&mut worker, Step::Connect(connect));
    let left = does(&mut worker, Step::Disconnect { group, how: Farewell::Disconnect });
    assert!(left.lost.is_empty() && left.failed.is_empty(), "{left:?}");
    assert_eq!(worker.steps.fleet.connected, 0);
}

#[test]
fn a_broker_that_is_not_there_is_tried_so_often_and_counted() {
    // The listener is closed at once, so the address refuses connections.
    let listener = TcpListener::bind("127.0.0.1:0").expect("listen");
    let address = listener.local_addr().expect("an address");
    drop(listener);
    let connect = Connect {
        group: GroupName::Publishers,
        per_second: None,
        at_once: 2,
        clean: true,
        subscribe: true,
        as_library: false,
    };
    let tally = does(&mut worker(address), Step::Connect(connect));
    assert_eq!(tally.failed.into_iter().collect::<Vec<_>>(), [("connection refused".to_owned(), 10)]);
}

#[test]
fn a_client_that_is_lost_at_the_end_of_a_hold_reconnects_in_the_following_drain() {
    let mut worker = worker(broker());
    let connect = Connect {
        group: GroupName::Publishers,
        per_second: None,
        at_once: 2,
        clean: true,
        subscribe: true,
        as_library: false,
    };
    does(&mut worker, Step::Connect(connect));
    does(&mut worker, Step::Hold { seconds: 0.0, reconnect: true });
    worker.steps.fleet.end(0, &io::ErrorKind::UnexpectedEof.into());
    assert_eq!(worker.steps.fleet.connected, 1);

    let drain = Step::Drain { sent: vec![1, 0], patience_s: 60.0 };
    worker.steps.begin(drain).expect("a step that is possible");
    let limit_ns = now_ns() + LIMIT.as_nanos() as u64;
    while worker.steps.fleet.connected < 2 {
        assert!(now_ns() < limit_ns, "it does not come back");
        worker.turn().expect("a turn");
    }
}
