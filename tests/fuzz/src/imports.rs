//! The files of mosquitto and EMQX. One reader detects their kind, so these targets differ mainly in their seeds.

use fabric_core::{mqtt::rules, subscriptions::filter::is_sys_topic};
use import::{ImportData, Kind};

pub(crate) fn mosquitto_db(data: &[u8]) -> bool {
    read(data, Kind::MosquittoDb).is_some()
}

pub(crate) fn emqx_json(data: &[u8]) -> bool {
    read(data, Kind::EmqxJson).is_some()
}

/// Whatever mosquitto's ACL file does not allow is denied.
pub(crate) fn acl_file(data: &[u8]) -> bool {
    let Some(found) = read(data, Kind::MosquittoAcl) else { return false };
    assert_eq!(found.app_rules.last().map(String::as_str), Some("deny all #"));
    true
}

/// EMQX's `acl.conf` never leaves the app without rules, which would allow everything.
pub(crate) fn erlang_terms(data: &[u8]) -> bool {
    let Some(found) = read(data, Kind::EmqxAcl) else { return false };
    assert!(!found.app_rules.is_empty());
    true
}

/// What the file holds, if it is of the expected kind. Files of every kind are checked.
fn read(data: &[u8], expected: Kind) -> Option<ImportData> {
    let mut found = ImportData::default();
    let kind = import::read(data, &mut found).ok()?;
    import::finish(&mut found).ok()?;
    check_rules(&found);
    check_state(&found);
    (kind == expected).then_some(found)
}

/// Every rule is valid, and no text of the file has become a placeholder for labels or an allow of `$SYS`.
fn check_rules(found: &ImportData) {
    for text in found.app_rules.iter().chain(found.user_rules.values().flatten()) {
        let rule = rules::parse(text).unwrap_or_else(|why| panic!("{text:?} is no rule: {why}"));
        assert_eq!(rules::text(&rule), *text);
        assert!(!(rule.allows && is_sys_topic(&rule.filter)), "{text}");
        assert!(!rules::need_attributes(&[rule]), "{text}");
    }
}

/// Numbers are in the ranges that [`ImportData`] documents.
fn check_state(found: &ImportData) {
    for subscription in found.sessions.iter().flat_map(|session| &session.subscriptions) {
        assert!(subscription.qos <= 2 && subscription.retain_handling <= 2, "{subscription:?}");
        assert_ne!(subscription.identifier, Some(0));
    }
    let queued = found.sessions.iter().flat_map(|session| &session.queued).map(|message| &**message);
    for message in queued.chain(&found.retained) {
        assert!(message.qos <= 2, "{message:?}");
    }
}
