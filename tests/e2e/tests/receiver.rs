//! A receiver for webhooks, which can limit the size of a request.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard},
    thread,
};

use serde_json::{Value, json};

/// Refuses a body over its limit, and accepts any other. The result of a wake is its token, up to a dot.
pub(crate) struct Receiver {
    pub(crate) url: String,
    state: Arc<Mutex<Received>>,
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
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(Received { limit, refusal: 413, ..Received::default() }));
        let shared = Arc::clone(&state);
        thread::spawn(move || listener.incoming().flatten().filter_map(|tcp| answer(tcp, &shared)).count());
        Self { url, state }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, Received> {
        self.state.lock().unwrap()
    }

    /// The entries of this list in all accepted posts.
    pub(crate) fn entries(&self, list: &str) -> Vec<Value> {
        self.state().accepted.iter().filter_map(|data| data[list].as_array()).flatten().cloned().collect()
    }
}

/// `None` if the connection broke.
fn answer(tcp: TcpStream, state: &Mutex<Received>) -> Option<()> {
    let mut tcp = BufReader::new(tcp);
    let head: Vec<_> = tcp.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
    let mut body = vec![0; head.iter().find_map(|line| line.strip_prefix("content-length: "))?.parse().ok()?];
    tcp.read_exact(&mut body).ok()?;
    let mut state = state.lock().unwrap();
    let (status, reply) = if body.len() > state.limit {
        state.refused += 1;
        (state.refusal, String::new())
    } else {
        let data = serde_json::from_slice::<Value>(&body).unwrap()["data"].take();
        let reply = data["wakes"].as_array().map(|wakes| (200, results(wakes)));
        state.accepted.push(data);
        reply.unwrap_or((204, String::new()))
    };
    let len = reply.len();
    write!(tcp.get_mut(), "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {len}\r\n\r\n{reply}")
        .ok()
}

fn results(wakes: &[Value]) -> String {
    let result = |wake: &Value| json!({ "key": wake["key"], "result": wake["token"].as_str().unwrap().split('.').next() });
    json!({ "results": wakes.iter().map(result).collect::<Value>() }).to_string()
}
