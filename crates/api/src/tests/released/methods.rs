//! Checks that the released methods, fields and HTTP routes of the API are unchanged. Comments may change.

use std::collections::BTreeSet;

use cluster_grpc::admin::DESCRIPTORS;
use prost_reflect::{
    Cardinality, DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor,
};
use recorded::kept;

const PACKAGE: &str = "carillon.v1";

#[test]
fn every_released_method_field_and_value_of_the_api_is_as_it_was() {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("descriptors");
    let mut facts = BTreeSet::new();
    for service in pool.services().filter(|service| service.package_name() == PACKAGE) {
        facts.extend(service.methods().flat_map(|method| method_facts(&method)));
    }
    for message in pool.all_messages().filter(|message| message.package_name() == PACKAGE) {
        // Entries of maps are told with their field.
        if !message.is_map_entry() {
            facts.extend(message_facts(&message));
        }
    }
    for of in pool.all_enums().filter(|of| of.package_name() == PACKAGE) {
        facts.extend(enum_facts(&of));
    }
    kept::compare("api.txt", &facts);
}

fn method_facts(method: &MethodDescriptor) -> Vec<String> {
    let stream = |streams| if streams { "stream " } else { "" };
    let (service, input, output) = (method.parent_service(), method.input(), method.output());
    let name = format!("rpc {}.{}", service.name(), method.name());
    let mut facts = vec![format!(
        "{name}({}{}) returns ({}{})",
        stream(method.is_client_streaming()),
        input.name(),
        stream(method.is_server_streaming()),
        output.name(),
    )];
    facts.extend(route(method).map(|route| format!("{name} over HTTP: {route}")));
    facts
}

/// `POST /v1/pushes, body *`.
fn route(method: &MethodDescriptor) -> Option<String> {
    let option = method.parent_pool().get_extension_by_name("google.api.http").expect("the option");
    let options = method.options();
    let rule = options.get_extension(&option);
    let rule = rule.as_message().filter(|_| options.has_extension(&option))?;
    let set = rule.fields().map(|(field, value)| (field.name().to_owned(), value.clone()));
    let said = set.map(|(name, value)| format!("{name} {}", value.as_str().expect("text")));
    Some(said.collect::<Vec<_>>().join(", "))
}

fn message_facts(message: &MessageDescriptor) -> Vec<String> {
    let name = message.name();
    let field = |field| format!("message {name}: {}", declaration(&field));
    std::iter::once(format!("message {name}")).chain(message.fields().map(field)).collect()
}

/// As in the `.proto`, with the name in JSON.
fn declaration(field: &FieldDescriptor) -> String {
    let label = match field.cardinality() {
        _ if field.is_map() => String::new(),
        Cardinality::Repeated => "repeated ".to_owned(),
        Cardinality::Required => "required ".to_owned(),
        Cardinality::Optional => match field.containing_oneof() {
            // What protobuf makes of `optional`.
            Some(oneof) if oneof.is_synthetic() => "optional ".to_owned(),
            Some(oneof) => format!("oneof {} ", oneof.name()),
            None => String::new(),
        },
    };
    let json = match field.json_name() {
        same if same == field.name() => String::new(),
        other => format!(", in JSON {other}"),
    };
    format!("{label}{} {} = {}{json}", kind(field), field.name(), field.number())
}

fn kind(field: &FieldDescriptor) -> String {
    let kind = field.kind();
    if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
        return format!("map<{}, {}>", named(&entry.map_entry_key_field().kind()), {
            named(&entry.map_entry_value_field().kind())
        });
    }
    named(&kind)
}

fn named(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => message.name().to_owned(),
        Kind::Enum(of) => of.name().to_owned(),
        scalar => format!("{scalar:?}").to_lowercase(),
    }
}

fn enum_facts(of: &EnumDescriptor) -> Vec<String> {
    let fact = |name: &str, number: i32| format!("enum {}: {name} = {number}", of.name());
    of.values().map(|value| fact(value.name(), value.number())).collect()
}
