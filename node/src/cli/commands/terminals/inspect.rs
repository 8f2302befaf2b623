//! `carillon terminal get`, `list` and `subscriptions`.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use cluster_proto::Audience;
use serde::Serialize;
use serde_json::json;

use super::{
    address::WakeAddress,
    connections::{self, LastConnection, LastRefusal},
    one,
    profile::ProfileInfo,
};
use crate::cli::{
    Failure,
    client::{Client, refused, rpc},
    commands::audiences::to_audience,
    output::{Out, Table, note, table, time},
};

pub(super) async fn get(id: String, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = one(id, client);
    let answer = client.call(request, rpc!(terminals.get)).await?;
    let terminal = TerminalInfo::from(answer);
    out.result(&terminal, || {
        let mut rows = vec![
            vec!["terminal".to_owned(), terminal.id.clone()],
            vec!["app".to_owned(), terminal.app.clone()],
            vec!["number".to_owned(), terminal.no.to_string()],
            vec!["alias".to_owned(), terminal.alias.clone().unwrap_or_default()],
            vec!["tags".to_owned(), terminal.tags()],
            vec!["owner".to_owned(), terminal.owner.clone().unwrap_or_default()],
            vec!["online".to_owned(), terminal.place()],
            vec!["session".to_owned(), if terminal.session { "yes" } else { "no" }.to_owned()],
            vec!["opted out".to_owned(), if terminal.opted_out { "yes" } else { "no" }.to_owned()],
            vec!["owed".to_owned(), terminal.owed.to_string()],
            vec!["registered".to_owned(), time(terminal.registered_at_ms)],
            vec!["last seen".to_owned(), terminal.last_seen.clone().unwrap_or_else(|| "long ago".to_owned())],
        ];
        rows.extend(terminal.profile.rows());
        rows.extend(terminal.wake_address.as_ref().map(WakeAddress::row));
        rows.extend(connections::rows(terminal.last_connection.as_ref(), terminal.last_refusal.as_ref()));
        table(&["", ""], &rows).trim_start().to_owned()
    })
}

pub(super) async fn list(
    meant: Option<&Audience>,
    after: String,
    limit: u32,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let audience = meant.map(to_audience);
    let request = admin::ListTerminalsRequest { app: client.app.clone(), after, limit, audience };
    let mut stream = client.call(request, rpc!(terminals.list)).await?;
    let mut table = Table::new(&["TERMINAL", "NUMBER", "ONLINE", "LAST SEEN", "OWED", "TAGS"]);
    let (mut count, mut last) = (0, None);
    out.frame(r#"{"terminals":["#);
    while let Some(page) = stream.message().await.map_err(|status| refused(&status))? {
        let mut page: Vec<_> = page.terminals.into_iter().map(TerminalInfo::from).collect();
        match out.is_json() {
            true => out.items(&page, count == 0)?,
            false => out.text(&table.lines(&page.iter().map(TerminalInfo::row).collect::<Vec<_>>())),
        }
        (count, last) = (count + page.len(), page.pop());
    }
    match last {
        _ if !out.is_for_people() => out.frame("]}\n"),
        None if out.is_csv() => {}
        None => out.text(&table.lines(&[])),
        Some(last) if count == limit as usize => {
            note(&format!("there may be more: continue with --after {}, or list all with --limit 0", last.id))
        }
        Some(_) => {}
    }
    Ok(())
}

pub(super) async fn subscriptions(id: String, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut request = one(id, client);
    let mut subscriptions = Vec::new();
    loop {
        let page = client.call(request.clone(), rpc!(terminals.subscriptions)).await?;
        subscriptions.extend(page.subscriptions);
        request.after = page.next;
        if request.after.is_empty() {
            break;
        }
    }
    let json: Vec<_> = subscriptions.iter().map(|s| json!({ "filter": s.filter, "qos": s.qos })).collect();
    out.result(&json!({ "subscriptions": json }), || {
        let rows: Vec<_> = subscriptions.iter().map(|s| vec![s.filter.clone(), s.qos.to_string()]).collect();
        table(&["FILTER", "QOS"], &rows)
    })
}

#[derive(Debug, Serialize)]
pub(in crate::cli::commands) struct TerminalInfo {
    id: String,
    app: String,
    no: u32,
    alias: Option<String>,
    tags: BTreeMap<String, String>,
    tag_lists: BTreeMap<String, Vec<String>>,
    opted_out: bool,
    #[serde(flatten)]
    profile: ProfileInfo,
    owner: Option<String>,
    online: bool,
    edge: Option<u64>,
    session: bool,
    owed: u64,
    registered_at_ms: u64,
    /// The day in UTC, or `None` if it is longer ago than the cluster records.
    last_seen: Option<String>,
    last_connection: Option<LastConnection>,
    last_refusal: Option<LastRefusal>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wake_address: Option<WakeAddress>,
}

impl From<admin::Terminal> for TerminalInfo {
    fn from(terminal: admin::Terminal) -> Self {
        Self {
            profile: ProfileInfo::of(&terminal),
            id: terminal.id,
            app: terminal.app,
            no: terminal.no,
            alias: Some(terminal.alias).filter(|alias| !alias.is_empty()),
            tags: terminal.tags.into_iter().collect(),
            tag_lists: terminal.tag_lists.into_iter().map(|(key, list)| (key, list.values)).collect(),
            opted_out: terminal.opted_out,
            owner: Some(terminal.owner).filter(|owner| !owner.is_empty()),
            online: terminal.online,
            edge: terminal.online.then_some(terminal.edge),
            session: terminal.session,
            owed: terminal.owed,
            registered_at_ms: terminal.registered_at_ms,
            last_seen: (terminal.last_seen_ms > 0)
                .then(|| time(terminal.last_seen_ms).chars().take(10).collect()),
            last_connection: terminal.last_connection.map(Into::into),
            last_refusal: terminal.last_refusal.map(Into::into),
            wake_address: terminal.wake_address.map(Into::into),
        }
    }
}

impl TerminalInfo {
    fn tags(&self) -> String {
        let listed =
            self.tag_lists.iter().flat_map(|(key, values)| values.iter().map(move |value| (key, value)));
        self.tags
            .iter()
            .chain(listed)
            .map(|(key, value)| format!("{key}={value}"))
            .collect::<Vec<_>>()
            .join(" ")
    }

    fn place(&self) -> String {
        self.edge.map_or_else(|| "no".to_owned(), |edge| format!("node {edge}"))
    }

    fn row(&self) -> Vec<String> {
        let seen = self.last_seen.clone().unwrap_or_default();
        vec![self.id.clone(), self.no.to_string(), self.place(), seen, self.owed.to_string(), self.tags()]
    }
}
