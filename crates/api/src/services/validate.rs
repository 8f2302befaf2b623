//! Validates the fields of requests before anything is proposed. Each error names the field, and says what to do.

use std::{collections::HashMap, fmt::Display, time::Duration};

use cluster_grpc::admin;
use cluster_proto::{
    TerminalId,
    audience::{check_alias, check_tag_key, check_tag_value},
    campaign::PushLabel,
    command::{AttributeChange, ValueChange},
    limits::{TAGS_MAX, TERMINALS_PER_CALL_MAX},
};
use fabric_core::subscriptions::{Filter, filter::validate_filter};
use tonic::Status;

use crate::reason::Reason;

pub(crate) const APP_NAME_LEN_MAX: usize = 64;
pub(crate) const TOKEN_NAME_LEN_MAX: usize = 256;
/// They travel in the password of every CONNECT.
pub(crate) const PERMISSIONS_MAX: usize = 32;
/// The app of requests that name none.
pub(super) const APP_DEFAULT: &str = "default";
const CREDENTIAL_TTL_DEFAULT: Duration = Duration::from_secs(24 * 3_600);
/// Longer-lived secrets on devices are better renewed.
pub(crate) const CREDENTIAL_TTL_MAX: Duration = Duration::from_secs(cluster_proto::access::TTL_MAX_S);

/// The app a request means.
pub(crate) fn app_name(asked: &str) -> &str {
    if asked.is_empty() { APP_DEFAULT } else { asked }
}

/// How long something is valid, in the unit of its field; `set_by` is what sets the most.
pub(crate) fn lifetime(field: &str, asked: u64, default: u64, max: u64, set_by: &str) -> Result<u64, Status> {
    match asked {
        0 => Ok(default),
        asked if asked > max => Err(Reason::TtlTooLong.status_with(
            [("field", field.to_owned()), ("max", max.to_string())],
            format!(
                "{field} is {asked}: the maximum is {max}{set_by}; ask for less, or omit it for the default"
            ),
        )),
        asked => Ok(asked),
    }
}

/// Who holds an API token.
pub(crate) fn token_name(name: &str) -> Result<(), Status> {
    if name.is_empty() || name.len() > TOKEN_NAME_LEN_MAX || name.contains(char::is_control) {
        let why = format!(
            "name must have 1 to {TOKEN_NAME_LEN_MAX} bytes and no control characters: it names \
             the token's holder in logs"
        );
        return Err(invalid(Reason::FieldInvalid, "name", why));
    }
    Ok(())
}

/// Terminal ids, at least one.
pub(crate) fn ids(what: &str, asked: Vec<String>) -> Result<Vec<TerminalId>, Status> {
    some(what, asked.len())?;
    let wrong = |at, error| wrong(Reason::TerminalIdInvalid, &format!("{what}[{at}]"), error);
    let check = |(at, asked)| TerminalId::new(asked).map_err(|error| wrong(at, error));
    asked.into_iter().enumerate().map(check).collect()
}

/// One terminal id, in the field `what`.
pub(crate) fn id(what: &str, asked: String) -> Result<TerminalId, Status> {
    TerminalId::new(asked).map_err(|error| wrong(Reason::TerminalIdInvalid, what, error))
}

/// Where a list goes on.
pub(crate) fn after(asked: String) -> Result<Option<TerminalId>, Status> {
    if asked.is_empty() { Ok(None) } else { id("after", asked).map(Some) }
}

/// Validates the change of attributes that an update requests.
pub(crate) fn attribute_change(
    request: &mut admin::UpdateTerminalsRequest,
) -> Result<(AttributeChange, ValueChange), Status> {
    let mut set: Vec<_> = std::mem::take(&mut request.set_tags).into_iter().collect();
    set.sort();
    check_tags("set_tags", &set)?;
    let remove = std::mem::take(&mut request.remove_tags);
    if remove.len() > TAGS_MAX {
        return Err(too_much("remove_tags", remove.len(), TAGS_MAX, "keys"));
    }
    for key in &remove {
        check_tag_key(key)
            .map_err(|error| wrong(Reason::LabelInvalid, "remove_tags", format!("{key:?}: {error}")))?;
    }
    let alias = request.alias.take();
    if let Some(alias) = alias.as_ref().filter(|alias| !alias.is_empty()) {
        check_alias(alias).map_err(|error| wrong(Reason::LabelInvalid, "alias", error))?;
    }
    let values = ValueChange {
        add: pairs("add_values", std::mem::take(&mut request.add_values))?,
        remove: pairs("remove_values", std::mem::take(&mut request.remove_values))?,
    };
    let has_profile =
        request.language.is_some() || request.time_zone.is_some() || request.quiet_hours.is_some();
    if !has_profile
        && set.is_empty()
        && remove.is_empty()
        && alias.is_none()
        && values == ValueChange::default()
    {
        let why = "nothing to change: give set_tags, remove_tags, add_values, remove_values, alias, language, \
                   time_zone or quiet_hours";
        return Err(invalid(Reason::FieldMissing, "set_tags", why));
    }
    let change = AttributeChange { set, remove, alias };
    check_agreement(&change, &values)?;
    Ok((change, values))
}

/// No tag is both given and taken. Removing a key and adding values to it is no contradiction: it replaces a list.
fn check_agreement(change: &AttributeChange, values: &ValueChange) -> Result<(), Status> {
    if let Some((key, _)) = change.set.iter().find(|(key, _)| change.remove.contains(key)) {
        let why = format!("the tag {key:?} is both set and removed: leave one out");
        return Err(wrong(Reason::FieldsConflict, "remove_tags", why));
    }
    if let Some((key, value)) = change.set.iter().chain(&values.add).find(|tag| values.remove.contains(tag)) {
        let why = format!("the value {value:?} of the tag {key:?} is both given and removed: leave one out");
        return Err(wrong(Reason::FieldsConflict, "remove_values", why));
    }
    Ok(())
}

/// Each value with its key, sorted.
pub(super) fn pairs(
    field: impl Display,
    lists: HashMap<String, admin::TagValues>,
) -> Result<Vec<(String, String)>, Status> {
    // Before keys are copied.
    let count = lists.values().map(|list| list.values.len()).sum();
    if count > TAGS_MAX {
        return Err(too_much(&field.to_string(), count, TAGS_MAX, "values"));
    }
    for (key, _) in lists.iter().filter(|(_, list)| !list.values.is_empty()) {
        check_tag_key(key).map_err(|error| wrong_tag(&field, key, error))?;
    }
    let of_key = |(key, list): (String, admin::TagValues)| {
        list.values.into_iter().map(move |value| (key.clone(), value))
    };
    let mut pairs: Vec<_> = lists.into_iter().flat_map(of_key).collect();
    pairs.sort();
    check_tags(field, &pairs)?;
    Ok(pairs)
}

pub(super) fn check_tags(
    field: impl Display,
    tags: &[(impl AsRef<str>, impl AsRef<str>)],
) -> Result<(), Status> {
    if tags.len() > TAGS_MAX {
        return Err(too_much(&field.to_string(), tags.len(), TAGS_MAX, "tags"));
    }
    let mut last_key = None;
    for (key, value) in tags {
        let key = key.as_ref();
        let value = value.as_ref();
        // The values of a list share their key, which is sent once.
        if last_key.replace(key) != Some(key) {
            check_tag_key(key).map_err(|error| wrong_tag(&field, key, error))?;
        }
        check_tag_value(value).map_err(|error| wrong_tag(&field, key, error))?;
    }
    Ok(())
}

fn wrong_tag(field: &impl Display, key: &str, error: impl Display) -> Status {
    wrong(Reason::LabelInvalid, &field.to_string(), format!("{key:?}: {error}"))
}

/// The name of a new app: part of MQTT user names, logs and metrics.
pub(crate) fn new_app(asked: &str) -> Result<(), Status> {
    name("name", "an app name", asked)
}

/// A name that may stand in paths, logs and metrics.
pub(crate) fn name(field: &str, what: &str, name: &str) -> Result<(), Status> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || name.len() > APP_NAME_LEN_MAX || !name.chars().all(allowed) {
        let why =
            format!("{what} must have 1 to {APP_NAME_LEN_MAX} of the characters a-z 0-9 - _ ., not {name:?}");
        return Err(invalid(Reason::FieldInvalid, field, why));
    }
    if name.chars().all(|c| c == '.') {
        return Err(wrong(
            Reason::FieldInvalid,
            field,
            "a name of only dots cannot be used in a URL path; add a letter",
        ));
    }
    Ok(())
}

/// `KEY=VALUE`.
pub(crate) fn push_label(field: &str, asked: &str) -> Result<PushLabel, Status> {
    asked.parse().map_err(|error| wrong(Reason::LabelInvalid, field, error))
}

/// Seconds a credential is valid.
pub(crate) fn credential_ttl(asked_s: u64) -> Result<u64, Status> {
    lifetime("ttl_s", asked_s, CREDENTIAL_TTL_DEFAULT.as_secs(), CREDENTIAL_TTL_MAX.as_secs(), "")
}

/// The filters of a credential; `None`: everything.
pub(crate) fn permissions(what: &str, asked: Option<admin::Filters>) -> Result<Option<Vec<String>>, Status> {
    let Some(admin::Filters { filters }) = asked else { return Ok(None) };
    if filters.len() > PERMISSIONS_MAX {
        return Err(too_much(what, filters.len(), PERMISSIONS_MAX, "filters"));
    }
    for filter in &filters {
        let why = match validate_filter(&filter.replace("{terminal}", "id")) {
            Ok(Filter::Plain(_)) => continue,
            Ok(Filter::Shared { .. }) => "name the filter without $share/NAME/".to_owned(),
            Err(error) => error.to_string(),
        };
        return Err(wrong(Reason::FieldInvalid, what, format!("{filter}: {why}")));
    }
    Ok(Some(filters))
}

/// A refusal of what a request says in a field. The message says where, and what to do.
pub(crate) fn invalid(reason: Reason, field: &str, message: impl Into<String>) -> Status {
    reason.status_with([("field", field.to_owned())], message)
}

/// The same where the message begins with the field.
pub(crate) fn wrong(reason: Reason, field: &str, why: impl Display) -> Status {
    invalid(reason, field, format!("{field}: {why}"))
}

pub(crate) fn some(what: &str, len: usize) -> Result<(), Status> {
    if len == 0 {
        return Err(invalid(Reason::FieldMissing, what, format!("{what} is empty: name at least one")));
    }
    if len > TERMINALS_PER_CALL_MAX {
        return Err(too_much(what, len, TERMINALS_PER_CALL_MAX, "items; split the call"));
    }
    Ok(())
}

pub(crate) fn too_much(field: &str, len: usize, max: usize, unit: &str) -> Status {
    let facts = [("field", field.to_owned()), ("max", max.to_string())];
    Reason::FieldTooLarge
        .status_with(facts, format!("{field} has {len}, the maximum is {max} {unit}").trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_are_filters_with_a_place_for_the_terminal() {
        let asked = |filters: &[&str]| {
            let filters = filters.iter().map(|filter| (*filter).to_owned()).collect();
            permissions("publish", Some(admin::Filters { filters }))
        };
        assert_eq!(permissions("publish", None).expect("everything"), None);
        assert_eq!(asked(&[]).expect("nothing"), Some(Vec::new()));
        assert!(asked(&["devices/{terminal}/#", "news/+"]).is_ok());
        for wrong in ["a/#/b", "", "$share/g/a"] {
            assert!(asked(&[wrong]).expect_err("refused").message().starts_with("publish: "));
        }
        assert!(asked(&["a"; PERMISSIONS_MAX + 1]).is_err());
    }
}
