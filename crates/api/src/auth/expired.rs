//! The error message for an expired API token, with the command that issues an equal token.

use cluster_proto::credential::ApiClaims;
use jiff::Timestamp;

/// The command ends with an empty `--token`, which overrides a variable that still holds the expired token.
pub(super) fn message(claims: &ApiClaims) -> String {
    let expiry = i64::try_from(claims.exp).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
    let date = expiry.unwrap_or(Timestamp::MAX).strftime("%Y-%m-%d %H:%M:%S UTC");
    let name = shell_word(&claims.sub);
    let scopes = claims.scopes.iter().map(|scope| scope.name()).collect::<Vec<_>>().join(" --scope ");
    let apps = claims
        .app
        .as_deref()
        .map_or_else(|| "--all-apps".to_owned(), |app| format!("--app {}", shell_word(app)));
    format!(
        "the token expired on {date}: to issue a new one, run `carillon token {name} --scope {scopes} {apps} --token=` \
         where `carillon setup` or `join` created a control node, or elsewhere add an operator certificate with \
         `--cert operator.pem --key operator.key`"
    )
}

/// Returns a name that is safe to paste into a shell, or else a placeholder.
fn shell_word(name: &str) -> &str {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_.@".contains(character);
    if !name.starts_with('-') && name.chars().all(is_plain) { name } else { "NAME" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_add_a_command_or_a_flag() {
        assert_eq!(
            ["shop-1", "a;b", "$(id)", "--all-apps"].map(shell_word),
            ["shop-1", "NAME", "NAME", "NAME"]
        );
    }
}
