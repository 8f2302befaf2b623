//! `carillon doctor --bundle`: writes what a bug report needs to one JSON file.
//!
//! Numbers and switches of the API's responses are copied. Text is copied only from the fields in [`TEXT_FIELDS`], and
//! bytes never are, so a field that is added to the API cannot put a secret or a payload into a bundle.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    path::Path,
    time::Duration,
};

use anyhow::Context as _;
use cluster_grpc::admin::{self, ExaminedNode, Finding};
use net::live_trace::now_us;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, ReflectMessage as _, Value as Field};
use serde_json::{Value, json};

use crate::{
    cli::{
        Failure,
        client::{Client, rpc},
        output::{note, time},
    },
    private_file::{PrivateFile, named},
};

/// The text fields that a bundle may contain, by message.
const TEXT_FIELDS: [(&str, &str); 12] = [
    ("AuditRecord", "action app"),
    ("CertificateInUse", "file"),
    ("ClusterStatusResponse", "upgrade tables members clocks"),
    ("Disk", "dir error"),
    ("ExaminedNode", "api error"),
    ("Finding", "severity code what advice"),
    ("HealthCheck", "code app name severity subject error"),
    ("Node", "link api mqtt"),
    ("NodeLogLevel", "filter configured"),
    ("NodeReport", "release system not_ready settings changed_settings ignored"),
    ("NodeStatus", "member digest release tables log"),
    ("Restored", "outbound_paused"),
];
/// How every bundle begins.
const HEAD: &str = "{\n  \"about\": \"carillon doctor --bundle\"";
/// How long to wait for each part. Some parts need a leader.
const PART_WITHIN: Duration = Duration::from_secs(6);
const HISTORY_MS: u64 = 3_600_000;
const HISTORY_STEP_MS: u64 = 60_000;
const AUDIT_RECORDS: u32 = 200;

/// A bundle that is being gathered. Its file appears when it is complete.
pub(super) struct Bundle<'a> {
    path: &'a Path,
    file: PrivateFile,
    api: DescriptorPool,
}

impl<'a> Bundle<'a> {
    pub(super) fn create(path: &'a Path) -> Result<Self, Failure> {
        if path.exists() && !is_replaceable(path) {
            return Err(Failure::Refused(format!(
                "{} exists and is not a bundle: choose another file",
                path.display()
            )));
        }
        let api = DescriptorPool::decode(admin::DESCRIPTORS).context("read the description of the API")?;
        Ok(Self { path, file: PrivateFile::create(path)?, api })
    }

    /// Writes the file. `client` is absent if no control node responds.
    pub(super) async fn write(
        mut self,
        findings: &[Finding],
        nodes: &[ExaminedNode],
        client: Option<&mut Client>,
    ) -> Result<(), Failure> {
        let now_ms = now_us() / 1_000;
        let mut bundle = json!({
            "about": "carillon doctor --bundle",
            "created": time(now_ms),
            "command_line_release": net::version::full(),
            "findings": findings.iter().map(|finding| filtered(&self.api, "Finding", finding)).collect::<Value>(),
            "nodes": nodes.iter().map(|node| filtered(&self.api, "ExaminedNode", node)).collect::<Value>(),
        });
        if let Some(client) = client {
            let since_ms = now_ms.saturating_sub(HISTORY_MS);
            let request = admin::HistoryRequest { since_ms, step_ms: HISTORY_STEP_MS, ..Default::default() };
            bundle["history"] =
                self.part("HistoryResponse", client.call(request, rpc!(diagnosis.history))).await;
            let settings = client.call(admin::GetSettingsRequest {}, rpc!(cluster.get_settings));
            bundle["cluster_settings"] = self.part("ClusterSettings", settings).await;
            let request =
                admin::AuditRequest { newest_first: true, limit: AUDIT_RECORDS, ..Default::default() };
            bundle["audit"] = self.part("AuditResponse", client.call(request, rpc!(access.audit))).await;
        }
        writeln!(self.file, "{bundle:#}").map_err(|error| named(self.path, &error))?;
        self.file.finish()?;
        note(&format!(
            "wrote {}, which has no secrets or payloads, but has the names of hosts and apps",
            self.path.display()
        ));
        Ok(())
    }

    /// Returns a response of the type `name`, or why it is missing.
    async fn part<M: Message>(&self, name: &str, call: impl Future<Output = Result<M, Failure>>) -> Value {
        match tokio::time::timeout(PART_WITHIN, Box::pin(call)).await {
            Ok(Ok(response)) => filtered(&self.api, name, &response),
            Ok(Err(failure)) => json!({ "missing": failure.to_string() }),
            Err(_) => json!({ "missing": format!("no response within {} s", PART_WITHIN.as_secs()) }),
        }
    }
}

/// Returns whether a file is empty or an earlier bundle.
fn is_replaceable(path: &Path) -> bool {
    let mut head = String::new();
    path.is_file()
        && File::open(path).and_then(|file| file.take(HEAD.len() as u64).read_to_string(&mut head)).is_ok()
        && HEAD.starts_with(&head)
}

/// Converts a message of the type `name` to JSON, with only what a bundle may contain.
fn filtered(api: &DescriptorPool, name: &str, message: &impl Message) -> Value {
    api.get_message_by_name(&format!("carillon.v1.{name}"))
        .and_then(|descriptor| DynamicMessage::decode(descriptor, message.encode_to_vec().as_slice()).ok())
        .map_or(Value::Null, |message| object(&message))
}

fn object(message: &DynamicMessage) -> Value {
    let descriptor = message.descriptor();
    let texts =
        TEXT_FIELDS.iter().find(|(name, _)| *name == descriptor.name()).map_or("", |(_, fields)| *fields);
    let member = |field: FieldDescriptor| {
        let allows_text = texts.split(' ').any(|name| name == field.name());
        Some((field.name().to_owned(), value(&message.get_field(&field), allows_text)?))
    };
    let present = descriptor.fields().filter(|field| !field.supports_presence() || message.has_field(field));
    Value::Object(present.filter_map(member).collect())
}

fn value(field: &Field, allows_text: bool) -> Option<Value> {
    Some(match field {
        Field::Bool(switch) => json!(switch),
        Field::I32(number) | Field::EnumNumber(number) => json!(number),
        Field::I64(number) => json!(number),
        Field::U32(number) => json!(number),
        Field::U64(number) => json!(number),
        Field::F32(number) => json!(number),
        Field::F64(number) => json!(number),
        Field::Message(message) => object(message),
        Field::List(items) => {
            Value::Array(items.iter().map(|item| value(item, allows_text)).collect::<Option<_>>()?)
        }
        Field::String(text) if allows_text => Value::String(without_urls(text)),
        Field::Map(entries) if allows_text => Value::Object(
            entries
                .iter()
                .filter_map(|(key, item)| Some((key.as_str()?.to_owned(), value(item, true)?)))
                .collect(),
        ),
        Field::String(_) | Field::Map(_) | Field::Bytes(_) => return None,
    })
}

/// An error may quote a URL, and a URL may hold a secret.
fn without_urls(text: &str) -> String {
    text.split(' ')
        .map(|word| if word.contains("://") { "(URL)" } else { word })
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api() -> DescriptorPool {
        DescriptorPool::decode(admin::DESCRIPTORS).unwrap()
    }

    #[test]
    fn every_allowed_field_exists() {
        let api = api();
        for (name, fields) in TEXT_FIELDS {
            let message = api.get_message_by_name(&format!("carillon.v1.{name}")).expect(name);
            fields
                .split(' ')
                .for_each(|field| assert!(message.get_field_by_name(field).is_some(), "{name}.{field}"));
        }
    }

    #[test]
    fn other_text_bytes_and_urls_are_left_out() {
        let push =
            admin::PushRequest { topic: "t".into(), payload: "p".into(), qos: 2, ..Default::default() };
        let push = filtered(&api(), "PushRequest", &push);
        assert_eq!((push.get("topic"), push.get("payload"), push["qos"].as_u64()), (None, None, Some(2)));
        let finding = Finding { what: "https://a:b@example.org/c fails".into(), ..Default::default() };
        assert_eq!(filtered(&api(), "Finding", &finding)["what"], "(URL) fails");
    }
}
