//! Reads EMQX's JSON: an export of EMQX 4, or REST responses of EMQX 5. One file may contain several responses.

use login::emqx_rule::EmqxRule;
use serde_json::{Deserializer, Value};

use super::{
    export,
    rule::{self, CLIENT, CONDITIONAL, EARLIER_RULES_STAY, Rule, Rules, Who},
    state::{self, State},
};
use crate::ImportData;

const UNKNOWN: &str = "the JSON is neither an export of EMQX 4 nor a REST response of EMQX 5 with rules, \
    clients, subscriptions \
                       or retained messages: check whether the request failed. For devices, give a table whose \
                       header has a column fcm, apns, endpoint or token";

const DYNAMIC_SECURITY: &str = "the file belongs to mosquitto's dynamic security plugin, which is not supported: \
                                write its clients as a password file, and its roles as an ACL file";

const MOUNTPOINT: &str = "the client has a mountpoint, and Carillon would not confine it to that prefix: \
                          give its tenant an app of its own, and let its devices subscribe again there";

const LITERAL: Who<'_> = Who::Other("with %c or %u, which EMQX 5 does not replace");

pub(crate) fn read(text: &str, found: &mut ImportData) -> Result<(), String> {
    let mut state = State::new(found);
    let mut rules = None;

    let mut number = 0;
    for answer in Deserializer::from_str(text).into_iter::<Value>() {
        let answer =
            answer.map_err(|error| format!("the file is not valid JSON ({error}): save it again"))?;
        if export::is_one(&answer) {
            export::read(&answer, found)?;
            continue;
        }
        if answer["defaultACLAccess"].is_object() || answer["roles"].is_array() {
            return Err(DYNAMIC_SECURITY.to_owned());
        }
        found.pages.add(&answer);
        let list = answer.get("data").unwrap_or(&answer);
        if list.as_array().is_some_and(Vec::is_empty) {
            found.tell(&format!("A REST response has an empty list. {EARLIER_RULES_STAY}"));
        }
        for entry in list.as_array().map_or(std::slice::from_ref(list), Vec::as_slice) {
            number += 1;
            let place = format!("entry {number}");
            if entry.get("rules").is_some() {
                if rules.is_none() {
                    rule::check_order(found)?;
                }
                add_rules(entry, &place, rules.get_or_insert_default(), found)?;
            } else {
                add_state(entry, &mut state, found).map_err(|why| format!("{place}: {why}"))?;
            }
        }
    }
    rules.map_or(Ok(()), |rules| rules.finish(found))
}

fn add_state(entry: &Value, state: &mut State, found: &mut ImportData) -> Result<(), &'static str> {
    let has = |name| entry.get(name).is_some();
    if state::text(&entry["mountpoint"]).is_some() {
        return Err(MOUNTPOINT);
    }
    let added = if has("msgid") {
        State::add_retained(entry, found)
    } else if has("clientid") && has("topic") {
        state.add_subscription(entry, found)
    } else if has("clientid") && has("expiry_interval") {
        state.add_client(entry, found)
    } else if has("user_id") {
        return Err(
            "EMQX's list of users has no password hashes: give the file that they were imported from",
        );
    } else {
        return Err(UNKNOWN);
    };
    added.ok_or("a field is missing or not in the format of EMQX 5: save the response again, unchanged")
}

/// `{"username": "ada", "rules": […]}`, the same with `clientid`, or with neither for all.
fn add_rules(entry: &Value, place: &str, rules: &mut Rules, found: &mut ImportData) -> Result<(), String> {
    let malformed =
        || format!("{place}: the rules are not in the format of EMQX 5: save the response again, unchanged");
    let who = match (entry.get("username"), entry.get("clientid")) {
        (_, Some(_)) => CLIENT,
        (Some(user), None) => Who::User(user.as_str().ok_or_else(malformed)?),
        (None, None) => Who::All,
    };
    found.lists_app_rules |= matches!(who, Who::All);
    // Such as a namespace.
    let has_condition =
        entry.as_object().into_iter().flatten().any(|(name, value)| {
            !matches!(name.as_str(), "username" | "clientid" | "rules") && !value.is_null()
        });
    for (index, object) in entry["rules"].as_array().ok_or_else(malformed)?.iter().enumerate() {
        let place = format!("rule {} of {place}", index + 1);
        let EmqxRule { allows, action, topics, condition } = EmqxRule::read(object)
            .map_err(|why| format!("{place}: {why}: save the response again, unchanged"))?;
        let who = if condition.is_some() || has_condition { CONDITIONAL } else { who };
        for topic in topics {
            let who = if topic.split('/').any(|level| matches!(level, "%c" | "%u")) { LITERAL } else { who };
            rules.add(Rule { allows, who, action, topic }, &place, found)?;
        }
    }
    Ok(())
}
