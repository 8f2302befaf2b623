//! Reads the ACL rules that a token or a hook's response gives one terminal in its `acl` field, in both forms that EMQX
//! accepts.
//!
//! A rule that Carillon cannot express is an error, because skipping it might allow the terminal more than before.

use cluster_proto::login::{RULES_MAX, TopicAction, TopicRule};
use fabric_core::{
    mqtt::rules,
    subscriptions::filter::{is_sys_topic, is_wildcard},
};
use serde_json::{Map, Value};

use crate::emqx_rule::EmqxRule;

pub(crate) fn read(acl: &Value) -> Result<Vec<TopicRule>, String> {
    let all = match acl {
        Value::Null => Ok(Vec::new()),
        Value::Array(list) => of_objects(list),
        Value::Object(lists) => of_lists(lists),
        _ => Err("expected a list or an object".to_owned()),
    };
    match all {
        Ok(all) if all.len() > RULES_MAX => Err(format!("the acl field has more than {RULES_MAX} rules")),
        all => all.map_err(|why| format!("the acl field cannot be used: {why}")),
    }
}

fn of_objects(objects: &[Value]) -> Result<Vec<TopicRule>, String> {
    let mut all = Vec::new();
    for object in objects {
        let EmqxRule { allows, action, topics, condition } = EmqxRule::read(object)?;
        if let Some(field) = condition {
            return Err(format!(
                "rules cannot depend on {field:?}: send only the rules that apply, without that field"
            ));
        }
        for topic in topics {
            all.extend(rule(allows, action, topic)?);
        }
    }
    Ok(all)
}

/// `{"pub": […], "sub": […], "all": […]}`, which denies all else.
fn of_lists(acl: &Map<String, Value>) -> Result<Vec<TopicRule>, String> {
    if let Some(name) = acl.keys().find(|name| !matches!(name.as_str(), "pub" | "sub" | "all")) {
        return Err(format!("unknown key {name:?}; expected pub, sub or all"));
    }
    let mut all = Vec::new();
    for (name, action) in
        [("pub", TopicAction::Publish), ("sub", TopicAction::Subscribe), ("all", TopicAction::All)]
    {
        let Some(topics) = acl.get(name) else { continue };
        for topic in topics.as_array().ok_or_else(|| format!("{name} must be a list"))? {
            all.extend(rule(true, action, topic.as_str().ok_or("a topic is not a string")?)?);
        }
    }
    all.push(rules::new(false, TopicAction::All, "#")?);
    Ok(all)
}

/// After `eq `, wildcards and placeholders are literal. Nothing can be published to a topic with wildcards.
fn rule(allows: bool, action: TopicAction, topic: &str) -> Result<Option<TopicRule>, String> {
    let (filter, action) = match topic.strip_prefix("eq ").map(rules::literal) {
        None if with_placeholders(topic).contains("{{") => {
            return Err(format!("{topic:?}: only a topic after `eq ` can have a literal brace"));
        }
        None => (with_placeholders(topic), action),
        Some(filter) if !is_wildcard(&filter) => (filter, action),
        Some(_) if action == TopicAction::Publish => return Ok(None),
        Some(filter) if allows => (filter, TopicAction::Subscribe),
        Some(_) => {
            return Err(format!("{topic:?}: a filter cannot be denied without the topics that it matches"));
        }
    };
    if allows && is_sys_topic(&filter) {
        return Err(format!(
            "{topic:?}: $SYS topics contain data about all apps, so only an administrator can allow them"
        ));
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
            json!({ "permission": "deny", "action": "all", "topic": "dev/{${clientid}}/cfg" }),
            json!("a"),
        ] {
            assert!(read(&json!([rule])).is_err(), "{rule}");
        }
    }

    #[test]
    fn a_rule_with_a_condition_or_an_unknown_field_refuses_the_login() {
        for field in
            ["clientid_re", "username_re", "ipaddr", "listener", "zone", "zone_re", "of_next_release"]
        {
            let rule =
                json!({ "permission": "allow", "action": "publish", "topic": "admin/#", field: "^ops-" });
            assert!(read(&json!([rule])).unwrap_err().contains(field));
        }
        assert!(read(&json!({ "all": ["#"], "deny": ["admin/#"] })).unwrap_err().contains("deny"));
        assert!(
            read(&json!([{ "permission": "deny", "action": "all", "topic": "a", "topics": ["b"] }])).is_err()
        );
    }

    #[test]
    fn short_actions_lists_of_topics_and_literal_placeholders_are_read() {
        let list = json!([
            { "permission": "deny", "action": "pub", "topics": ["a", "b"], "zone": null, "qos": "0,1,2" },
            { "permission": "allow", "action": "sub", "topic": "eq t/${username}/{terminal}", "retain": true },
        ]);
        assert_eq!(
            texts(&list),
            ["deny publish a", "deny publish b", "allow subscribe t/${{username}/{{terminal}"]
        );
    }
}
