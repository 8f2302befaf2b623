//! Signing in and out of a shared device, and pushes that wait for a user's next device.

use harness::{
    V5,
    build::Connect,
    client::Client,
    nodes::{EDGE, Nodes, nodes},
    property::{self, id},
    unique,
};
use serde_json::{Value, json};

const NOT_AUTHORIZED: u8 = 0x87;

/// An app of the test's own.
struct Shop<'a> {
    nodes: &'a Nodes,
    app: String,
}

impl<'a> Shop<'a> {
    fn new(nodes: &'a Nodes, alias_change: &str) -> Self {
        let app = unique("shop");
        nodes.command(&["app", "create", &app, "--alias-change", alias_change]);
        Self { nodes, app }
    }

    fn arguments<'b>(&'b self, line: &'b str) -> Vec<&'b str> {
        line.split(' ').chain(["--app", &self.app]).collect()
    }

    fn run(&self, line: &str) -> Value {
        serde_json::from_str(&self.nodes.command(&self.arguments(&format!("{line} --json")))).unwrap()
    }

    #[track_caller]
    fn assert_refused(&self, line: &str, words: &str) {
        let said = self.nodes.refused(&self.arguments(line));
        assert!(said.contains(words), "{said}");
    }

    /// Runs a command that prints a credential for `box`.
    fn credential(&self, line: &str) -> Connect {
        Connect::new(V5, "box").login(&self.app, self.run(line)["token"].as_str().unwrap()).resume()
    }

    fn open(&self, connect: &Connect) -> Client {
        Client::open_with(self.nodes.mqtt(EDGE), connect).0
    }

    fn push(&self, to: &str, payload_and_options: &str) -> Value {
        self.run(&format!("push --to {to} --topic orders --payload {payload_and_options}"))["push"].clone()
    }
}

#[test]
fn the_next_user_gets_nothing_that_was_queued_or_unacknowledged() {
    let nodes = nodes();
    let _steady = nodes.steady();
    for qos in [1, 2] {
        let shop = Shop::new(&nodes, "keep");
        let ada =
            shop.credential("terminal sign-in box --user ada").with(property::two(id::RECEIVE_MAXIMUM, 1));
        let mut old = shop.open(&ada);
        old.subscribe("orders", qos);
        shop.push("alias:ada", &format!("unacknowledged --qos {qos}"));
        old.message();
        shop.push("terminal:box", "queued");

        let bob = shop.credential("terminal sign-in box --user bob");
        old.is_thrown_out(&[NOT_AUTHORIZED]);
        assert_eq!(Client::ask(nodes.mqtt(EDGE), &ada).1.reason, NOT_AUTHORIZED);
        let (mut new, connack) = Client::open_with(nodes.mqtt(EDGE), &bob);
        assert!(!connack.session_present);
        assert_eq!(shop.run("terminal sign-out box --user ada")["signed_out"], false);
        shop.push("topic", "subscribed");
        shop.push("alias:bob", "end");
        assert_eq!(new.texts_until("end"), [""; 0]);
    }
}

#[test]
fn a_backlog_that_takes_several_log_entries_is_settled_when_the_call_returns() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes, "logout");
    let [list, batch] = ["list", "batch"].map(|name| std::env::temp_dir().join(unique(name)));
    let register = |user: &str| {
        let lines: String = (0..63).map(|n| format!("t{n},{user}\n")).collect();
        std::fs::write(&list, format!("id,alias\nbox,{user}\n{lines}")).unwrap();
        nodes.command(&shop.arguments(&format!("terminal register --from-file {}", list.display())));
    };
    register("ada");
    std::fs::write(&batch, "{\"to\": \"all\", \"topic\": \"orders\"}\n".repeat(100)).unwrap();
    nodes.command(&shop.arguments(&format!("push --batch {}", batch.display())));
    let last = shop.push("all", "last");

    register("bob");
    let status = shop.run(&format!("status {last}"));
    assert_eq!([&status["pending"], &status["dropped"]], [0, 64]);
    let mut device = shop.open(&shop.credential("terminal renew box --user bob"));
    shop.push("alias:bob", "end");
    assert_eq!(device.texts_until("end"), [""; 0]);
    [list, batch].into_iter().try_for_each(std::fs::remove_file).unwrap();
}

#[test]
fn a_sign_out_ends_renewals_and_keeps_only_what_describes_the_device() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes, "keep");
    shop.run("terminal register box --tag os=tv");
    shop.run("terminal sign-in box --user ada --tag plan=plus --language pt_br --quiet-hours 22:00-07:00");
    assert_eq!(shop.run("terminal get box")["quiet_hours"], "22:00-07:00");
    let mut device = shop.open(&shop.credential("terminal renew box --user ada"));
    assert_eq!(shop.run("terminal sign-out box")["signed_out"], true);
    device.is_thrown_out(&[NOT_AUTHORIZED]);
    let left = shop.run("terminal get box");
    assert_eq!(
        json!([left["alias"], left["tags"], left["language"], left["quiet_hours"]]),
        json!([null, { "os": "tv" }, "pt-BR", null])
    );
    shop.assert_refused("terminal renew box --user ada", "NOT_SIGNED_IN");
    shop.run("terminal delete box");
    assert_eq!(shop.run("terminal sign-out box --user ada")["signed_out"], false);
    shop.assert_refused("terminal sign-out misspelt", "TERMINAL_NOT_FOUND");
}

#[test]
fn with_the_setting_a_new_alias_signs_out_and_a_late_logout_is_harmless() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes, "logout");
    shop.run("terminal register box --alias ada");
    shop.push("alias:ada", "private");
    shop.run("terminal register box --alias bob");
    let bob = shop.credential("terminal credential box");
    shop.push("alias:bob", "end");
    assert_eq!(shop.run("terminal logout box --alias ada")["taken"], 0);
    assert_eq!(shop.open(&bob).texts_until("end"), [""; 0]);
}

#[test]
fn pushes_wait_for_the_next_device_of_one_user() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes, "logout");
    let first = shop.push("alias:ada", "first --wait-for-device");
    shop.push("alias:ada", "lost");
    shop.push("alias:ada", "second --wait-for-device");
    assert_eq!(shop.run(&format!("status {first}"))["waits_for_device"], true);
    let ada = shop.credential("terminal sign-in box --user ada");
    shop.push("alias:ada", "end --wait-for-device");
    assert_eq!(shop.open(&ada).texts_until("end"), ["first", "second"]);
    shop.assert_refused("push --to all --topic orders --wait-for-device", "one user");
    shop.assert_refused("push --to alias:bob --topic orders --wait-for-device --qos 0", "cannot wait");
}

#[test]
fn a_change_of_user_is_not_explained_as_a_revocation() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes, "keep");
    shop.run("terminal sign-in box --user ada");
    shop.run("terminal sign-in box --user bob");
    let push = shop.push("alias:bob", "order");
    let words = nodes.command(&shop.arguments(&format!("explain {push} box")));
    assert!(words.contains("since its user changed") && !words.contains("is revoked"), "{words}");
}

#[test]
fn explain_says_that_a_push_has_no_audience_yet() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let (id, to) = (nodes.registered("box"), format!("alias:{}", unique("ada")));
    let at = format!("{:.0}", jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1));
    for options in [&["--wait-for-device"][..], &["--late-audience", "--at", &at]] {
        let push = nodes.push(&to, &[&["--title", "Welcome"][..], options].concat());
        let explained = nodes.command(&["explain", &push.to_string(), &id]);
        assert!(
            explained.contains("audience not evaluated yet\nthe push has no audience yet"),
            "{explained}"
        );
    }
}
