//! The rules that a token or a hook gives one terminal under `acl`, in both forms that EMQX reads.
//!
//! What our rules cannot say is an error: leaving it out might let the terminal do more than it could before.

use cluster_proto::login::{RULES_MAX, TopicAction, TopicRule};
use fabric_core::{
    mqtt::rules,
    subscriptions::filter::{is_sys_topic, is_wildcard},
};
use serde_json::Value;

pub(crate) fn read(acl: &Value) -> Result<Vec<TopicRule>, String> {
    let all = match acl {
        Value::Null => Ok(Vec::new()),
        Value::Array(list) => list.iter().map(of_object).filter_map(Result::transpose).collect(),
        Value::Object(_) => of_lists(acl),
        _ => Err("it is neither a list nor an object".to_owned()),
    };
    match all {
        Ok(all) if all.len() > RULES_MAX => Err(format!("its acl has more than {RULES_MAX} rules")),
        all => all.map_err(|why| format!("its acl cannot be used: {why}")),
    }
}

/// `{"permission": "allow", "action": "publish", "topic": "a/#"}`.
fn of_object(object: &Value) -> Result<Option<TopicRule>, String> {
    let allows = match object["permission"].as_str() {
        Some("allow") => true,
        Some("deny") => false,
        _ => return Err("a permission is neither allow nor deny".to_owned()),
    };
    let action = object["action"].as_str().and_then(rules::action);
    let action = action.ok_or("an action is none of publish, subscribe and all")?;
    let has_all = |levels: &Vec<Value>| (0..3).all(|qos| levels.contains(&qos.into()));
    let is_for_any_qos = object["qos"].is_null() || object["qos"].as_array().is_some_and(has_all);
    if !is_for_any_qos || !(object["retain"].is_null() || object["retain"] == "all") {
        return Err("rules cannot depend on qos or retain".to_owned());
    }
    rule(allows, action, &object["topic"])
}

/// `{"pub": […], "sub": […], "all": […]}`, which denies all else.
fn of_lists(acl: &Value) -> Result<Vec<TopicRule>, String> {
    let mut all = Vec::new();
    for (name, action) in
        [("pub", TopicAction::Publish), ("sub", TopicAction::Subscribe), ("all", TopicAction::All)]
    {
        let Some(topics) = acl.get(name) else { continue };
        for topic in topics.as_array().ok_or_else(|| format!("{name} is no list"))? {
            all.extend(rule(true, action, topic)?);
        }
    }
    all.push(rules::new(false, TopicAction::All, "#")?);
    Ok(all)
}

/// After `eq ` wildcards stand for themselves, so nothing is published there.
fn rule(allows: bool, action: TopicAction, topic: &Value) -> Result<Option<TopicRule>, String> {
    let topic = topic.as_str().ok_or("a topic is no text")?;
    let (filter, action) = match topic.strip_prefix("eq ") {
        None => (with_placeholders(topic), action),
        Some(filter) if !is_wildcard(filter) => (filter.to_owned(), action),
        Some(_) if action == TopicAction::Publish => return Ok(None),
        Some(filter) if allows => (filter.to_owned(), TopicAction::Subscribe),
        Some(_) => {
            return Err(format!("{topic:?}: a filter cannot be denied without the topics that it matches"));
        }
    };
    if allows && is_sys_topic(&filter) {
        return Err(format!("{topic:?}: $SYS tells of all apps, so only an administrator can allow it"));
    }
    rules::new(allows, action, &filter).map(Some).map_err(|why| format!("{topic:?}: {why}"))
}

/// Those of EMQX, and of its older releases and mosquitto, as ours.
fn with_placeholders(topic: &str) -> String {
    let level = |level| match level {
        "%c" => "{terminal}",
        "%u" => "{user}",
        other => other,
    };
    let levels: Vec<_> = topic.split('/').map(level).collect();
    levels.join("/").replace("${clientid}", "{terminal}").replace("${username}", "{user}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn texts(acl: &Value) -> Vec<String> {
        read(acl).unwrap().iter().map(rules::text).collect()
    }

    #[test]
    fn both_forms_become_rules() {
        let list = json!([
            { "permission": "deny", "action": "all", "topic": "t/3", "qos": [0, 1, 2] },
            { "permission": "allow", "action": "all", "topic": "eq t/#" },
            { "permission": "allow", "action": "publish", "topic": "d/${clientid}/${username}" },
        ]);
        assert_eq!(
            texts(&list),
            ["deny all t/3", "allow subscribe t/#", "allow publish d/{terminal}/{user}"]
        );
        assert_eq!(texts(&json!({ "sub": ["a/#"] })), ["allow subscribe a/#", "deny all #"]);
    }

    #[test]
    fn what_rules_cannot_say_is_not_left_out() {
        for rule in [
            json!({ "permission": "allow", "action": "publish", "topic": "a", "qos": [0] }),
            json!({ "permission": "deny", "action": "publish", "topic": "a", "retain": true }),
            json!({ "permission": "deny", "action": "subscribe", "topic": "eq #" }),
            json!({ "permission": "allow", "action": "all", "topic": "${cert_common_name}" }),
            json!("a"),
        ] {
            assert!(read(&json!([rule])).is_err(), "{rule}");
        }
    }
}
