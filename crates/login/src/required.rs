//! Validates the values that a login step requires of claims (`--require`), and expands their placeholders.

use cluster_proto::login::{CLIENT_ID, USER_NAME};

use crate::Attempt;

/// Each with the claim that it stands for. The last two are EMQX's.
const PLACEHOLDERS: [(&str, &str); 4] = [
    ("{mqtt:client-id}", CLIENT_ID),
    ("{mqtt:user}", USER_NAME),
    ("${clientid}", CLIENT_ID),
    ("${username}", USER_NAME),
];

/// Refuses a value that was hardly meant as text, and would keep every device out.
pub(crate) fn check(value: &str) -> Result<(), String> {
    if value.is_empty() || value.trim() != value {
        return Err(format!(
            "the required value {value:?} is empty, or has a space at one end: in a shell, put it into single quotes"
        ));
    }
    if matches!(value, "%c" | "%u") {
        return Err(format!(
            "{value:?} is not a placeholder here: write {{mqtt:client-id}} or {{mqtt:user}}"
        ));
    }
    expand_with(value, |_| Some("")).map(drop)
}

/// The value for one CONNECT.
pub(crate) fn expand(value: &str, attempt: &Attempt) -> Result<String, String> {
    expand_with(
        value,
        |claim| if claim == CLIENT_ID { Some(&attempt.client_id) } else { attempt.user.as_deref() },
    )
}

/// Whether the value is nothing but the placeholder of this claim.
pub(crate) fn is_placeholder_of(value: &str, claim: &str) -> bool {
    PLACEHOLDERS.contains(&(value, claim))
}

/// In one pass, so that what a device sends is never taken for a placeholder.
fn expand_with<'a>(value: &str, of: impl Fn(&str) -> Option<&'a str>) -> Result<String, String> {
    let mut rest = value.chars();
    let mut expanded = String::new();
    loop {
        let found =
            PLACEHOLDERS.iter().find_map(|(text, claim)| Some((rest.as_str().strip_prefix(text)?, claim)));
        if let Some((after, claim)) = found {
            expanded += of(claim).ok_or("CONNECT has no user name, which a required claim must match")?;
            rest = after.chars();
            continue;
        }
        match rest.next() {
            Some('{') => {
                return Err(format!(
                    "{value:?} has an unknown placeholder; expected {{mqtt:client-id}} or {{mqtt:user}}"
                ));
            }
            Some(character) => expanded.push(character),
            None => return Ok(expanded),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_a_shell_or_an_older_broker_has_spoiled_is_refused() {
        for value in ["", " tvs", "tvs\r", "%c", "%u", "{client}"] {
            assert!(check(value).is_err(), "{value:?}");
        }
        assert_eq!(check("100%c of ${clientid}"), Ok(()));
    }
}
