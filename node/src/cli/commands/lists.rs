//! The commands that accept `--csv`, and the members of their JSON output that become columns.
//!
//! Spreadsheets refer to columns by position, so add new ones at the end.

use clap::ArgMatches;

use crate::cli::output::csv::Layout;

/// Returns the layout for a command line with `--csv`, or why it has none.
pub(super) fn csv_layout(mut typed: &ArgMatches) -> Result<Option<Layout>, &'static str> {
    let mut names = Vec::new();
    while let Some((name, inner)) = typed.subcommand() {
        names.push(name);
        typed = inner;
    }
    let is_set = |flag| matches!(typed.try_get_one::<bool>(flag), Ok(Some(true)));
    if !is_set("csv") {
        return Ok(None);
    }
    if is_set("json") {
        return Err("--csv cannot be used with --json");
    }
    let (rows, columns) = match names[..] {
        ["pushes"] => (
            "",
            "push accepted_at_ms sender to to_cut text=preview topic labels category priority collapse_key \
             plan release.phase release.next_at_ms expires_at_ms audience_unknown audience pending \
             delivered sent expired cancelled collapsed dropped displayed opened recalled idempotency_key \
             from_terminal terminal_state",
        ),
        ["campaigns"] => (
            "",
            "label pushes unsettled newest_push=newest.push newest.accepted_at_ms newest.sender newest.to \
             newest.to_cut text=newest.preview status.audience_unknown status.audience status.pending \
             status.delivered status.sent status.expired status.cancelled status.collapsed status.dropped \
             status.displayed status.opened",
        ),
        ["status"] if typed.contains_id("terminals") => ("", "terminal="),
        ["status"] if typed.contains_id("by") => (
            "rows",
            "name audience pending delivered sent expired cancelled collapsed dropped displayed opened open_rate",
        ),
        ["retained"] => ("", "topic qos size expires_at_ms text=preview payload_base64=payload"),
        ["subscribers"] => ("", "filter terminal qos registered"),
        ["users"] => ("", "user=alias devices"),
        ["explain"] if !typed.contains_id("terminal") => {
            ("tags", "key value audience lacking stands_out states")
        }
        ["terminal", "list"] => (
            "",
            "terminal=id number=no alias tags=tags+tag_lists language time_zone quiet_hours opted_out online owed \
             registered_at_ms last_seen_day=last_seen",
        ),
        ["terminal", "unregistered"] => ("clients", "client=id edge session"),
        ["terminal", "subscriptions"] => ("subscriptions", "filter qos"),
        ["audience", "list"] => ("audiences", "name expression"),
        ["opt-out", "list"] => ("", "kind name category"),
        ["receipts"] => ("", "at_ms push state reason terminals terminal coalesced"),
        ["events"] => (
            "",
            "id at_ms terminal kind edge address protocol reason code topic qos retain payload_base64=payload service",
        ),
        ["audit"] => ("", "no at_ms actor token_id certificate from via action app what"),
        ["app", "list"] => ("apps", "id name terminals connections stored_bytes quotas"),
        ["token", "list"] => (
            "tokens",
            "id name app scopes key issued_s=issued expires_s=expires last_used_s=last_used revoked issued_by",
        ),
        ["join-token", "list"] => ("tokens", "id role used uses expires_s=expires"),
        ["backup", "list"] => ("backups", "url cluster taken_at_ms size verified"),
        ["key", "list"] => ("keys", "id state signs_from_ms signs_until_ms expires_at_ms"),
        ["login", "list"] => ("logins", "name app method listeners client_id_prefix terminal register"),
        ["login", "passwd", "list"] => ("", "name hash is_superuser rules"),
        ["bridge", "list"] => (
            "bridges",
            "name app url inward outward edge connected trouble passed_inward passed_outward waiting refused",
        ),
        ["wake", "list"] => ("services", "service failures last_error details"),
        ["cluster", "status"] => ("nodes", "id member api link mqtt terminals applied release level"),
        ["doctor"] => ("findings", "severity code nodes what advice"),
        _ => {
            return Err(
                "--csv needs a command that prints a list, such as `pushes` or `status --terminals`: use --json",
            );
        }
    };
    Ok(Some(Layout { rows, columns }))
}
