//! Generates `docs/reference/api.md` from the descriptors, options and comments of `carillon.proto`.

use std::collections::HashMap;

use api::methods::{self, Certificate, Kind, Method, Need, Retry};
use cluster_grpc::admin::DESCRIPTORS;
use prost_reflect::{
    DescriptorPool, EnumDescriptor, FieldDescriptor, FileDescriptor, MessageDescriptor, MethodDescriptor,
    ServiceDescriptor,
};

use super::{assert_current, inline};

const INTRODUCTION: &str = "# API reference

This page lists the services, methods and messages of the gRPC package `carillon.v1`.
See also [calling the API](../backend/calling-the-api.md), the [scopes](../security/api-tokens.md#scopes) and the [errors](errors.md).
Over HTTP/JSON, field names are in lowerCamelCase.
Fields that end in `_at_ms` are milliseconds since the Unix epoch, and an empty `app` means the app `default` unless the field says otherwise.

Each method states:

- **HTTP**: its route over HTTP/JSON, if it has one.
- **Needs**: the scope of the token, or the client certificate. *All apps* excludes tokens that are limited to one app.
- **Served by**: the node that responds. Other nodes forward the call there.
- **Retry**: whether to repeat a call whose response was lost.
  A *safe* call changes nothing that matters, and repeating an *idempotent* call leads to the same state.
  Otherwise *check first*: a second call may fail, do more, or return a different result.
";

/// The message of the method option, which is not part of any request or response.
const POLICY: &str = "carillon.v1.MethodPolicy";

#[test]
fn the_reference_of_the_api_is_current() {
    let pool = DescriptorPool::decode(DESCRIPTORS).unwrap();
    let file = pool.get_file_by_name("carillon.proto").unwrap();
    let comments = Comments::of(&file);
    let mut page = format!("{INTRODUCTION}\n| Service | Purpose |\n| --- | --- |\n");
    for service in file.services() {
        let purpose = comments.required(service.path(), service.name());
        let first_sentence = purpose.split_inclusive(". ").next().unwrap_or_default().trim_end();
        page +=
            &format!("| [{}](#{}-service) | {first_sentence} |\n", service.name(), anchor(service.name()));
    }
    page.extend(file.services().map(|service| service_section(&service, &comments)));

    page += "\n## Messages\n";
    let mut messages: Vec<_> = file.messages().filter(|message| message.full_name() != POLICY).collect();
    messages.sort_by(|one, other| one.name().cmp(other.name()));
    page.extend(messages.iter().map(|message| message_section(message, &comments)));

    page += "\n## Enums\n";
    let mut enums: Vec<_> = file.enums().collect();
    enums.sort_by(|one, other| one.name().cmp(other.name()));
    page.extend(enums.iter().map(|enumeration| enum_section(enumeration, &comments)));
    assert_current("api", "cluster-proto/proto/carillon.proto", &page);
}

fn service_section(service: &ServiceDescriptor, comments: &Comments) -> String {
    let name = service.name();
    let mut text = format!("\n## {name} service\n\n{}\n", comments.required(service.path(), name));
    for rpc in service.methods() {
        let method = methods::find(&format!("/{}/{}", service.full_name(), rpc.name())).unwrap();
        text +=
            &format!("\n### {name}/{}\n\n{}\n\n", rpc.name(), comments.required(rpc.path(), rpc.full_name()));
        text += &method_facts(method);
    }
    text
}

fn method_facts(method: &Method) -> String {
    let rpc = &method.descriptor;
    let message = |is_stream: bool, message: MessageDescriptor| {
        format!("{}{}", if is_stream { "stream of " } else { "" }, link(message.name()))
    };
    let served_by = match method.kind {
        Kind::Read | Kind::Write | Kind::Stream => "the leader",
        Kind::LeaderPreferred => "the leader, or any control node if there is no leader",
        Kind::AnyControlNode => "any control node",
        Kind::Local | Kind::Unspecified => "the node that is called",
    };
    let retry = match method.retry {
        Retry::Safe => "safe",
        Retry::Idempotent => "idempotent",
        Retry::Unsafe | Retry::Unspecified => "check first",
    };
    format!(
        "- Request: {}; response: {}\n- HTTP: {}\n- Needs: {}\n- Served by: {served_by}\n- Retry: {retry}\n",
        message(rpc.is_client_streaming(), rpc.input()),
        message(rpc.is_server_streaming(), rpc.output()),
        route(rpc).unwrap_or_else(|| "none (gRPC only)".to_owned()),
        needs(method),
    )
}

fn needs(method: &Method) -> String {
    match method.need {
        Need::Scope(scope) => format!("scope `{}`", scope.name()),
        Need::AllApps(scope) => format!("scope `{}`, all apps", scope.name()),
        Need::AllAppsOrControlNode(scope) => {
            format!("scope `{}`, all apps; or a control node's certificate", scope.name())
        }
        Need::Trace => "scope `terminals` to trace a terminal, or `send` to trace a push".to_owned(),
        Need::Certificate(Certificate::Operator | Certificate::BootstrapOperator) => {
            "an operator certificate".to_owned()
        }
        Need::Certificate(Certificate::Node) => "a node's certificate".to_owned(),
        Need::Certificate(Certificate::ControlNode) => "a control node's certificate".to_owned(),
        Need::Open => "no API token".to_owned(),
        Need::Nobody => panic!("{} has no valid `policy` option", method.path),
    }
}

/// Returns the HTTP method and path, such as `POST /v1/pushes`.
fn route(rpc: &MethodDescriptor) -> Option<String> {
    let option = rpc.parent_pool().get_extension_by_name("google.api.http")?;
    let options = rpc.options();
    let rule = options.get_extension(&option);
    let (verb, path) = rule.as_message()?.fields().find(|(field, _)| field.containing_oneof().is_some())?;
    Some(format!("`{} {}`", verb.name().to_uppercase(), path.as_str()?))
}

fn message_section(message: &MessageDescriptor, comments: &Comments) -> String {
    let mut text =
        format!("\n### {}\n\n{}\n", message.name(), comments.required(message.path(), message.name()));
    if message.fields().len() > 0 {
        text += "\n| Field | Type | Description |\n| --- | --- | --- |\n";
    }
    for field in message.fields() {
        text +=
            &format!("| `{}` | {} | {} |\n", field.name(), field_type(&field), comments.cell(field.path()));
    }
    for oneof in message.oneofs().filter(|oneof| !oneof.is_synthetic()) {
        let names: Vec<_> = oneof.fields().map(|field| format!("`{}`", field.name())).collect();
        text += &format!("\nSet at most one of {}.\n", names.join(", "));
    }
    text
}

fn field_type(field: &FieldDescriptor) -> String {
    let kind = field.kind();
    if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
        let key = field_type(&entry.map_entry_key_field());
        return format!("map of {key} to {}", field_type(&entry.map_entry_value_field()));
    }
    let name = match kind {
        prost_reflect::Kind::Message(message) => link(message.name()),
        prost_reflect::Kind::Enum(enumeration) => link(enumeration.name()),
        scalar => format!("{scalar:?}").to_lowercase(),
    };
    if field.is_list() {
        format!("repeated {name}")
    } else if field.containing_oneof().is_some_and(|oneof| oneof.is_synthetic()) {
        format!("optional {name}")
    } else {
        name
    }
}

fn enum_section(enumeration: &EnumDescriptor, comments: &Comments) -> String {
    let name = enumeration.name();
    let mut text = format!("\n### {name}\n\n{}\n", comments.required(enumeration.path(), name));
    text += "\n| Value | Number | Description |\n| --- | --- | --- |\n";
    for value in enumeration.values() {
        text += &format!("| `{}` | {} | {} |\n", value.name(), value.number(), comments.cell(value.path()));
    }
    text
}

fn anchor(name: &str) -> String {
    name.to_lowercase()
}

fn link(name: &str) -> String {
    format!("[{name}](#{})", anchor(name))
}

/// Converts plain text to one line of Markdown, in which paths such as `docs/backend/pushes.md` are links.
pub(super) fn prose(text: &str) -> String {
    let link_page = |word: &str| match word.strip_prefix("docs/").and_then(|rest| rest.split_once(".md")) {
        Some((page, punctuation)) => format!("[{page}](../{page}.md){punctuation}"),
        None => word.to_owned(),
    };
    inline(text).split(' ').map(link_page).collect::<Vec<_>>().join(" ")
}

/// The comments of a proto file as Markdown, by descriptor path.
struct Comments(HashMap<Vec<i32>, String>);

impl Comments {
    fn of(file: &FileDescriptor) -> Self {
        let locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
        let comments = locations.map(|at| {
            (at.path.clone(), prose(&format!("{} {}", at.leading_comments(), at.trailing_comments())))
        });
        Self(comments.filter(|(_, text)| !text.is_empty()).collect())
    }

    /// Returns the comment of a service, method, message or enum. Each of these must have one.
    fn required(&self, path: &[i32], name: &str) -> &str {
        self.0.get(path).unwrap_or_else(|| panic!("{name} has no comment in carillon.proto"))
    }

    /// Returns the comment of a field or enum value, escaped for a table.
    fn cell(&self, path: &[i32]) -> String {
        self.0.get(path).map(|text| text.replace('|', "\\|")).unwrap_or_default()
    }
}
