//! Parses an EMQX ACL rule from a JSON object. Tokens, hook responses and EMQX's REST API all use this form.

use cluster_proto::login::TopicAction;
use serde_json::Value;

/// `{"permission": "allow", "action": "publish", "topic": "a/#"}`.
#[derive(Debug, PartialEq, Eq)]
pub struct EmqxRule<'a> {
    /// False for a deny.
    pub allows: bool,
    /// What the rule is about.
    pub action: TopicAction,
    /// As written, with `eq ` and placeholders.
    pub topics: Vec<&'a str>,
    /// A field that narrows the rule in a way that our rules cannot express. The rule must not be used without it.
    pub condition: Option<&'a str>,
}

impl<'a> EmqxRule<'a> {
    /// Every unknown field is a condition: later releases of EMQX have added several.
    pub fn read(object: &'a Value) -> Result<Self, &'static str> {
        let fields = object.as_object().ok_or("a rule is not an object")?;
        let allows = match object["permission"].as_str() {
            Some("allow") => true,
            Some("deny") => false,
            _ => return Err("the permission of a rule must be allow or deny"),
        };
        let action = object["action"].as_str().and_then(action);
        let topics = match (&object["topic"], &object["topics"]) {
            (Value::String(topic), Value::Null) => Some(vec![topic.as_str()]),
            (Value::Null, Value::Array(topics)) => topics.iter().map(Value::as_str).collect(),
            _ => None,
        };
        Ok(Self {
            allows,
            action: action.ok_or("the action of a rule must be publish, subscribe or all")?,
            topics: topics
                .ok_or("a rule needs either a string in `topic` or a list of strings in `topics`")?,
            condition: fields
                .iter()
                .find(|(name, value)| narrows(name, value, action))
                .map(|(name, _)| name.as_str()),
        })
    }
}

/// The action with this name in any release of EMQX.
pub fn action(name: &str) -> Option<TopicAction> {
    match name {
        "publish" | "pub" => Some(TopicAction::Publish),
        "subscribe" | "sub" => Some(TopicAction::Subscribe),
        "all" | "pubsub" => Some(TopicAction::All),
        _ => None,
    }
}

fn narrows(field: &str, value: &Value, action: Option<TopicAction>) -> bool {
    match field {
        _ if value.is_null() => false,
        "permission" | "action" | "topic" | "topics" => false,
        "qos" if let Some(list) = value.as_str() => {
            !["0", "1", "2"].iter().all(|qos| list.split(',').any(|it| it.trim() == *qos))
        }
        "qos" => !value.as_array().is_some_and(|levels| (0..3).all(|qos| levels.contains(&qos.into()))),
        "retain" => value != "all" && action != Some(TopicAction::Subscribe),
        _ => true,
    }
}
