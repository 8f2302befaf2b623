//! Tests webhooks against a receiver that verifies signatures and fails now and then.

use std::collections::HashSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use harness::{
    http::{Request, Response},
    mock_server::MockServer,
};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_gets_every_receipt_signed_and_in_order_over_failures_and_the_loss_of_the_leader() {
    let settings = "[webhook]\nretry_min = \"50ms\"\nretry_max = \"400ms\"\n";
    let mut world = World::start(3, settings);
    world.register(70).await;
    let _online: Vec<_> = (0..8).map(|n| world.connect(n)).collect();
    let receiver = Receiver::start();
    let set = |url: String| SetWebhookRequest { url, expand: true, ..Default::default() };
    let refused = world.set_webhook(set("http://192.0.2.1/hook".into())).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(refused.message().contains("https"), "{refused}");
    assert_eq!(world.webhook().await.unwrap_err().code(), Code::NotFound);
    let secret = world.set_webhook(set(receiver.url())).await.unwrap();
    let again = world.set_webhook(set(receiver.url())).await.unwrap();
    assert!(secret.starts_with("whsec_") && again.is_empty(), "it is shown once");
    receiver.expect(&secret);
    let mut pushes = Vec::new();
    for n in 0..6 {
        pushes.push(world.push("all", 600_000, 1).await);
        pushes.push(world.push("terminal:tv-1,tv-60", 600_000, 0).await);
        if n == 2 {
            until("some were posted", async || receiver.taken() > 0).await;
            let leader = world.back_end.leader().await.unwrap();
            println!("kill node {leader}, the leader");
            world.site.kill(leader);
        }
    }
    for push in &pushes {
        until_posted(&world, &receiver, *push).await;
    }
    assert!(receiver.failed() > 0, "no post was answered with a failure");
    until("the place is committed, and there is no lag", async || {
        let webhook = world.webhook().await.unwrap();
        webhook.lag_ms == 0 && webhook.failures == 0 && webhook.cursor == receiver.cursor()
    })
    .await;
    // A receiver that is down is tried again, and says so; one that is gone is not.
    receiver.answer(503);
    pushes.push(world.push("terminal:tv-60", 600_000, 0).await);
    until("failures are reported", async || {
        let webhook = world.webhook().await.unwrap();
        webhook.failures >= 2 && webhook.last_error.contains("503") && webhook.lag_ms > 0
    })
    .await;
    world.the_former_leader_tells_nothing_of_its_webhook().await;
    receiver.answer(410);
    until("it is gone", async || world.webhook().await.unwrap().gone).await;
    receiver.answer(204);
    // Set again, it goes on where it was.
    world.set_webhook(set(receiver.url())).await.unwrap();
    let last = *pushes.last().unwrap();
    until("what was missed is posted", async || receiver.posted(last) == world.stands(last).await).await;
    remove_webhook(&world).await;
    for node in &world.site.cluster.nodes {
        let log = node.log().unwrap();
        assert!(!log.contains(&secret["whsec_".len()..]), "node {} logged the secret", node.id);
    }
    world.site.finish();
}

/// The receiver has all receipts of a push, which the eight terminals that are online have answered.
async fn until_posted(world: &World, receiver: &Receiver, push: u64) {
    until(&format!("all receipts of push {push} were posted"), async || {
        let stands = world.stands(push).await;
        let online = stands.get("delivered").map_or(0, |ids| ids.iter().filter(|id| number(id) < 8).count());
        stands == receiver.posted(push) && (online == 8 || stands.contains_key("dropped"))
    })
    .await;
}

async fn remove_webhook(world: &World) {
    let removed = world.back_end.call(WebhookRequest::default(), |channel, request| async move {
        AppsClient::new(channel).remove_webhook(request).await
    });
    removed.await.unwrap();
    assert_eq!(world.webhook().await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_respects_the_retry_after_that_the_old_one_received() {
    let mut world = World::start(3, "");
    world.register(1).await;
    let receiver = Receiver::start();
    receiver.answer_later("600");
    world.set_webhook(SetWebhookRequest { url: receiver.url(), ..Default::default() }).await.unwrap();
    world.push("terminal:tv-0", 600_000, 0).await;
    let is_waiting =
        async |world: &World| world.webhook().await.unwrap().next_attempt_ms > now_ms() + 500_000;
    until("the leader waits", async || is_waiting(&world).await).await;
    let leader = world.back_end.leader().await.unwrap();
    world.site.kill(leader);
    until("the new leader waits", async || is_waiting(&world).await).await;
    assert_eq!(receiver.posts.lock().unwrap().tries, 1);
    world.site.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_gets_the_states_it_wants_as_sets_and_is_left_alone_for_as_long_as_it_says() {
    let settings = "[webhook]\nretry_min = \"50ms\"\nretry_max = \"100ms\"\n";
    let world = World::start(1, settings);
    world.register(6).await;
    let receiver = Receiver::start();
    let states = ["delivered", "dropped"].map(str::to_owned);
    let request = SetWebhookRequest { url: receiver.url(), states: states.into(), ..Default::default() };
    receiver.expect(&world.set_webhook(request.clone()).await.unwrap());
    let _online: Vec<_> = (0..3).map(|n| world.connect(n)).collect();
    let acknowledged = world.push("all", 600_000, 1).await;
    until("three have it", async || world.targets(acknowledged, TargetState::Delivered).await.len() == 3)
        .await;
    let expired = world.push("terminal:tv-4", 300, 1).await;
    until("it is expired", async || !world.targets(expired, TargetState::Expired).await.is_empty()).await;
    let dropped = world.push("terminal:tv-4,tv-5", 600_000, 0).await;
    for (push, state, ids) in [(acknowledged, "delivered", 0..3), (dropped, "dropped", 4..6)] {
        let mut numbers = BTreeSet::new();
        for n in ids {
            numbers.insert(world.number(n).await);
        }
        let expected = BTreeMap::from([(state.to_owned(), numbers)]);
        until(&format!("push {push} is posted"), async || receiver.posted(push) == expected).await;
    }
    assert!(receiver.posted(expired).is_empty(), "a state that it does not want");

    // Far beyond the longest pause of ours, and within the longest that a receiver may ask for.
    for (seconds, at_least_s, at_most_s) in [("600", 500, 600), ("1000000", 3_000, 3_600)] {
        receiver.answer_later(seconds);
        world.push("terminal:tv-5", 600_000, 0).await;
        // Set again, it is asked at once.
        world.set_webhook(request.clone()).await.unwrap();
        until(&format!("it is left alone for {seconds} s"), async || {
            let pause_ms = world.webhook().await.unwrap().next_attempt_ms.saturating_sub(now_ms());
            (at_least_s * 1_000..=at_most_s * 1_000).contains(&pause_ms)
        })
        .await;
    }
    receiver.answer(204);
    let node = &world.site.cluster.nodes[0];
    until("the level is reached", async || node.metric("carillon_level").await.unwrap() >= 7.0).await;
    let secret = world.set_webhook(SetWebhookRequest { new_secret: true, ..request }).await.unwrap();
    until("all is taken with the old secret", async || world.webhook().await.unwrap().lag_ms == 0).await;
    receiver.expect(&secret);
    receiver.answer(204);
    world.push("terminal:tv-5", 600_000, 0).await;
    until("all is taken with the new one", async || world.webhook().await.unwrap().lag_ms == 0).await;
    assert!(world.webhook().await.unwrap().old_secret_until_ms > now_ms());
    world.site.finish();
}

impl World {
    /// The secret, if a new one was made.
    async fn set_webhook(&self, request: SetWebhookRequest) -> Result<String, Status> {
        let answer = self.back_end.call(request, |channel, request| async move {
            AppsClient::new(channel).set_webhook(request).await
        });
        Ok(answer.await?.secret)
    }

    async fn the_former_leader_tells_nothing_of_its_webhook(&self) {
        let leader = self.back_end.leader().await.unwrap();
        let node = |is_wanted: &dyn Fn(&Node) -> bool| {
            self.site.cluster.nodes.iter().find(|n| is_wanted(n)).unwrap()
        };
        let (former, next) = (node(&|n| n.id == leader), node(&|n| n.id != leader && n.is_running()));
        let gauges = ["failures", "lag_ms"].map(|name| format!("carillon_webhook_{name}{{app=\"1\"}}"));
        for gauge in &gauges {
            until(&format!("{gauge} says how it goes"), async || former.metric(gauge).await.unwrap() > 0.0)
                .await;
        }
        let transfer = self.back_end.call(NodeRequest { id: next.id }, |channel, request| async move {
            ClusterClient::new(channel).transfer_leader(request).await
        });
        transfer.await.unwrap();
        for gauge in &gauges {
            until(&format!("{gauge} is over"), async || former.metric(gauge).await.unwrap() == 0.0).await;
        }
    }

    async fn webhook(&self) -> Result<Webhook, Status> {
        let answer = self.back_end.call(WebhookRequest::default(), |channel, request| async move {
            AppsClient::new(channel).get_webhook(request).await
        });
        answer.await
    }
}

/// An HTTP server that takes posts, and fails every third try.
struct Receiver {
    server: MockServer,
    posts: Arc<Mutex<Posts>>,
}

#[derive(Default)]
struct Posts {
    secret: Vec<u8>,
    /// Answered to everything; 0: as it comes.
    answer: u16,
    /// With `Retry-After`.
    later: Option<&'static str>,
    tries: usize,
    taken: usize,
    failed: usize,
    last_index: u64,
    cursor: String,
    ids: BTreeMap<(u64, String), BTreeSet<Id>>,
    /// Which receipts were taken, to tell those that come again from those that come late.
    seen: HashSet<String>,
}

impl Receiver {
    fn start() -> Self {
        let posts = Arc::new(Mutex::new(Posts { answer: 503, ..Posts::default() }));
        let shared = posts.clone();
        let server = MockServer::start(move |post| {
            let mut posts = shared.lock().unwrap();
            let response = Response::new(posts.take(post));
            posts
                .later
                .into_iter()
                .fold(response, |response, seconds| response.with_header("retry-after", seconds))
        });
        Self { server, posts }
    }

    fn url(&self) -> String {
        format!("http://{}/hook?a=b", self.server.address)
    }

    /// Verifies with this from now on, and takes posts.
    fn expect(&self, secret: &str) {
        let mut posts = self.posts.lock().unwrap();
        posts.secret = STANDARD.decode(&secret["whsec_".len()..]).unwrap();
        posts.answer = 0;
    }

    fn answer(&self, status: u16) {
        let mut posts = self.posts.lock().unwrap();
        (posts.answer, posts.later) = (status, None);
    }

    fn answer_later(&self, seconds: &'static str) {
        let mut posts = self.posts.lock().unwrap();
        (posts.answer, posts.later) = (503, Some(seconds));
    }

    fn taken(&self) -> usize {
        self.posts.lock().unwrap().taken
    }

    fn failed(&self) -> usize {
        self.posts.lock().unwrap().failed
    }

    fn cursor(&self) -> String {
        self.posts.lock().unwrap().cursor.clone()
    }

    fn posted(&self, push: u64) -> BTreeMap<String, BTreeSet<Id>> {
        by_state(&self.posts.lock().unwrap().ids, push)
    }
}

impl Posts {
    fn take(&mut self, post: &Request) -> u16 {
        let (header, body) = (|name| post.header(name).unwrap(), &post.body[..]);
        self.tries += 1;
        if self.answer != 0 && self.answer != 204 {
            return self.answer;
        }
        // As a receiver verifies: over id, time and body, with the time not far off.
        let (id, timestamp) = (header("webhook-id"), header("webhook-timestamp"));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        assert!(now.abs_diff(timestamp.parse().unwrap()) < 60);
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &self.secret);
        let signed = [format!("{id}.{timestamp}.").as_bytes(), body].concat();
        let is_signed = header("webhook-signature").split(' ').any(|signature| {
            let signature = STANDARD.decode(signature.strip_prefix("v1,").unwrap()).unwrap();
            ring::hmac::verify(&key, &signed, &signature).is_ok()
        });
        assert!(is_signed, "no signature verifies");
        if self.answer == 0 && self.tries.is_multiple_of(3) {
            self.failed += 1;
            return [500, 302, 429][self.failed % 3];
        }
        let body: serde_json::Value = serde_json::from_slice(body).unwrap();
        for receipt in body["data"]["receipts"].as_array().unwrap() {
            let index = receipt["log_index"].as_u64().unwrap();
            let is_new = self.seen.insert(receipt.to_string());
            // Posted again after the loss of a leader, perhaps; never late.
            assert!(
                !is_new || index >= self.last_index,
                "{receipt} comes after log index {}",
                self.last_index
            );
            self.last_index = self.last_index.max(index);
            let (push, state) = (receipt["push"].as_u64().unwrap(), receipt["state"].as_str().unwrap());
            let ids = receipt["ids"].as_array().into_iter().flatten();
            let ids = ids.map(|id| id.as_str().unwrap().to_owned());
            let set = receipt["set"].as_str().map(|set| STANDARD.decode(set).unwrap());
            let set = set.map(|set| RoaringBitmap::deserialize_from(&set[..]).unwrap()).into_iter().flatten();
            let posted = self.ids.entry((push, state.to_owned())).or_default();
            posted.extend(ids.chain(set.map(|no| format!("#{no}"))));
            if state == "accepted" {
                self.ids.remove(&(push, state.to_owned()));
            }
        }
        body["data"]["cursor"].as_str().unwrap().clone_into(&mut self.cursor);
        self.taken += 1;
        204
    }
}
