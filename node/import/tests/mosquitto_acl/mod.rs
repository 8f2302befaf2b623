//! Generates ACL files, and compares the decisions of the imported rules with those of a real mosquitto. Set `SEED` to
//! generate other files.

mod broker;

use fabric_core::{
    mqtt::{
        Permissions,
        rules::{self, Subject},
    },
    subscriptions::filter::matches,
};
use import::ImportData;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use self::broker::Broker;

const FILES: usize = 150;
const FIRST_LEVELS: [&str; 5] = ["a", "ann", "tv", "u-ann", "$aws"];
const LATER_LEVELS: [&str; 3] = ["a", "ann", "tv"];

/// Client id and user name.
type Client = (&'static str, Option<&'static str>);
const ORDINARY: [Client; 3] = [("tv", Some("ann")), ("a", Some("tv")), ("ann", Some("unlisted"))];
const UNUSUAL: [Client; 5] =
    [("tv", None), ("tv/a", Some("ann")), ("$aws", Some("ann")), ("tv", Some("a/ann")), ("tv", Some("a+"))];

#[derive(Default)]
struct File {
    text: String,
    /// Whether each line for anonymous clients allows, and its filter.
    anonymous: Vec<(bool, String)>,
}

fn pick(random: &mut StdRng, all: &[&'static str]) -> &'static str {
    all.choose(random).expect("not empty")
}

fn filter(random: &mut StdRng, is_pattern: bool) -> String {
    let first = ["a", "ann", "+", "+", "$aws", "$aws", "$SYS", "%c", "%c", "%u", "u-%u"];
    let later = ["a", "tv", "+", "+", "%c", "%u"];
    let mut levels = Vec::new();
    for at in 0..random.random_range(0..=2) {
        let all = if at == 0 { &first[..] } else { &later };
        let fitting: Vec<_> =
            all.iter().copied().filter(|level| is_pattern || !level.contains('%')).collect();
        levels.push(pick(random, &fitting));
    }
    if levels.is_empty() || random.random_bool(0.6) {
        levels.push("#");
    }
    levels.join("/")
}

fn generate(random: &mut StdRng) -> File {
    let (mut file, mut has_user) = (File::default(), false);
    for _ in 0..random.random_range(2..12) {
        let word = pick(random, &["user", "topic", "topic", "pattern", "pattern"]);
        if word == "user" {
            has_user = true;
            file.text += &format!("# a comment\n\nuser {}\n", pick(random, &["ann", "ann", "tv", "a/ann"]));
            continue;
        }
        // For mosquitto, a tab is a part of the topic.
        let access = pick(random, &["", "read ", "write  ", "readwrite ", "deny ", "deny ", "read\ta/"]);
        let filter = filter(random, word == "pattern");
        file.text += &format!("{word} {access}{filter}{}\n", pick(random, &["", " ", "\r"]));
        if word == "topic" && !has_user {
            file.anonymous.push((access != "deny ", filter));
        }
    }
    file.text += "user a+\ntopic a/a\n";
    file
}

fn topics() -> Vec<String> {
    let deeper = |topics: &[String]| -> Vec<String> {
        topics.iter().flat_map(|topic| LATER_LEVELS.map(|level| format!("{topic}/{level}"))).collect()
    };
    let one = FIRST_LEVELS.map(str::to_owned).to_vec();
    let two = deeper(&one);
    [deeper(&two), two, one].concat()
}

fn permissions(found: &ImportData, (terminal, user): Client) -> Permissions {
    let own = user.and_then(|user| found.user_rules.get(user)).into_iter().flatten();
    let all: Vec<_> =
        own.chain(&found.app_rules).map(|rule| rules::parse(rule).expect("a valid rule")).collect();
    let mut permissions = Permissions::everything();
    permissions.set_rules(&all, &Subject { terminal, user, attributes: &Default::default() });
    permissions
}

/// Whether the import has reported a cause that applies to this client and topic.
fn is_loss_reported(file: &File, found: &ImportData, client: Client, topic: &str) -> bool {
    let has_anonymous =
        |allows| file.anonymous.iter().any(|line| line.0 == allows && matches(topic, &line.1));
    let causes = [
        (client.1.is_none() && has_anonymous(true), "for anonymous clients only"),
        (has_anonymous(false), "Deny rules for anonymous clients"),
        (UNUSUAL.contains(&client), "is missing, has `/`"),
        (topic.starts_with('$'), "in patterns that begin with `$`"),
    ];
    causes.iter().any(|(applies, words)| *applies && found.left_out.iter().any(|told| told.contains(words)))
}

#[test]
fn imported_rules_never_allow_more_than_mosquitto_and_every_loss_is_reported() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("SEED is a number"));
    println!("replay: SEED={seed} cargo test --workspace --test import mosquitto_acl::");
    let (mut random, topics, mut allowed_by_both) = (StdRng::seed_from_u64(seed), topics(), 0);
    for _ in 0..FILES {
        let (file, mut found) = (generate(&mut random), ImportData::default());
        import::read(file.text.as_bytes(), &mut found).unwrap_or_else(|why| panic!("{why}\n{}", file.text));
        let broker = Broker::start(&file.text, &topics);
        for client in ORDINARY.into_iter().chain(UNUSUAL) {
            let (ours, [writable, readable]) =
                (permissions(&found, client), broker.rights(client.0, client.1));
            for topic in &topics {
                for (action, here, there) in [
                    ("write", ours.may_publish(topic), writable.contains(topic)),
                    ("read", ours.may_receive(topic), readable.contains(topic)),
                ] {
                    let case = || format!("{client:?}, {action} {topic}\n{}\n{found:#?}", file.text);
                    assert!(there || !here, "more is allowed: {}", case());
                    let is_unreported = there && !here && !is_loss_reported(&file, &found, client, topic);
                    assert!(!is_unreported, "less is allowed without a report: {}", case());
                    allowed_by_both += usize::from(here);
                }
            }
        }
    }
    assert!(allowed_by_both > FILES * topics.len(), "the files allow too little to show anything");
}
