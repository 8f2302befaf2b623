//! Parses a list of terminals from plain lines, JSON, or CSV with a header.
//!
//! The format is detected. A line that could be read in two ways is refused with an explanation, unless `--format`
//! decides.

use std::{collections::HashMap, fmt, io::Read, iter};

use carillon_text::{Lines, Record, Records};
use cluster_grpc::admin::{NewTerminal, TagValues};
use cluster_proto::{
    TerminalId,
    audience::{check_alias, check_tag_key, check_tag_value},
    limits::TAGS_MAX,
};
use serde::{
    Deserialize, Deserializer,
    de::{self, MapAccess, Visitor},
};

use super::{
    csv::Columns,
    files,
    format::{Format, next_record},
};
use crate::cli::output::is_hidden;

/// An array of some hundred thousand terminals may stand in one line.
const LINE_LEN_MAX: usize = 32 * 1024 * 1024;
/// Words that suggest that the first line is a header rather than a terminal id.
const HEADER_WORDS: [&str; 13] = [
    "host",
    "device",
    "terminal",
    "client",
    "serial",
    "number",
    "name",
    "identifier",
    "uuid",
    "imei",
    "mac",
    "address",
    "id",
];
const ASK_FOR_HEADER: &str = "If this is a table, make its first line a header that calls the column of the ids `id` \
    (`alias` is the alias, other columns are tags). If each line begins with an id, pass --format lines, or write it as JSON: \
    {\"id\": \"...\"}";

/// An iterator over the validated terminals of a list.
pub(in crate::cli) struct List<'a> {
    records: Records<'a>,
    /// `None` if the format is detected.
    format: Option<Format>,
    /// Set once a header has been read.
    columns: Option<Box<Columns>>,
    /// The separator that a first line `sep=` named.
    separator: Option<u8>,
    is_at_start: bool,
    has_profile_columns: bool,
    /// The line number of the last terminal.
    line: usize,
}

/// A terminal in a JSON list.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonTerminal {
    id: String,
    #[serde(default, deserialize_with = "distinct_tags")]
    tags: HashMap<String, Values>,
    alias: Option<String>,
    language: Option<String>,
    #[serde(alias = "timeZone")]
    time_zone: Option<String>,
    #[serde(alias = "quietHours")]
    quiet_hours: Option<String>,
}

#[derive(Clone, Deserialize, PartialEq)]
#[serde(untagged, expecting = "the value of a tag is a string, or a list of strings")]
enum Values {
    One(String),
    Several(Vec<String>),
}

/// Refuses duplicate keys, of which a plain map would silently keep the last.
fn distinct_tags<'de, D: Deserializer<'de>>(json: D) -> Result<HashMap<String, Values>, D::Error> {
    struct Tags;
    impl<'de> Visitor<'de> for Tags {
        type Value = HashMap<String, Values>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let given = iter::from_fn(|| map.next_entry().transpose()).collect::<Result<_, _>>()?;
            single_values(given).map_err(de::Error::custom)
        }
    }
    json.deserialize_map(Tags)
}

impl From<JsonTerminal> for NewTerminal {
    fn from(JsonTerminal { id, tags, alias, language, time_zone, quiet_hours }: JsonTerminal) -> Self {
        let mut terminal = Self { id, alias, language, time_zone, quiet_hours, ..Self::default() };
        for (key, values) in tags {
            match values {
                Values::One(value) => drop(terminal.tags.insert(key, value)),
                Values::Several(values) => drop(terminal.tag_lists.insert(key, TagValues { values })),
            }
        }
        terminal
    }
}

/// Values by their keys.
pub(in crate::cli) fn tag_lists(tags: Vec<(String, String)>) -> HashMap<String, TagValues> {
    let mut lists = HashMap::<_, TagValues>::new();
    tags.into_iter().for_each(|(key, value)| lists.entry(key).or_default().values.push(value));
    lists
}

/// Refuses two values for one key.
pub(in crate::cli) fn single_values<V: Clone + PartialEq>(
    given: Vec<(String, V)>,
) -> Result<HashMap<String, V>, String> {
    let mut tags = HashMap::new();
    for (key, value) in given {
        if tags.insert(key.clone(), value.clone()).is_some_and(|other| other != value) {
            return Err(format!(
                "the tag {:?} is given two values: give one; for several, use --list-tag to register, --add-tag to update, or \
                 a list in JSON",
                excerpt(&key)
            ));
        }
    }
    Ok(tags)
}

impl<'a> List<'a> {
    pub(in crate::cli) fn new(source: impl Read + Send + 'a, format: Option<Format>) -> Result<Self, String> {
        let lines = Lines::new(source, LINE_LEN_MAX).map_err(|error| error.to_string())?;
        Ok(Self {
            records: Records::new(lines),
            format,
            columns: None,
            separator: None,
            is_at_start: true,
            has_profile_columns: false,
            line: 0,
        })
    }

    /// Reads the columns `language`, `time_zone` and `quiet_hours` as the profile. By default they are tags, as in 0.2.0.
    pub(in crate::cli) fn with_profile_columns(self, has_profile_columns: bool) -> Self {
        Self { has_profile_columns, ..self }
    }

    /// Returns the line number of the last terminal that was read.
    pub(in crate::cli) fn line(&self) -> usize {
        self.line
    }

    /// Returns `None` if the record holds no terminal.
    fn terminal(&mut self, record: Record) -> Result<Option<NewTerminal>, String> {
        let line = match record {
            Record::Object(json) => {
                self.is_at_start = false;
                return Ok(Some(files::json::<JsonTerminal>(&json)?.into()));
            }
            Record::Line(line) => line,
        };
        match self.format {
            Some(Format::Lines) => return as_written(&line).map(Some),
            Some(Format::Json) => {
                return Err(r#"with --format json, each terminal is an object, as {"id": "tv-1"}"#.to_owned());
            }
            Some(Format::Csv) | None => {}
        }
        if let Some(columns) = &mut self.columns {
            return columns.row(&line)?.map(|terminal| check_plausible(terminal, self.format)).transpose();
        }
        if self.is_at_start {
            // Excel reads the separator from such a line.
            if let Some(separator) = line.trim_end().strip_prefix("sep=").filter(|rest| rest.len() <= 1) {
                self.separator = separator.bytes().next();
                return Ok(None);
            }
            if line.trim_matches([',', ';']).is_empty() {
                return Ok(None);
            }
            self.is_at_start = false;
            self.columns = Columns::of_header(&line, self.separator)?.map(Box::new);
            if self.columns.is_some() {
                return Ok(None);
            }
            if self.format == Some(Format::Csv) {
                return Err(format!(
                    "{:?} has no column `id`: with --format csv, the first line is a header that calls the column of the \
                     ids `id`",
                    excerpt(&line)
                ));
            }
            if may_be_header(&line) {
                return Err(format!("is {:?} a terminal, or a header? {ASK_FOR_HEADER}", excerpt(&line)));
            }
        }
        check_plausible(words(&line)?, None).map(Some)
    }
}

impl Iterator for List<'_> {
    type Item = Result<NewTerminal, String>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let format = if self.columns.is_some() { Some(Format::Csv) } else { self.format };
            let (line, record) = match next_record(&mut self.records, format)? {
                Ok(record) => record,
                Err(error) => return Some(Err(error.to_string())),
            };
            self.line = line;
            if let Some(terminal) = self.terminal(record).transpose() {
                let terminal =
                    if self.has_profile_columns { terminal.and_then(tags_to_profile) } else { terminal };
                return Some(terminal.and_then(checked).map_err(|why| format!("line {line}: {why}")));
            }
        }
    }
}

/// A line of `--format lines`: an id and tags with any characters but spaces, or a JSON object, as 0.1.0 read it.
fn as_written(line: &str) -> Result<NewTerminal, String> {
    if line.trim_start().strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with('"')) {
        return Ok(files::json::<JsonTerminal>(line)?.into());
    }
    let advice = "an id with a space needs --format csv or --format json";
    let mut words = line.split_whitespace();
    let id = words.next().unwrap_or_default().to_owned();
    let tag = |word: &str| match word.split_once('=') {
        Some((key, _)) if continues_name(&id, key) => Err(format!(
            "is {:?} a tag, or a part of the id? Tags can be given in JSON, and {advice}",
            excerpt(word)
        )),
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => {
            Err(format!("{:?} is not a tag: expected KEY=VALUE after the id, and {advice}", excerpt(word)))
        }
    };
    let tags = single_values(words.map(tag).collect::<Result<_, _>>()?)?;
    check_visible(&id)?;
    Ok(NewTerminal { id, tags, ..Default::default() })
}

/// Whether what looks like the key of a tag may continue a distinguished name with a space: `CN=a, O=b`, `CN=Ann Lee+UID=7`,
/// `/O=Acme Inc/CN=a`.
fn continues_name(id: &str, key: &str) -> bool {
    let separators: &[char] = if id.starts_with('/') { &['/', '+'] } else { &[',', ';', '+'] };
    id.trim_end_matches('=').contains('=') && (id.ends_with(separators) || key.contains(separators))
}

/// Parses a plain line: an id, followed by tags.
fn words(line: &str) -> Result<NewTerminal, String> {
    let mut words = line.split_whitespace();
    let id = words.next().unwrap_or_default().to_owned();
    if id.starts_with('"') {
        return Err(format!(
            "is {:?} an id, or a cell of a table? If the quotes are not part of the id, add a first line `id`. If they are, pass \
             --format lines",
            excerpt(&id)
        ));
    }
    if id.contains([',', ';', '"']) || id.eq_ignore_ascii_case("id") {
        return Err(format!("is {:?} an id, or a part of a table? {ASK_FOR_HEADER}", excerpt(&id)));
    }
    let tag = |word: &str| match word.split_once('=') {
        Some((key, _)) if continues_name(&id, key) => {
            Err(format!("is {:?} a tag, or a part of the id? {ASK_FOR_HEADER}", excerpt(word)))
        }
        Some((_, value))
            if value.split([',', ';']).skip(1).any(|next| next.is_empty() || next.contains('=')) =>
        {
            Err(format!(
                "is {:?} one tag? If so, pass --format lines, or write the terminal as JSON; tags are separated by spaces alone",
                excerpt(word)
            ))
        }
        Some((key, value)) if !value.starts_with('"') => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!(
            "{:?} is not a tag: expected KEY=VALUE after the id, without quotes. {ASK_FOR_HEADER}",
            excerpt(word)
        )),
    };
    let tags = single_values(words.map(tag).collect::<Result<_, _>>()?)?;
    Ok(NewTerminal { id, tags, ..Default::default() })
}

/// Returns whether a line looks like a header, such as `Device ID`, `serial_number` or `clientIds`.
fn may_be_header(line: &str) -> bool {
    let letters = line.to_lowercase().replace([' ', '_', '-'], "");
    let rest = HEADER_WORDS.iter().fold(letters.clone(), |rest, word| rest.replace(word, ""));
    let names_ids =
        ["-ID", "_ID", "_id"].iter().any(|end| line.trim_end().ends_with(end)) && !line.contains('=');
    names_ids || (rest != letters && matches!(rest.as_str(), "" | "s"))
}

/// Refuses ids that are valid but probably a mistake. A JSON list can still contain them.
fn check_plausible(terminal: NewTerminal, format: Option<Format>) -> Result<NewTerminal, String> {
    check_visible(&terminal.id)?;
    let id = excerpt(&terminal.id);
    if is_decoration(id) {
        return Err(format!(
            "is {id:?} an id? If so, pass --format lines for a list without a header, or write the list as JSON: \
             {{\"id\": \"...\"}}; otherwise remove the line"
        ));
    }
    if format.is_none() && id.split_whitespace().skip(1).any(|word| word.contains('=')) {
        return Err(format!(
            "is {id:?} an id with tags? Below a header each tag has a column of its own. If all of it is the id, pass --format csv"
        ));
    }
    let is_rounded = |cell: &&String| cell.contains("E+") && cell.replace(',', ".").parse::<f64>().is_ok();
    let rounded =
        [&terminal.id].into_iter().chain(&terminal.alias).chain(terminal.tags.values()).find(is_rounded);
    match rounded {
        Some(cell) => Err(format!(
            "{} is a long number that a spreadsheet has rounded: format its column as text",
            excerpt(cell)
        )),
        None => Ok(terminal),
    }
}

fn check_visible(id: &str) -> Result<(), String> {
    if id.contains(is_hidden) {
        return Err(format!("the id {:?} has an invisible character: remove it", excerpt(id)));
    }
    Ok(())
}

/// Returns whether `id` looks like a comment, a Markdown fence or rule, or a spreadsheet's formula, error or total.
fn is_decoration(id: &str) -> bool {
    id.starts_with(['#', '`', '='])
        || (id.contains("--") && !id.contains(char::is_alphanumeric))
        || id.eq_ignore_ascii_case("total")
}

/// Also recognises headers such as `Time Zone`.
fn tags_to_profile(mut terminal: NewTerminal) -> Result<NewTerminal, String> {
    for (key, value) in Vec::from_iter(terminal.tags.drain()) {
        let earlier = match key.to_ascii_lowercase().replace([' ', '_', '-'], "").as_str() {
            "language" => terminal.language.replace(value),
            "timezone" => terminal.time_zone.replace(value),
            "quiethours" => terminal.quiet_hours.replace(value),
            _ => terminal.tags.insert(key.clone(), value),
        };
        if earlier.is_some() {
            return Err(format!("{:?} is given twice: remove one", excerpt(&key)));
        }
    }
    Ok(terminal)
}

/// Validates a terminal as the cluster will, so that a list is not refused after half of it is registered.
fn checked(terminal: NewTerminal) -> Result<NewTerminal, String> {
    TerminalId::new(&terminal.id).map_err(|error| error.to_string())?;
    let listed =
        terminal.tag_lists.iter().flat_map(|(key, list)| list.values.iter().map(move |value| (key, value)));
    let tags: Vec<_> = terminal.tags.iter().chain(listed).collect();
    if tags.len() > TAGS_MAX {
        return Err(format!("the terminal has {} tags, but the maximum is {TAGS_MAX}", tags.len()));
    }
    for (key, value) in tags {
        let checked = check_tag_key(key).and_then(|()| check_tag_value(value));
        checked.map_err(|error| format!("{:?}: {error}", excerpt(key)))?;
    }
    let NewTerminal { language, time_zone, quiet_hours, .. } = &terminal;
    fabric_core::profile::parse_change(language.as_deref(), time_zone.as_deref(), quiet_hours.as_deref())
        .map_err(|invalid| {
            let given = [("language", language), ("time_zone", time_zone), ("quiet_hours", quiet_hours)];
            let value = given
                .into_iter()
                .find(|(field, _)| *field == invalid.field())
                .and_then(|(_, value)| value.as_deref());
            format!("{}: {:?} is {invalid}", invalid.field(), excerpt(value.unwrap_or_default()))
        })?;
    let alias = terminal.alias.as_deref().filter(|alias| !alias.is_empty());
    alias.map_or(Ok(()), check_alias).map_err(|error| error.to_string())?;
    Ok(terminal)
}

/// Returns the start of `text`, short enough for an error message.
fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(60)]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn read(text: &str) -> Result<Vec<String>, String> {
        read_as(text, None)
    }

    fn read_as(text: &str, format: Option<Format>) -> Result<Vec<String>, String> {
        let told = |terminal: NewTerminal| {
            format!("{} {:?} {:?}", terminal.id, terminal.alias, BTreeMap::from_iter(terminal.tags))
        };
        List::new(text.as_bytes(), format)?.map(|terminal| terminal.map(told)).collect()
    }

    #[test]
    fn a_table_is_the_same_however_it_was_saved() {
        let meant = [r#"meter-1 Some("Ann") {"room": "Hall, \"east\""}"#, "meter-2 None {}"];
        for text in [
            "id,alias,room\nmeter-1,Ann,\"Hall, \"\"east\"\"\"\nmeter-2,,\n",
            "\u{feff}sep=;\r\nID;Alias;room;\r\nmeter-1;Ann;\"Hall, \"\"east\"\"\";\r\n;;;\r\nmeter-2;;;\r\n",
            "room\t id \talias\nHall, \"east\"\t meter-1\tAnn\n\nroom\tid\talias\n\tmeter-2\t",
            "\"id\", \"alias\", \"room\"\n\"meter-1\", \"Ann\", \"Hall, \"\"east\"\"\"\n\"meter-2\", \"\", \"\"",
            r#"[{"id": "meter-1", "alias": "Ann", "tags": {"room": "Hall, \"east\""}}, {"id": "meter-2"}]"#,
        ] {
            assert_eq!(read(text).expect(text), meant, "{text}");
        }
    }

    #[test]
    fn a_column_is_part_of_the_profile_only_on_request() {
        let text = "id,language,Time Zone,os\na,de,UTC,tv\nb,de,Berlin,tv";
        assert_eq!(
            read(text).expect("read")[0],
            r#"a None {"Time Zone": "UTC", "language": "de", "os": "tv"}"#
        );
        let mut list = List::new(text.as_bytes(), None).expect("open").with_profile_columns(true);
        let NewTerminal { language, time_zone, tags, .. } = list.next().expect("a").expect("valid");
        assert_eq!((language.as_deref(), time_zone.as_deref(), tags.len()), (Some("de"), Some("UTC"), 1));
        assert!(list.next().expect("b").expect_err("refused").starts_with("line 3: time_zone: "));
    }

    #[test]
    fn words_and_json_stand_side_by_side() {
        let read = read("\u{feff}tv-1\tos=tv city=x=y,z\n\n{\"id\": \"tv, 2\"}\n  device ").expect("read");
        assert_eq!(read, [r#"tv-1 None {"city": "x=y,z", "os": "tv"}"#, "tv, 2 None {}", "device None {}"]);
    }

    #[test]
    fn a_base64_id_may_have_a_tag_with_a_slash() {
        assert_eq!(read("/GVzdA== k8s.io/zone=a").expect("read"), [r#"/GVzdA== None {"k8s.io/zone": "a"}"#]);
        assert_eq!(read("dGVzdA== k8s.io/zone=a").expect("read"), [r#"dGVzdA== None {"k8s.io/zone": "a"}"#]);
    }

    #[test]
    fn ambiguous_ids_are_refused_with_the_option_that_reads_them() {
        for id in ["CN=a,O=b", "device", "id", "a;b", "\"a\"", "#1", "=a", "total"] {
            let text = format!("\n{id} os=tv\r\n\n{id}\n");
            if id != "id" {
                assert!(read(id).expect_err(id).contains("--format lines"), "{id}");
            }
            let meant = [format!(r#"{id} None {{"os": "tv"}}"#), format!("{id} None {{}}")];
            assert_eq!(read_as(&text, Some(Format::Lines)).expect(id), meant);
        }
    }

    #[test]
    fn a_named_format_is_read_as_that_format() {
        for (format, text, id) in [
            (Format::Lines, "{6b29fc40-ca47}", "{6b29fc40-ca47}"),
            (Format::Lines, "[]", "[]"),
            (Format::Lines, r#"{"id": "a b"}"#, "a b"),
            (Format::Csv, "sep=,\nid\n\"CN=a, O=b\"", "CN=a, O=b"),
            (Format::Csv, "sep=;\r\nid\r\nCN=a,O=b", "CN=a,O=b"),
            (Format::Csv, "{x},id\n,a", "a"),
            (Format::Json, r#"[{"id": "CN=a,O=b"}]"#, "CN=a,O=b"),
        ] {
            assert_eq!(read_as(text, Some(format)).expect(text), [format!("{id} None {{}}")]);
        }
    }

    #[test]
    fn a_file_that_does_not_have_the_named_format_is_refused() {
        for (format, text, said) in [
            (Format::Lines, "a\nCN=a, O=b", "line 2: is \"O=b\" a tag, or a part of the id?"),
            (Format::Lines, "CN=Ann Lee,O=b", "line 1: is \"Lee,O=b\" a tag, or a part of the id?"),
            (Format::Lines, "/O=Acme Inc/CN=a", "line 1: is \"Inc/CN=a\" a tag, or a part of the id?"),
            (Format::Lines, "CN=a; O=b", "line 1: is \"O=b\" a tag, or a part of the id?"),
            (Format::Lines, "CN=Ann Lee+UID=7", "line 1: is \"Lee+UID=7\" a tag, or a part of the id?"),
            (Format::Lines, "a os=x os=y", "line 1: the tag \"os\" is given two values"),
            (Format::Lines, "a Kitchen", "line 1: \"Kitchen\" is not a tag"),
            (Format::Lines, "a\u{200b}", "line 1: the id"),
            (Format::Csv, "a\nb", "line 1: \"a\" has no column `id`"),
            (Format::Csv, "id\nCN=a,O=b", "line 2: column 2 has no name"),
            (Format::Json, "{\"id\": \"a\"}\nb", "line 2: with --format json"),
        ] {
            let why = read_as(text, Some(format)).expect_err(text);
            assert!(why.starts_with(said), "{why}");
        }
    }

    #[test]
    fn what_is_wrong_or_could_mean_two_things_is_told_with_its_line() {
        for (text, said) in [
            ("meter-1;Kitchen", "line 1: is \"meter-1;Kitchen\" an id, or a part of a table?"),
            ("\"CN=a,O=b\"", r#"line 1: is "\"CN=a,O=b\"" an id, or a cell of a table?"#),
            ("/O=Acme Inc/CN=a", "line 1: is \"Inc/CN=a\" a tag, or a part of the id?"),
            ("a os=x os=y", "line 1: the tag \"os\" is given two values"),
            ("Device_ID\nmeter-1", "line 1: is \"Device_ID\" a terminal, or a header?"),
            ("Export\nid\nmeter-1", "line 2: is \"id\" an id"),
            ("a\nmeter-1\tKitchen", "line 2: \"Kitchen\" is not a tag"),
            ("id,room\na,b,c", "line 2: column 3 has no name"),
            ("id,room\na,b\nTotal: 1", "line 3: the row has 1 of the 2 columns"),
            ("id,room\na,\"b", "line 2: a quote is not closed"),
            ("id,room,room", "line 1: two columns are called \"room\""),
            ("id,room\n,b", "line 2: "),
            ("Geräte-ID\na", "line 1: is \"Geräte-ID\" a terminal, or a header?"),
            ("```json\n{\"id\": \"a\"}", "line 1: is \"```json\" an id?"),
            ("id\n--\na", "line 2: is \"--\" an id?"),
            ("id,room\na,1\nTotal,1", "line 3: is \"Total\" an id?"),
            ("id\n#N/A", "line 2: is \"#N/A\" an id?"),
            ("id\na os=tv", "line 2: is \"a os=tv\" an id with tags?"),
            ("id,tags\na,os=tv", "line 2: the column \"tags\" would be one tag"),
            ("id,alias\na,4.91701E+11", "line 2: 4.91701E+11 is a long number"),
            ("a os=tv, floor=2", "line 1: is \"os=tv,\" one tag?"),
            ("a os=tv;floor=2", "line 1: is \"os=tv;floor=2\" one tag?"),
            ("id\n3.52099E+14", "line 2: 3.52099E+14 is a long number"),
            ("a\u{200b}", "line 1: the id \"a\\u{200b}\" has"),
            (r#"{"id": "a", "tags": {"os": "x", "os": "y"}}"#, "line 1: tags: the tag \"os\" is given two"),
            (r#"{"id": 7}"#, "line 1: id: invalid type"),
            (&format!("a\n{}", "b".repeat(257)), "line 2: "),
        ] {
            let why = read(text).expect_err(text);
            assert!(why.starts_with(said), "{why}");
        }
    }
}
