//! Checks the released limits of requests, and the digests of pushes. A digest is stored with its idempotency key, so a
//! push that is retried after an upgrade is recognised only if its digest is unchanged.

use std::collections::BTreeSet;

use cluster_grpc::admin::{DESCRIPTORS, PushRequest};
use cluster_proto::{AppId, bridge, campaign, command, event, join, limits, login, profile, sign_in};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage as _, Value};
use recorded::kept::{self, Facts};

use crate::{
    forward::REQUEST_LEN_MAX,
    services::{
        apps::API_TOKEN_TTL_MAX_S,
        pushes::{notification, request, wake_options},
        validate,
    },
    tests::TTL_MAX,
};

/// Together they have every field that a push can have.
const REQUESTS: [&str; 21] = [
    r#"{"audience":{"all":{}},"topic":"news","payload":"aGk="}"#,
    r#"{"audience":{"all":{}},"topic":"news","text":"hi"}"#,
    r#"{"app":"shop","audience":{"topic":{}},"topic":"news","qos":2,"ttlMs":"60000","priority":"URGENT","collapseKey":"score"}"#,
    r#"{"audience":{"expression":"tag:os=tv"},"topic":"news","properties":{"payloadIsUtf8":true,"contentType":"text/plain","responseTopic":"answers","correlationData":"AQ==","userProperties":[{"name":"a","value":"b"},{"name":"a","value":"c"}]}}"#,
    r#"{"audience":{"or":{"members":[{"terminals":{"ids":["tv-2","tv-1"]}},{"aliases":{"names":["ana"]}},{"tag":{"key":"os","value":"tv"}},{"delivered":{"push":"1"}},{"pending":{"push":"2"}},{"and":{"members":[{"online":{}},{"not":{"offline":{}}},{"sample":{"from":1,"to":5000}},{"seen":{"days":7}}]}}]}},"topic":"news"}"#,
    r#"{"audience":{"all":{}},"topic":"news","release":{"at":"1970-01-02T00:00:00Z","perSecond":5}}"#,
    r#"{"audience":{"all":{}},"topic":"news","release":{"overMs":"60000"}}"#,
    r#"{"audience":{"all":{}},"topic":"news","qos":1,"release":{"stages":{"stages":[{"upto":500,"waitMs":"60000","deliveredMin":9000},{"upto":10000}],"onLow":"HALT"}}}"#,
    r#"{"audience":{"all":{}},"topic":"news","nowOrNever":true}"#,
    r#"{"audience":{"all":{}},"topic":"news","release":{"stages":{"stages":[{"upto":10000}],"countOffline":true}}}"#,
    r#"{"audience":{"or":{"members":[{"displayed":{"push":"1"}},{"opened":{"push":"1"}},{"saved":"beta"},{"compared":{"key":"fw","relation":"<","bound":"2"}}]}},"topic":"news","refuseUnknown":true,"ignoreOptOut":true,"lateAudience":true}"#,
    r#"{"audience":{"campaign":{"label":"campaign=sale","state":"PENDING"}},"topic":"news","labels":{"b":"2","a":"1"}}"#,
    r#"{"audience":{"terminals":{"ids":["tv-1","tv-2"]}},"topic":"news","skipUnknown":true}"#,
    r#"{"audience":{"terminals":{"ids":["tv-1"]}},"topic":"news","published":true}"#,
    r#"{"audience":{"or":{"members":[{"woken":{"push":"1"}},{"unwakeable":{"push":"1"}}]}},"notification":{"title":"t","body":"b","link":"app:l","image":"app:i","data":{"b":"2","a":"1"}},"wake":{"form":"SIGNAL","graceMs":"1","placeholder":"p"}}"#,
    r#"{"audience":{"handedOver":{"push":"1"}},"topic":"news","fallback":{"afterMs":"1000","unlessOpened":true}}"#,
    r#"{"audience":{"users":{"or":{"members":[{"hasTag":"plan"},{"language":"pt"},{"timeZone":"Europe/Berlin"}]}}},"topic":"news","qos":1,"text":"hi","texts":{"pt":{"text":"oi"},"es":{"text":"hola"}},"category":"marketing","enough":"ENOUGH_OPENED","release":{"atLocal":"1970-01-03T09:00","ifPast":"IF_PAST_SKIP"}}"#,
    r#"{"audience":{"aliases":{"names":["ana"]}},"topic":"news","qos":1,"waitForDevice":true}"#,
    r#"{"audience":{"address":"native"},"notification":{"title":"t","badge":1,"sound":"s","channel":"c","thread":"h","interruption":"INTERRUPTION_PASSIVE","actions":[{"id":"a","title":"A","link":"app:a"}]},"noWake":true,"fallback":{"afterMs":"1000","unlessDisplayed":true,"includeNative":true}}"#,
    r#"{"audience":{"all":{}},"notification":{"title":"t"},"wake":{"overrides":{"webpush":"{}","fcm":"{}","apns":"{}","webhook":"{}"}}}"#,
    r#"{"audience":{"user":{"names":["ana"]}},"topic":"news","text":"hi","template":true,"variants":[{"name":"a","percent":90,"text":{"text":"t"},"texts":{"es":{"payload":"aGk="}}},{"name":"b","text":{"notification":{"title":"t"}},"holdout":true},{"name":"c","text":{"payload":"aGk="}}]}"#,
];

#[test]
fn a_push_that_is_made_again_after_an_upgrade_has_the_digest_it_had() {
    let digest = |json: &&str| {
        let mut request: PushRequest = message(json).transcode_to().expect("a push");
        request.idempotency_key = "k".to_owned();
        let limits = request::PushLimits {
            ttl_default: TTL_MAX,
            ttl_max: TTL_MAX,
            qos_default: cluster_proto::Qos::AtLeastOnce,
        };
        let accepted = request::push(&mut request, AppId::DEFAULT, limits, 0).expect("valid");
        format!("{json} {:032x}", accepted.idempotency.expect("a key").digest)
    };
    kept::compare("digests.txt", &REQUESTS.iter().map(digest).collect());
}

/// A line is a value that was allowed: the most may grow.
#[test]
fn a_request_that_was_small_enough_still_is() {
    let text = kept::read("limits.txt");
    let mut now = Facts::new();
    for (name, most) in [
        ("bytes of a payload", limits::PAYLOAD_LEN_MAX),
        ("bytes of a topic", limits::TOPIC_LEN_MAX),
        ("levels of a topic", limits::TOPIC_LEVELS_MAX),
        ("bytes of properties", limits::PROPERTIES_LEN_MAX),
        ("bytes of an idempotency key", limits::IDEMPOTENCY_KEY_LEN_MAX),
        ("bytes of a collapse key", request::COLLAPSE_KEY_LEN_MAX),
        ("stages", limits::STAGES_MAX),
        ("seconds a push is scheduled ahead", limits::SCHEDULE_AHEAD_MAX.as_secs() as usize),
        ("parts of an audience", limits::AUDIENCE_NODES_MAX),
        ("depth of an audience", limits::AUDIENCE_DEPTH_MAX),
        ("sets of terminals looked up for an audience", limits::AUDIENCE_SCANS_MAX),
        ("days of seen", limits::SEEN_DAYS_MAX.into()),
        ("terminals named by a dry run", request::TRIAL_SAMPLE_MAX),
        ("pushes of a batch", request::BATCH_MAX),
        ("bytes of a batch", request::BATCH_LEN_MAX),
        ("bytes of a request", REQUEST_LEN_MAX),
        ("terminals of a call", limits::TERMINALS_PER_CALL_MAX),
        ("bytes of a terminal id", limits::TERMINAL_ID_LEN_MAX),
        ("bytes of an alias", limits::ALIAS_LEN_MAX),
        ("tags of a terminal", limits::TAGS_MAX),
        ("bytes of the key of a tag", limits::TAG_KEY_LEN_MAX),
        ("bytes of the value of a tag", limits::TAG_VALUE_LEN_MAX),
        ("bytes of the name of an app", validate::APP_NAME_LEN_MAX),
        ("filters of a credential", validate::PERMISSIONS_MAX),
        ("seconds of a credential", validate::CREDENTIAL_TTL_MAX.as_secs() as usize),
        ("seconds of a token", API_TOKEN_TTL_MAX_S as usize),
        ("pushes of an application's report", limits::APP_RECEIPTS_PER_PUBLISH_MAX),
        ("labels of a push", campaign::LABELS_MAX),
        ("pushes of a label in an audience", campaign::PUSHES_IN_AUDIENCE_MAX),
        ("translations of a push", command::TEXTS_MAX),
        ("pushes that wait for a user's next device", sign_in::WAITING_PER_USER_MAX),
        ("values of a compared tag", limits::COMPARED_ROWS_MAX),
        ("saved audiences", limits::SAVED_AUDIENCES_MAX),
        ("bytes of a saved audience", limits::SAVED_AUDIENCE_LEN_MAX),
        ("bytes of a category", limits::CATEGORY_LEN_MAX),
        ("categories with opt-outs", limits::CATEGORIES_MAX),
        ("irregular quiet hours", profile::IRREGULAR_QUIET_HOURS_MAX),
        ("bridges", bridge::BRIDGES_MAX),
        ("filters of a bridge", bridge::FILTERS_MAX),
        ("event filters", event::FILTERS_MAX),
        ("login steps", login::STEPS_MAX),
        ("ACL rules", login::RULES_MAX),
        ("bytes of all logins", login::LOGINS_LEN_MAX),
        ("users of a call", login::USERS_PER_CHANGE_MAX),
        ("bytes of a user name", login::USER_NAME_LEN_MAX),
        ("join tokens", join::TOKENS_MAX),
        ("data values of a notification", notification::DATA_MAX),
        ("milliseconds of a wake's grace", wake_options::GRACE_MAX_MS as usize),
        ("bytes of a wake's placeholder", wake_options::PLACEHOLDER_LEN_MAX),
    ] {
        let allowed =
            text.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(": ")?.parse().ok());
        now.extend(allowed.chain([most]).filter(|n| *n <= most).map(|n| format!("{name}: {n}")));
    }
    kept::compare("limits.txt", &now);
}

#[test]
fn the_digests_are_of_every_field_that_a_push_can_have() {
    let (mut there, mut covered) = (Facts::new(), Facts::new());
    fields(&message("{}").descriptor(), &mut there);
    REQUESTS.iter().for_each(|json| set_fields(&message(json), &mut covered));
    // The key is no part of the digest.
    covered.insert("carillon.v1.PushRequest.idempotency_key".to_owned());
    assert_eq!(
        there.difference(&covered).collect::<BTreeSet<_>>(),
        BTreeSet::new(),
        "add a request that has them"
    );
}

fn message(json: &str) -> DynamicMessage {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("descriptors");
    let push = pool.get_message_by_name("carillon.v1.PushRequest").expect("a push");
    DynamicMessage::deserialize(push, &mut serde_json::Deserializer::from_str(json)).expect("valid")
}

/// Those of a message, and of the messages in it.
fn fields(of: &MessageDescriptor, into: &mut Facts) {
    for field in of.fields() {
        let is_new = into.insert(field.full_name().to_owned());
        if let Some(inner) = field.kind().as_message().filter(|inner| is_new && !inner.is_map_entry()) {
            fields(inner, into);
        }
    }
}

/// Those that have a value.
fn set_fields(message: &DynamicMessage, into: &mut Facts) {
    for (field, value) in message.fields() {
        into.insert(field.full_name().to_owned());
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        values.iter().filter_map(Value::as_message).for_each(|inner| set_fields(inner, into));
    }
}
