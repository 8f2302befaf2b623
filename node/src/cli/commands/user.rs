//! `carillon user`: changes and shows what is stored on one user.

use std::collections::{BTreeMap, HashMap};

use clap::Subcommand;
use cluster_grpc::admin;
use cluster_proto::Level;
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
}

pub(super) async fn run(command: UserCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(Level::V0_4, &[("`carillon user`", true)], client).await?;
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
        UserCommand::Get { user } => {
            client.call(admin::UserRecordRequest { app, user }, rpc!(terminals.get_user)).await?
        }
    };
    warn(&record.warnings);
    show(record, out)
}

fn show(record: admin::UserRecord, out: &mut Out) -> Result<(), Failure> {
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
    out.result(&json, || {
        let profile = [("language", language), ("time zone", time_zone), ("quiet hours", quiet_hours)];
        let mut rows = vec![vec!["devices".to_owned(), devices.to_string()]];
        rows.extend(
            profile.into_iter().filter(|it| !it.1.is_empty()).map(|(name, it)| vec![name.to_owned(), it]),
        );
        rows.extend(tags.iter().map(|(key, values)| vec![format!("tag {key}"), values.join(", ")]));
        table(&["USER", &user], &rows)
    })
}
