//! `carillon user`: changes, shows, exports and erases what is stored on one user.

use std::collections::{BTreeMap, HashMap};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use clap::Subcommand;
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde_json::json;

use super::terminals::ProfileArgs;
use crate::cli::{
    Failure,
    client::{Client, level, rpc},
    input::key_value,
    output::{Out, table, warn},
};

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Store tags, a language, a time zone or quiet hours on a user; omitted options keep their values
    ///
    /// All present and future devices of the user show these values instead of their own, until the user leaves.
    Set {
        /// The user's alias
        user: String,
        /// A tag, which replaces all values of its key; repeat it for several tags or values
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = key_value)]
        tags: Vec<(String, String)>,
        /// Remove the tag with this key; may be repeated
        #[arg(long = "remove-tag", value_name = "KEY")]
        remove_tags: Vec<String>,
        #[command(flatten)]
        profile: ProfileArgs,
    },
    /// Show what is stored on a user
    Get {
        /// The user's alias
        user: String,
    },
    /// Print all that is stored about a user as JSON: the record, devices, opt-outs, pushes and events
    Export {
        /// The user's alias
        user: String,
    },
    /// Delete users with their devices, personal pushes and events; this cannot be undone
    ///
    /// Opt-outs and backups stay. Within 24 hours, the data is also gone from the files of every running control node.
    Erase {
        /// The aliases
        #[arg(required = true, value_name = "USER")]
        users: Vec<String>,
    },
}

pub(super) async fn run(command: UserCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(Feature::UserRecords, &[("`carillon user`", true)], client).await?;
    let app = client.app.clone();
    let record = match command {
        UserCommand::Set { user, tags, remove_tags, profile } => {
            let mut tag_lists = HashMap::<_, admin::TagValues>::new();
            tags.into_iter().for_each(|(key, value)| tag_lists.entry(key).or_default().values.push(value));
            let ProfileArgs { language, time_zone, quiet_hours } = profile;
            let request = admin::SetUserRecordRequest {
                app,
                user,
                tags: HashMap::new(),
                tag_lists,
                remove_tags,
                language,
                time_zone,
                quiet_hours,
            };
            client.call(request, rpc!(terminals.set_user)).await?
        }
        UserCommand::Export { user } => return export(user, client, out).await,
        UserCommand::Erase { users } => return erase(users, client, out).await,
        UserCommand::Get { user } => {
            client.call(admin::UserRecordRequest { app, user }, rpc!(terminals.get_user)).await?
        }
    };
    warn(&record.warnings);
    let (json, text) = describe(record);
    out.result(&json, || text)
}

async fn erase(users: Vec<String>, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    for user in users {
        let request = admin::UserRecordRequest { app: client.app.clone(), user: user.clone() };
        let admin::EraseUserResponse { deleted_devices, has_opt_outs } =
            client.call(request, rpc!(terminals.erase_user)).await?;
        out.result(
            &json!({ "user": user, "deleted_devices": deleted_devices, "has_opt_outs": has_opt_outs }),
            || {
                let opt_outs = if has_opt_outs { "; the name stays on an opt-out list" } else { "" };
                format!("erased {user}; devices deleted: {deleted_devices}{opt_outs}")
            },
        )?;
    }
    Ok(())
}

async fn export(user: String, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut request = admin::ExportUserRequest { app: client.app.clone(), user, after: String::new() };
    let mut all = client.call(request.clone(), rpc!(terminals.export_user)).await?;
    while !all.next.is_empty() {
        request.after = all.next;
        let page = client.call(request.clone(), rpc!(terminals.export_user)).await?;
        all.pushes.extend(page.pushes);
        all.events.extend(page.events);
        all.next = page.next;
    }
    let push = |push: admin::ExportedPush| {
        let admin::ExportedPush { push, accepted_at_ms, state, opened, topic, payload, category, labels } =
            push;
        let mut json = json!({
            "push": push, "accepted_at_ms": accepted_at_ms, "state": state, "opened": opened, "topic": topic,
            "category": category, "labels": BTreeMap::from_iter(labels),
        });
        match String::from_utf8(payload) {
            Ok(text) => json["text"] = text.into(),
            Err(binary) => json["payload"] = BASE64_STANDARD.encode(binary.as_bytes()).into(),
        }
        json
    };
    let json = json!({
        "record": describe(all.record.unwrap_or_default()).0,
        "devices": all.devices.into_iter().map(super::terminals::TerminalInfo::from).collect::<Vec<_>>(),
        "opted_out": all.opted_out,
        "opted_out_categories": all.opted_out_categories,
        "pushes": all.pushes.into_iter().map(push).collect::<Vec<_>>(),
        "events": all.events.iter().map(outbound::events::event_as_json).collect::<Vec<_>>(),
    });
    out.result(&json, || format!("{json:#}"))
}

/// Returns a record as JSON, and as a table.
fn describe(record: admin::UserRecord) -> (serde_json::Value, String) {
    let admin::UserRecord { user, tags, tag_lists, language, time_zone, quiet_hours, devices, .. } = record;
    let single = tags.into_iter().map(|(key, value)| (key, vec![value]));
    let tags: BTreeMap<_, _> =
        single.chain(tag_lists.into_iter().map(|(key, list)| (key, list.values))).collect();
    let if_set = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let as_json = |values: &[String]| if let [one] = values { json!(one) } else { json!(values) };
    let json = json!({
        "user": user,
        "devices": devices,
        "tags": tags.iter().map(|(key, values)| (key, as_json(values))).collect::<BTreeMap<_, _>>(),
        "language": if_set(&language),
        "time_zone": if_set(&time_zone),
        "quiet_hours": if_set(&quiet_hours),
    });
    let profile = [("language", language), ("time zone", time_zone), ("quiet hours", quiet_hours)];
    let mut rows = vec![vec!["devices".to_owned(), devices.to_string()]];
    rows.extend(
        profile.into_iter().filter(|it| !it.1.is_empty()).map(|(name, it)| vec![name.to_owned(), it]),
    );
    rows.extend(tags.iter().map(|(key, values)| vec![format!("tag {key}"), values.join(", ")]));
    (json, table(&["USER", &user], &rows))
}
