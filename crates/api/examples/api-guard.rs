//! The API's case for `make bench-guard`: a batch of 1,000 pushes with idempotency keys, from its bytes to its commands.
#![allow(clippy::print_stdout, reason = "it says which cases there are")]

use cluster_grpc::admin::{Audience, PushBatchRequest, PushRequest, TerminalList, audience::Of};
use prost::Message as _;

const COUNT: usize = 1_000;

/// Runs the case; without an argument, prints its name.
fn main() {
    if std::env::args().nth(1).is_none() {
        return println!("api_batch");
    }
    // Loads the API's descriptors.
    api::read_batch(&framed(1));
    guard_api_batch(&framed(COUNT));
}

#[inline(never)]
fn guard_api_batch(framed: &[u8]) {
    assert_eq!(api::read_batch(framed).map(|commands| commands.len()), Some(COUNT));
}

fn framed(count: usize) -> Vec<u8> {
    let push = |n| PushRequest {
        audience: Some(Audience {
            of: Some(Of::Terminals(TerminalList { ids: vec![format!("terminal-{n:04}")] })),
        }),
        topic: "orders".to_owned(),
        payload: vec![b'.'; 256],
        qos: 1,
        idempotency_key: format!("order-{n:04}"),
        ..Default::default()
    };
    let message = PushBatchRequest { requests: (0..count).map(push).collect() }.encode_to_vec();
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
}
