//! An app moves in from another push service: imported devices, native addresses and the webhook's channels.

use std::{collections::BTreeSet, fs, ops::Deref};

use chaos_tests::phones::{register, set_services};
use cluster_grpc::admin::{ExportDevicesRequest, Notification, PushRequest, wakes_client::WakesClient};
use harness::{back_end::expression, eventually, site::Site};
use serde_json::{Value, json};
use wake_mocks::{Device, Kind, Mock, Received, Script};

use crate::receiver::Receiver;

const HEADER: &str =
    "id,identifier,language,device_type,tags,invalid_identifier,external_user_id,web_auth,web_p256";

/// A cluster with mock push services.
struct Wakes {
    site: Site,
    mock: Mock,
    /// Receives fallbacks, and the wakes for other vendors.
    receiver: Receiver,
}

impl Wakes {
    async fn start(nodes: u64) -> Self {
        let mock = Mock::start();
        let settings = format!("{}[webhook]\nallow_http = true\n", mock.node_config());
        let site = Site::with(nodes, 0).anonymous().settings(&settings).start();
        site.wait_for_level();
        set_services(&site.cluster, &mock, "default").await.unwrap();
        Self { site, mock, receiver: Receiver::new(usize::MAX) }
    }

    fn notify(&self, options: &str) -> u64 {
        self.json(&format!("push --title Hello {options}"))["push"].as_u64().unwrap()
    }

    /// Returns the status once so many terminals are woken or unwakeable.
    fn marked(&self, push: u64, count: usize) -> Value {
        let status = || self.json(&format!("status {push}"));
        let marks = |wake: &Value| wake["woken"].as_u64().unwrap() + wake["unwakeable"].as_u64().unwrap();
        eventually("all terminals have a mark", || marks(&status()["wake"]) == count as u64);
        assert_eq!(self.mock.violations(), [""; 0]);
        status()
    }

    /// Waits until the fallback has posted everything, and returns the terminals.
    fn handed_over(&self, push: u64) -> BTreeSet<String> {
        let fallback = || self.json(&format!("status {push}"))["fallback"].take();
        eventually("the deadline has passed", || fallback()["waiting"] == false);
        let items =
            || Vec::from_iter(self.receiver.entries("items").into_iter().filter(|it| it["push"] == push));
        let count = fallback()["handed_over"].take();
        eventually("the items are posted", || count == items().len());
        items().iter().map(|item| item["terminal"].as_str().unwrap().to_owned()).collect()
    }
}

impl Deref for Wakes {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

/// A row of OneSignal's export, and its device.
struct Installed {
    id: String,
    device: Device,
    title: &'static str,
    is_subscribed: bool,
    is_uninstalled: bool,
    is_updated: bool,
}

impl Installed {
    fn new(mock: &Mock, n: usize) -> Self {
        let device = mock.device([Kind::Apns, Kind::Fcm, Kind::WebPush, Kind::Fcm][n % 4]);
        let is_uninstalled = n % 50 == 7;
        device.always(if is_uninstalled { Script::Gone } else { Script::Accept });
        let title = if n.is_multiple_of(5) { "Hola" } else { "Hello" };
        let is_updated = n.is_multiple_of(3) && !is_uninstalled;
        Self {
            id: format!("device-{n}"),
            device,
            title,
            is_subscribed: n % 10 != 1,
            is_uninstalled,
            is_updated,
        }
    }

    fn row(&self) -> String {
        let Self { id, device, .. } = self;
        let (identifier, device_type, keys) = match device.kind() {
            Kind::Apns => (device.token().to_owned(), 0, ",".to_owned()),
            Kind::Fcm => (device.token().to_owned(), 1, ",".to_owned()),
            _ => (device.endpoint(), 5, format!("{},{}", device.auth(), device.p256dh())),
        };
        let language = if self.title == "Hola" { "es" } else { "en" };
        let invalid = if self.is_subscribed { "f" } else { "t" };
        format!(
            r#"{id},{identifier},{language},{device_type},"{{""plan"":""gold""}}",{invalid},user-of-{id},{keys}"#
        )
    }
}

/// Returns the push and the title that a device shows for a wake, and whether a Carillon library shows it.
fn shown(wake: &Received) -> Value {
    let native = wake.native();
    match native.get("carillon_id") {
        Some(id) => json!([id, native.get("title").unwrap_or(&native["aps"]["alert"]["title"]), false]),
        None => json!([wake.envelope["id"], wake.envelope["notification"]["title"], true]),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_imported_devices_show_each_push_once_while_a_third_of_them_is_updated() {
    let site = Wakes::start(3).await;
    site.json(&format!("webhook set --fallback {}", site.receiver.url));
    let all: Vec<_> = (0..1_000).map(|n| Installed::new(&site.mock, n)).collect();
    let ids = |is_meant: fn(&Installed) -> bool| {
        BTreeSet::from_iter(all.iter().filter(|it| it.is_subscribed && is_meant(it)).map(|it| it.id.clone()))
    };
    let (subscribed, uninstalled, updated) =
        (ids(|_| true), ids(|it| it.is_uninstalled), ids(|it| it.is_updated));
    let rows: Vec<_> = all.iter().map(Installed::row).collect();
    let import = format!("import {}", site.file("export.csv", &format!("{HEADER}\n{}\n", rows.join("\n"))));
    assert_eq!(site.json(&format!("{import} --dry-run"))["opted_out"], all.len() - subscribed.len());
    assert_eq!(site.json(&import)["imported"]["added"], all.len());

    let options = r#"--to tag:plan=gold --body Text --texts {"es":{"title":"Hola","body":"Texto"}} --wake --fallback-after 15s"#;
    let first = site.notify(options);
    let status = site.marked(first, subscribed.len());
    assert_eq!([&status["sent"], &status["delivered"]], [subscribed.len() - uninstalled.len(), 0]);
    let explained = site.json(&format!("explain {first} device-0")).to_string();
    assert!(explained.contains("native address") && explained.contains("text: es"), "{explained}");

    let back_end = site.back_end();
    for it in all.iter().filter(|it| it.is_updated) {
        register(&back_end, "default", &it.id, &it.device).await.unwrap();
    }
    let again = site.json(&import)["imported"].take();
    let libraries = all.iter().filter(|it| it.is_updated).count();
    assert_eq!([&again["have_library"], &again["unchanged"]], [libraries, all.len() - libraries]);

    let second = site.notify(options);
    let status = site.marked(second, subscribed.len());
    // No library reports here, so the updated devices stay pending.
    let unreached = &uninstalled | &updated;
    assert_eq!([&status["sent"], &status["pending"]], [subscribed.len() - unreached.len(), unreached.len()]);
    assert_eq!(site.handed_over(first), uninstalled);
    assert_eq!(site.handed_over(second), unreached);
    for it in &all {
        let both = [
            json!([first.to_string(), it.title, false]),
            json!([second.to_string(), it.title, it.is_updated]),
        ];
        let expected = if it.is_subscribed && !it.is_uninstalled { &both[..] } else { &[] };
        assert_eq!(it.device.received().iter().map(shown).collect::<Vec<_>>(), expected, "{}", it.id);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_faulty_file_imports_nothing_and_an_export_imports_the_same_devices() {
    let site = Wakes::start(1).await;
    let token = site.mock.device(Kind::Apns).token().to_owned();
    let table = format!("id,apns,user,language,plan\nphone,{token},ann,de,gold\n");
    let faulty = site.file("faulty.csv", &format!("{table}other,xyz,bob,de,gold\n"));
    site.refuses(&format!("import {faulty}"), "line 3, column 2 (apns)");
    site.fails("terminal get phone");

    site.json(&format!("import {faulty} --skip-faults"));
    assert_eq!(site.json(&format!("terminal find --apns {token}"))["alias"], "ann");
    site.json("terminal sign-in phone --user ann --tag cart=wine");
    let [first, second] = ["first", "second"].map(|name| site.dir.join(name).display().to_string());
    site.json(&format!("terminal export --out {first}"));
    site.json("app create copy");
    site.json(&format!("import {first} --app copy"));
    site.json(&format!("terminal export --out {second} --app copy"));
    let [first, second] = [first, second].map(|path| fs::read_to_string(path).unwrap());
    assert!(first == second && first.contains(&token), "{first}{second}");
    assert_eq!(site.json("user get ann --app copy")["tags"], json!({ "plan": "gold" }));
    site.json("terminal sign-in phone --user bob --app copy");
    let phone = site.json("terminal get phone --app copy").to_string();
    assert!(!phone.contains("gold") && !phone.contains("wine"), "{phone}");

    let back_end = site.back_end();
    for (after, len) in [("", 1), ("phone", 0)] {
        let request = ExportDevicesRequest { after: after.to_owned(), ..Default::default() };
        let page = back_end.call(request, |channel, request| async move {
            WakesClient::new(channel).export_devices_page(request).await
        });
        assert_eq!(page.await.unwrap().devices.len(), len);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_device_that_has_lost_its_permission_gets_the_fallback_and_a_repeated_token_causes_none() {
    let site = Wakes::start(1).await;
    site.json(&format!("webhook set --fallback {}", site.receiver.url));
    let [muted, shared] = [Kind::Apns; 2].map(|kind| site.mock.device(kind));
    let import = |state: &str| {
        let (muted, shared) = (muted.token(), shared.token());
        let text = format!(
            "id,identifier,device_type,invalid_identifier,notification_types\n\
             muted,{muted},0,{state}\nold,{shared},0,f,1\nnew,{shared},0,f,1\n"
        );
        site.json(&format!("import {}", site.file("export.csv", &text)))["imported"].take()
    };
    assert_eq!(import("f,1")["added"], 2);
    assert_eq!(import("t,0")["removed_addresses"], 1);
    let push = site.notify("--to all --wake --fallback-after 3s");
    assert_eq!(site.marked(push, 2)["sent"], 1);
    assert_eq!(site.handed_over(push), BTreeSet::from(["muted".to_owned()]));
    assert_eq!([muted, shared].map(|device| device.received().len()), [0, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_that_moves_between_ids_reaches_its_phone_once_and_causes_no_fallback() {
    let site = Wakes::start(1).await;
    site.json(&format!("webhook set --fallback {}", site.receiver.url));
    let phone = site.mock.device(Kind::Apns);
    let import = |rows: &[(&str, &str)]| {
        let rows = rows.iter().map(|(id, state)| {
            format!("{id},{},0,{state}\n", if *state == "f,1" { phone.token() } else { "" })
        });
        let text = format!(
            "id,identifier,device_type,invalid_identifier,notification_types\n{}",
            rows.collect::<String>()
        );
        site.json(&format!("import {}", site.file("export.csv", &text)))["imported"].take()
    };
    let ids: Vec<_> = (0..1_000).map(|n| format!("gone-{n}")).collect();
    let gone = ids.iter().map(|id| (id.as_str(), "t,0"));
    let returning: Vec<_> = [("old", "f,1")].into_iter().chain(gone).chain([("new", "t,0")]).collect();

    import(&[("old", "f,1")]);
    for (rows, count, shown) in [(&[("new", "f,1")][..], "duplicates", 1), (&returning, "changed", 2)] {
        assert_eq!(import(rows)[count], 1);
        let push = site.notify("--to all --wake --fallback-after 3s");
        assert_eq!(site.marked(push, 2)["sent"], 1);
        assert_eq!(site.handed_over(push), BTreeSet::new());
        assert_eq!(phone.received().len(), shown);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notification_that_could_wake_warns_until_the_app_wakes_by_default() {
    let site = Wakes::start(1).await;
    let device = site.mock.device(Kind::Fcm);
    site.json("terminal register phone");
    site.json(&format!("terminal address phone --fcm {} --native", device.token()));
    let notification = Some(Box::new(Notification { title: "Hello".to_owned(), ..Default::default() }));
    let request =
        PushRequest { audience: Some(expression("all")), qos: 1, notification, ..Default::default() };
    let back_end = site.back_end();
    let at_once = back_end.push(PushRequest { now_or_never: true, ..request.clone() }).await.unwrap();
    assert!(at_once.warnings.concat().contains("no native address"), "{at_once:?}");
    let silent = back_end.push(request).await.unwrap();
    assert!(silent.warnings.concat().contains("--default-wake"), "{silent:?}");
    assert!(site.json(&format!("explain {} phone", silent.push)).to_string().contains("without waking"));

    site.json("app update default --default-wake on");
    site.notify("--to all --no-wake");
    let push = site.notify("--to all");
    assert_eq!(site.marked(push, 1)["sent"], 1);
    let [wake] = &device.received()[..] else { panic!("the phone was not woken once") };
    assert_eq!(wake.native()["carillon_id"], push.to_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn native_addresses_count_for_a_stage_and_a_breakdown_as_their_services_respond() {
    let site = Wakes::start(1).await;
    let device = site.mock.device(Kind::Apns);
    site.json(&format!("import {}", site.file("table.csv", &format!("id,apns\nphone,{}", device.token()))));
    let accepted = site.notify("--to all --wake");
    site.marked(accepted, 1);
    assert_eq!(site.json(&format!("explain {accepted}"))["lacking"], 0);

    // A native address rejects a signal.
    let rejected = site.notify("--to all --wake-form signal --stages 99.99%/1s/90%,100%");
    let is_held = || site.json(&format!("status {rejected}"))["release"]["phase"] == "held-low";
    eventually("the push is held", is_held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recall_wakes_only_the_phones_that_can_remove_the_notification() {
    let site = Wakes::start(1).await;
    let [phone, browser, native] = [Kind::Apns, Kind::WebPush, Kind::Fcm].map(|kind| site.mock.device(kind));
    let back_end = site.back_end();
    for (id, device) in [("phone", &phone), ("browser", &browser), ("native", &native)] {
        register(&back_end, "default", id, device).await.unwrap();
    }
    site.json(&format!("terminal address native --fcm {} --native", native.token()));
    let push = site.notify("--to all --wake");
    site.marked(push, 3);
    let recall = site.json(&format!("recall {push} --wake"))["recall_wake"].as_u64().unwrap();
    assert_eq!(site.marked(recall, 1)["audience"], 1);
    assert_eq!(phone.received()[1].headers["apns-push-type"], "background");

    site.marked(site.notify("--to all --wake --label sale=1"), 3);
    site.json("recall --label sale=1 --wake");
    phone.attempted(4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_decides_each_wake_and_a_vendors_confirmation_delivers_it() {
    let site = Wakes::start(1).await;
    let secret = site.file("secret", &format!("whsec_{}", "a".repeat(32)));
    site.json(&format!(
        "wake set webhook --url {} --channel huawei=100 --secret-file {secret}",
        site.receiver.url
    ));
    for (id, address) in [
        ("taken", "huawei:accepted"),
        ("full", "huawei:over-quota"),
        ("gone", "huawei:address-gone"),
        ("other", "vivo:a"),
    ] {
        site.json(&format!("terminal register {id}"));
        site.json(&format!("terminal address {id} --webhook {address} --native"));
    }
    let push = site.notify(r#"--to all --category orders --wake --wake-override webhook={"template":"7"}"#);
    let status = site.marked(push, 4);
    assert_eq!(
        status["wake"]["unwakeable_by_reason"],
        json!({ "over-quota": 1, "address-gone": 1, "no-service": 1 })
    );
    assert_eq!(status["sent"], 1);
    let wake = site.receiver.entries("wakes").into_iter().find(|wake| wake["terminal"] == "taken").unwrap();
    let expected = json!({
        "key": format!("{push}/taken"), "push": push, "terminal": "taken", "token": "accepted", "tag": wake["tag"],
        "expires_at_ms": status["expires_at_ms"], "urgent": false, "visible": true, "category": "orders",
        "notification": { "title": "Hello" }, "options": { "template": "7" }, "sdk": "platform",
    });
    assert_eq!(wake, expected);

    assert_eq!(site.json(&format!("wake confirm {push}/taken {push}/other"))["known"], 1);
    assert_eq!(site.json(&format!("status {push}"))["delivered"], 1);
}
