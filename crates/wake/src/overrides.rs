//! Checks the overrides of a push, and merges them into requests.

use cluster_proto::wake::Service;
use serde_json::{Map, Value};

/// The most bytes of one service's override.
pub const LEN_MAX: usize = 1_024;

/// The members that say who gets a wake, or that Carillon's libraries read.
const PROTECTED: [(Service, &[&str]); 3] = [
    (Service::WebPush, &["/carillon_id"]),
    (
        Service::Fcm,
        &[
            "/token",
            "/fid",
            "/topic",
            "/condition",
            "/data/carillon",
            "/data/carillon_sealed",
            "/data/carillon_id",
        ],
    ),
    (Service::Apns, &["/carillon", "/carillon_sealed", "/carillon_id"]),
];

/// Returns the compact form of an override, or what is wrong with it.
pub fn check(service: Service, text: &str) -> Result<String, String> {
    if text.len() > LEN_MAX {
        return Err(format!("has {} bytes, but the maximum is {LEN_MAX}", text.len()));
    }
    let json = serde_json::from_str::<Map<_, _>>(text).map(Value::Object);
    let json = json.map_err(|error| format!("must be a JSON object: {error}"))?;
    let mut protected = PROTECTED.iter().filter(|(of, _)| *of == service).flat_map(|(_, paths)| *paths);
    if let Some(path) = protected.find(|path| json.pointer(path).is_some()) {
        return Err(format!("Carillon sets {} itself: leave it out", path[1..].replace('/', ".")));
    }
    let has_texts = |data: &Value| {
        data.as_object().is_some_and(|all| all.values().all(|it| it.is_string() || it.is_null()))
    };
    match service {
        Service::Fcm if json.get("message").is_some() => {
            Err("give the members of message, without message itself".into())
        }
        Service::Fcm if !json.get("data").is_none_or(has_texts) => {
            Err("data must be an object of strings".into())
        }
        Service::Apns if !json.get("aps").is_none_or(Value::is_object) => Err("aps must be an object".into()),
        _ => Ok(json.to_string()),
    }
}

/// Applies a JSON merge patch (RFC 7386).
pub(crate) fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(changes) = patch else { return patch.clone_into(target) };
    if !target.is_object() {
        *target = Map::new().into();
    }
    for (name, change) in changes {
        match target.as_object_mut() {
            Some(members) if change.is_null() => drop(members.remove(name)),
            _ => merge(&mut target[name], change),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_patch_merges_objects_replaces_other_values_and_removes_with_null() {
        let mut target = json!({ "a": { "b": 1, "c": 2 }, "d": [1], "e": "text" });
        merge(
            &mut target,
            &json!({ "a": { "b": null, "f": 3 }, "d": [2], "e": { "g": null, "h": 4 }, "i": null }),
        );
        assert_eq!(target, json!({ "a": { "c": 2, "f": 3 }, "d": [2], "e": { "h": 4 } }));
    }

    #[test]
    fn an_override_cannot_redirect_a_wake_or_replace_its_message() {
        for (service, text, said) in [
            (Service::Fcm, r#"{"topic":"all"}"#, "sets topic"),
            (Service::Fcm, r#"{"token":null}"#, "sets token"),
            (Service::Fcm, r#"{"data":{"carillon":""}}"#, "sets data.carillon"),
            (Service::Fcm, r#"{"data":null}"#, "object of strings"),
            (Service::Fcm, r#"{"data":{"a":1}}"#, "object of strings"),
            (Service::Fcm, r#"{"message":{}}"#, "without message"),
            (Service::Apns, r#"{"aps":null}"#, "aps must"),
            (Service::Webhook, "[]", "JSON object"),
            (Service::Webhook, &format!(r#"{{"a":"{}"}}"#, "x".repeat(LEN_MAX)), "maximum"),
        ] {
            assert!(check(service, text).expect_err(text).contains(said), "{text}");
        }
        assert_eq!(check(Service::Apns, r#"{ "topic": 1 }"#).as_deref(), Ok(r#"{"topic":1}"#));
    }
}
