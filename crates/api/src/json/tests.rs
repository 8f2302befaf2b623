//! Compares the direct reader and writer with reflection. `SEED` chooses other random inputs.

use std::{fs, path::Path};

use http::{Method, Uri};
use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use rand::{
    RngExt as _, SeedableRng as _,
    rngs::StdRng,
    seq::{IndexedRandom as _, SliceRandom as _},
};

use super::{
    answer,
    fuzzing::{ROUTES, compare},
    reader, request,
    routes::{Route, RouteMatch, Routes},
    translate, writer,
};
use crate::{account::Account, intake::Memory};

const PUSH: &str = "/v1/pushes";
const BATCH: &str = "/v1/pushes:batch";
const STRINGS: &[&str] = &[
    "",
    "a",
    "b",
    "0",
    "Küche 🔔",
    r"\u0061",
    r#"\"\\\/\b\f\n\r\t\u0000,"#,
    r"\ud83d\udd14",
    "\u{feff}\u{7f}{[",
];
/// Values that are wrong for most fields, or are spelled unusually.
#[rustfmt::skip]
const ODD_VALUES: &[&str] = &[
    "null", "true", "0", "-0", "-1", "01", "1.0", "1.5", "1e3", "2147483648", "4294967296", "18446744073709551616",
    r#""""#, r#""+1""#, r#""-0""#, r#""007""#, r#"" 1""#, r#""4294967296""#, r#""true""#, r#""aGk""#, r#""aGl=""#,
    r#""-_-_""#, r#""\ud83d""#, r#""\x""#, "\"\n\"", "[]", "[null]", "[[]]", "[{}]", "{}", r#"{"a":null}"#,
    r#"{"key":"a","value":"b"}"#,
];
const ODD_BYTES: &[u8] = b"\0\x01\x02\x08\x0a\x0c\x12\x7f\x80\xff\r \"\\,:{}[]09-e.";

fn routes() -> &'static Routes {
    ROUTES.as_ref().expect("routes")
}

fn post(path: &str) -> &'static Route {
    let Ok(RouteMatch::Route(route, _)) = routes().find(&Method::POST, path) else {
        panic!("no route {path}")
    };
    route
}

/// Every route once, and the routes of pushes more often.
fn weighted_routes() -> impl Iterator<Item = &'static Route> {
    routes().iter().chain([post(PUSH), post(BATCH)].repeat(20))
}

/// Returns whether the reader accepts a body. Panics if reflection disagrees.
fn is_direct(route: &Route, body: impl AsRef<[u8]>) -> bool {
    compare(route, &[], "", body.as_ref()).is_ok_and(|compared| compared.is_direct)
}

/// Generates JSON for messages.
struct Generator {
    random: StdRng,
    /// The probability of each fault or unusual spelling.
    oddness: f64,
    entries_max: usize,
}

impl Generator {
    fn new() -> Self {
        let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("SEED is a number"));
        Self { random: StdRng::seed_from_u64(seed), oddness: 0.0, entries_max: 3 }
    }

    fn is_odd(&mut self) -> bool {
        self.random.random_bool(self.oddness)
    }

    fn pick(&mut self, choices: &[&str]) -> String {
        (*choices.choose(&mut self.random).expect("a choice")).to_owned()
    }

    fn object(&mut self, message: &MessageDescriptor, depth: usize) -> String {
        let mut fields: Vec<_> = message.fields().collect();
        fields.shuffle(&mut self.random);
        fields.truncate(self.random.random_range(0..=8_usize.saturating_sub(2 * depth)));
        let mut oneofs = Vec::new();
        let mut members = Vec::new();
        for field in fields {
            if field.containing_oneof().is_some_and(|oneof| oneofs.contains(&oneof)) && !self.is_odd() {
                continue;
            }
            oneofs.extend(field.containing_oneof());
            for _ in 0..=usize::from(self.is_odd()) {
                let key = self.pick(&[field.name(), field.json_name()]);
                let space = self.pick(&["", "", "", " ", "\r\n\t"]);
                members.push(format!("\"{key}\":{space}{}", self.field(&field, depth)));
            }
        }
        format!("{{{}}}", members.join(","))
    }

    fn field(&mut self, field: &FieldDescriptor, depth: usize) -> String {
        match field.kind() {
            _ if self.is_odd() => self.pick(ODD_VALUES),
            _ if self.random.random_bool(0.05) => "null".to_owned(),
            Kind::Message(entry) if field.is_map() => {
                let len = self.random.random_range(0..=self.entries_max);
                let keys: Vec<_> = STRINGS.sample(&mut self.random, len).collect();
                let kind = entry.map_entry_value_field().kind();
                let entries: Vec<_> =
                    keys.iter().map(|key| format!("\"{key}\":{}", self.value(&kind, depth))).collect();
                format!("{{{}}}", entries.join(","))
            }
            kind if field.is_list() => {
                let len = self.random.random_range(0..4);
                format!("[{}]", (0..len).map(|_| self.value(&kind, depth)).collect::<Vec<_>>().join(","))
            }
            kind => self.value(&kind, depth),
        }
    }

    fn value(&mut self, kind: &Kind, depth: usize) -> String {
        match kind {
            _ if self.is_odd() => self.pick(ODD_VALUES),
            Kind::Message(message) => self.object(message, depth + 1),
            Kind::String if self.random.random_bool(0.1) => {
                format!("\"{}\"", "x".repeat(self.random.random_range(110..140)))
            }
            Kind::String => format!("\"{}\"", self.pick(STRINGS)),
            Kind::Bytes => self.pick(&[r#""""#, r#""AA==""#, r#""aGk=""#, r#""+/+/""#]),
            Kind::Bool => self.pick(&["true", "false"]),
            Kind::Enum(_) if self.random.random_bool(0.1) => self.pick(&["0", "1", "99"]),
            Kind::Enum(of) => {
                let values: Vec<_> = of.values().collect();
                format!("\"{}\"", values.choose(&mut self.random).expect("a value").name())
            }
            Kind::Uint64 => {
                self.pick(&["0", r#""0""#, "128", "18446744073709551615", r#""18446744073709551615""#])
            }
            _ => self.pick(&["0", "1", r#""2""#, "4294967295"]),
        }
    }

    fn mutated(&mut self, bytes: &[u8]) -> Vec<u8> {
        let start = self.random.random_range(0..=bytes.len());
        let end = bytes.len().min(start + self.random.random_range(0..12));
        let odd = [*ODD_BYTES.choose(&mut self.random).expect("a byte")];
        match self.random.random_range(0..4) {
            0 => [&bytes[..start], &bytes[end..]].concat(),
            1 => [&bytes[..end], &bytes[start..]].concat(),
            2 => [&bytes[..start], &odd, &bytes[start..]].concat(),
            _ => [&bytes[..start], &odd, &bytes[bytes.len().min(start + 1)..]].concat(),
        }
    }
}

#[test]
fn the_reader_agrees_with_reflection_on_the_fuzz_corpus_and_accepts_the_pushes_of_the_libraries() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fuzz/corpus/json_request");
    let mut files: Vec<_> =
        fs::read_dir(corpus).expect("a corpus").map(|file| file.expect("a file").path()).collect();
    files.sort();
    let mut generator = Generator::new();
    let mut of_libraries = 0;
    for file in files {
        let seed = fs::read(&file).expect("a seed");
        let mut lines = seed.splitn(2, |byte| *byte == b'\n');
        let line = String::from_utf8_lossy(lines.next().unwrap_or_default());
        let (method, uri) = line.split_once(' ').unwrap_or_default();
        let (Ok(method), Ok(uri)) = (method.parse::<Method>(), uri.parse::<Uri>()) else { continue };
        let Ok(RouteMatch::Route(route, bound)) = routes().find(&method, uri.path()) else { continue };
        let check = |body: &[u8]| {
            compare(route, &bound, uri.query().unwrap_or_default(), body)
                .is_ok_and(|compared| compared.is_direct)
        };
        let body = lines.next().unwrap_or_default();
        let is_direct = check(body);
        if file.file_name().is_some_and(|name| name.to_string_lossy().starts_with("valid-library-")) {
            assert!(is_direct, "{file:?}");
            of_libraries += 1;
        }
        for _ in 0..200 {
            check(&generator.mutated(body));
        }
    }
    assert_eq!(of_libraries, 4);
}

#[test]
fn the_reader_agrees_with_reflection_on_random_requests_of_every_route() {
    let mut generator = Generator::new();
    let (mut direct, mut declined) = (0, 0);
    for route in weighted_routes() {
        for oddness in [0.0, 0.05, 0.2].repeat(10) {
            generator.oddness = oddness;
            let body = generator.object(&route.rpc.input(), 0).into_bytes();
            for body in [generator.mutated(&body), body] {
                *if is_direct(route, body) { &mut direct } else { &mut declined } += 1;
            }
        }
    }
    assert!(direct > 1_000 && declined > 1_000, "{direct} direct, {declined} declined");
}

#[test]
fn the_reader_agrees_with_reflection_on_odd_values_in_every_field_of_a_push() {
    let route = post(PUSH);
    for field in route.rpc.input().fields() {
        let accepted =
            ODD_VALUES.iter().filter(|odd| is_direct(route, format!(r#"{{"{}":{odd}}}"#, field.name())));
        assert!(accepted.count() > 1, "{}", field.name());
    }
}

#[test]
fn the_reader_declines_repeated_keys_and_a_second_member_of_a_oneof() {
    for body in [
        r#"{"ttlMs": 1, "ttl_ms": 1}"#,
        r#"{"qos": null, "qos": 0}"#,
        r#"{"labels": {"a": "1", "b": "2", "\u0061": "3"}}"#,
        r#"{"texts": {"de": {"notification": {"data": {"k": ""}}}, "de": {}}}"#,
        r#"{"audience": {"expression": "", "all": {}}}"#,
    ] {
        assert!(!is_direct(post(PUSH), body), "{body}");
    }
    assert!(is_direct(
        post(PUSH),
        r#"{"texts": {"de": {"notification": {"data": {"de": "", "fr": ""}}}, "fr": {}}}"#
    ));
}

#[test]
fn the_reader_encodes_lengths_of_every_size() {
    for len in (120..132).chain(16_374..16_388).chain([2 << 20]) {
        let body = format!(r#"{{"notification": {{"body": "{}"}}, "topic": "t"}}"#, "x".repeat(len));
        assert!(is_direct(post(PUSH), body), "{len}");
    }
}

#[test]
fn the_reader_accepts_as_many_items_as_the_survey_and_no_more() {
    let batch = |pushes: usize| format!(r#"{{"requests": [{}]}}"#, vec!["{}"; pushes].join(","));
    // The two messages and the label are items too.
    let push = |items: usize| {
        let names = vec![r#""""#; items - 3].join(",");
        format!(r#"{{"labels": {{"a": ""}}, "audience": {{"aliases": {{"names": [{names}]}}}}}}"#)
    };
    for (path, most, too_many) in [(BATCH, batch(2_000), batch(2_001)), (PUSH, push(200_000), push(200_001))]
    {
        let route = post(path);
        for (body, fits) in [(most, true), (too_many, false)] {
            assert_eq!(request::survey(route, &body).is_ok(), fits, "{path}");
            assert_eq!(
                reader::read(route.input.expect("a layout"), body.as_bytes()).is_some(),
                fits,
                "{path}"
            );
        }
    }
}

#[test]
fn the_reader_declines_long_strings_and_deep_objects() {
    assert!(!is_direct(post(PUSH), format!(r#"{{"topic": "{}"}}"#, "x".repeat((4 << 20) + 1))));
    let nested =
        |depth: usize| format!(r#"{{"audience":{}{{}}{}}}"#, r#"{"not":"#.repeat(depth), "}".repeat(depth));
    assert!(is_direct(post(PUSH), nested(30)));
    assert!(!is_direct(post(PUSH), nested(63)));
}

#[tokio::test]
async fn a_batch_of_any_size_gets_its_qos_header_whether_the_reader_accepts_or_declines_it() {
    let intake = Memory::new().intake(Account::App(1));
    // Only the reader keeps the order of the text, in which `topic` precedes `app`.
    for (ttl, first_field) in [("1000", 3), ("1e3", 1)] {
        for text in [String::new(), "x".repeat(100_000)] {
            let push = format!(r#"{{"topic": "t", "app": "a", "ttlMs": {ttl}}}"#);
            let body =
                format!(r#"{{"requests": [{push}, {{"qos": 0, "text": "{text}"}}, {{"qos": null}}]}}"#);
            let translated = translate::message(&intake, post(BATCH), Vec::new(), "", body.into()).await;
            let (framed, header) = translated.expect("a batch");
            assert_eq!(header.expect("a header"), "101");
            assert_eq!(framed[7] >> 3, first_field);
        }
    }
}

/// Returns whether the writer accepts a response. Panics if reflection gives another text.
fn is_written(route: &Route, message: &[u8], is_order_fixed: bool) -> bool {
    let Some(written) = writer::write(route.output.expect("a layout"), message) else { return false };
    let expected =
        answer::reflected_text(&route.rpc.output(), message.to_vec().into()).expect("a valid message");
    let [written, expected] = [written, expected].map(|text| String::from_utf8(text).expect("UTF-8"));
    if is_order_fixed {
        assert_eq!(written, expected);
    } else {
        let parse = |text: &str| (text.len(), serde_json::from_str::<serde_json::Value>(text).expect("JSON"));
        assert_eq!(parse(&written), parse(&expected));
    }
    true
}

#[test]
fn the_writer_agrees_with_reflection_on_random_responses_and_accepts_those_to_pushes() {
    let mut generator = Generator::new();
    let mut mutants_written = 0;
    for route in weighted_routes() {
        let is_push = [PUSH, BATCH].iter().any(|path| post(path).rpc == route.rpc);
        let mut previous = Vec::new();
        for entries_max in [1, 3].repeat(8) {
            generator.entries_max = entries_max;
            let text = generator.object(&route.rpc.output(), 0);
            let message = DynamicMessage::deserialize(
                route.rpc.output(),
                &mut serde_json::Deserializer::from_str(&text),
            );
            let message = message.expect(&text).encode_to_vec();
            assert!(is_written(route, &message, entries_max == 1) || !is_push, "{text}");
            // Concatenated messages have repeated fields, and fields out of order.
            for mutant in [generator.mutated(&message), [&previous[..], &message].concat()] {
                mutants_written += usize::from(is_written(route, &mutant, false));
            }
            previous = message;
        }
    }
    assert!(mutants_written > 500, "{mutants_written}");
}
