//! A receiver for webhooks, which can limit the size of a request.

use std::sync::{Arc, Mutex, MutexGuard};

use harness::{
    http::{Request, Response},
    mock_server::MockServer,
};
use serde_json::{Value, json};

/// Refuses a body over its limit, and accepts any other. The result of a wake is its token, up to a dot.
pub(crate) struct Receiver {
    pub(crate) url: String,
    state: Arc<Mutex<Received>>,
    _server: MockServer,
}

#[derive(Default)]
pub(crate) struct Received {
    pub(crate) limit: usize,
    pub(crate) refusal: u16,
    pub(crate) refused: usize,
    /// The `data` of each post.
    pub(crate) accepted: Vec<Value>,
}

impl Receiver {
    pub(crate) fn new(limit: usize) -> Self {
        let state = Arc::new(Mutex::new(Received { limit, refusal: 413, ..Received::default() }));
        let shared = Arc::clone(&state);
        let server = MockServer::start(move |post| shared.lock().unwrap().respond(post));
        Self { url: server.url(), state, _server: server }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, Received> {
        self.state.lock().unwrap()
    }

    /// The entries of this list in all accepted posts.
    pub(crate) fn entries(&self, list: &str) -> Vec<Value> {
        self.state().accepted.iter().filter_map(|data| data[list].as_array()).flatten().cloned().collect()
    }
}

impl Received {
    fn respond(&mut self, post: &Request) -> Response {
        if post.body.len() > self.limit {
            self.refused += 1;
            return Response::new(self.refusal);
        }
        let data = post.json()["data"].take();
        let response = data["wakes"].as_array().map(|wakes| Response::new(200).with_body(results(wakes)));
        self.accepted.push(data);
        response.unwrap_or_else(|| Response::new(204))
    }
}

fn results(wakes: &[Value]) -> String {
    let result = |wake: &Value| json!({ "key": wake["key"], "result": wake["token"].as_str().unwrap().split('.').next() });
    json!({ "results": wakes.iter().map(result).collect::<Value>() }).to_string()
}
