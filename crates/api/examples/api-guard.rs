//! The API's cases for `make bench-guard`: batches of 1,000 pushes with idempotency keys, from bytes to commands.
#![allow(clippy::print_stdout, reason = "it says which cases there are")]

use cluster_grpc::admin::{Audience, PushBatchRequest, PushRequest, TerminalList, audience::Of};
use cluster_proto::command::CommandBody;
use prost::Message as _;
use rand::{SeedableRng as _, rngs::StdRng};
use standard_push::{Push, Stamp};

const COUNT: usize = 1_000;

/// Runs the case that is named; without an argument, prints their names.
fn main() {
    // Each case first loads the API's descriptors, with a batch of one push.
    match std::env::args().nth(1).as_deref() {
        Some("api_batch") => {
            api::read_batch(&framed(1));
            guard_api_batch(&framed(COUNT));
        }
        Some("api_standard") => {
            api::serve_json_batch(standard_json(1).as_bytes());
            let (commands, response) = guard_api_standard(&standard_json(COUNT));
            assert_eq!(commands.iter().map(CommandBody::pushes).sum::<usize>(), COUNT);
            let response: serde_json::Value = serde_json::from_slice(&response).expect("valid JSON");
            assert_eq!(response["results"].as_array().map(Vec::len), Some(COUNT));
        }
        _ => println!("api_batch\napi_standard"),
    }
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

/// Standard pushes, from their JSON to their bundles, and their results to JSON.
#[inline(never)]
fn guard_api_standard(json: &str) -> (Vec<CommandBody>, Vec<u8>) {
    api::serve_json_batch(json.as_bytes()).expect("every push joins a bundle")
}

fn standard_json(count: usize) -> String {
    let mut random = StdRng::seed_from_u64(0);
    let push = |user: u32| {
        let mut json = String::new();
        Push::new(Stamp { user, number: 0, due_ns: 0 }, None, &mut random).write("shop", &mut json);
        json
    };
    let pushes: Vec<String> = (0..count as u32).map(push).collect();
    format!(r#"{{"requests":[{}]}}"#, pushes.join(","))
}
