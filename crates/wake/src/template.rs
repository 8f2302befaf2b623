//! Parses the variables of a template, `{{key}}` and `{{key|default}}`, and fills them from a terminal's tags.
//!
//! A value is never parsed again. In a link it is percent-encoded, and in a JSON payload it stays inside its string.

use std::{
    collections::BTreeMap,
    fmt::{self, Write as _},
    ops::Range,
};

use cluster_proto::{Message, limits::TAG_KEY_LEN_MAX};
use serde::de::IgnoredAny;

/// The most variables in one text, including repetitions.
pub const VARIABLES_MAX: usize = 32;
/// Liquid has filters where this syntax has the default. These need no argument, so their form does not reveal them.
const FILTERS: &str = "abs capitalize ceil compact default downcase escape escape_once first floor join json last \
                       length lower lstrip money newline_to_br reverse round rstrip safe size sort strip strip_html \
                       strip_newlines sum titlecase trim uniq upcase upper url_decode url_encode url_escape \
                       url_param_escape urlencode";

/// A parsed payload.
#[derive(Debug)]
pub struct Template<'a> {
    payload: &'a str,
    is_json: bool,
    /// The whole payload, or those of its JSON strings that have variables.
    texts: Vec<Text>,
}

#[derive(Debug)]
struct Text {
    /// Its place in the payload, with the quotes of a JSON string.
    place: Range<usize>,
    source: String,
    variables: Vec<Variable>,
}

#[derive(Debug)]
struct Variable {
    /// Its place in the text, with the braces.
    place: Range<usize>,
    key: String,
    default: Option<String>,
    is_in_link: bool,
}

/// Why a template is refused.
#[derive(Debug, PartialEq, Eq)]
pub struct Malformed {
    /// The last name before the text, in a JSON payload.
    member: Option<String>,
    /// The position in the text, in characters from 1.
    column: usize,
    why: &'static str,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at character {}", self.column)?;
        if let Some(member) = &self.member {
            write!(f, " of {:?}", &member[..member.floor_char_boundary(TAG_KEY_LEN_MAX)])?;
        }
        write!(f, ": {}", self.why)
    }
}

impl<'a> Template<'a> {
    /// Parses a payload.
    pub fn parse(payload: &'a [u8]) -> Result<Self, Malformed> {
        let payload = str::from_utf8(payload).map_err(|error| {
            let column = String::from_utf8_lossy(&payload[..error.valid_up_to()]).chars().count() + 1;
            Malformed { member: None, column, why: "a template must be UTF-8 text" }
        })?;
        let mut start = payload.chars().filter(|c| !c.is_whitespace());
        let is_json = matches!(
            [start.next(), start.next(), start.next()],
            [Some('{' | '['), Some('"'), _] | [Some('['), Some('{'), Some('"')]
        ) || serde_json::from_str::<IgnoredAny>(payload).is_ok()
            || is_json_when_filled(payload);
        let texts = match is_json {
            true => json_texts(payload)?,
            false => vec![Text::parse(0..payload.len(), payload.to_owned(), None)?],
        };
        if texts.iter().map(|text| text.variables.len()).sum::<usize>() > VARIABLES_MAX {
            return Err(Malformed { member: None, column: 1, why: "a text has at most 32 variables" });
        }
        Ok(Self { payload, is_json, texts })
    }

    /// Returns each key, and whether it has a default wherever it stands.
    pub fn keys(&self) -> BTreeMap<&str, bool> {
        let mut keys = BTreeMap::new();
        for Variable { key, default, .. } in self.texts.iter().flat_map(|text| &text.variables) {
            *keys.entry(key.as_str()).or_insert(true) &= default.is_some();
        }
        keys
    }

    /// Returns the payload for a terminal. A variable takes the first value of its key, or else its default, or else is
    /// empty.
    pub fn fill(&self, tags: &[(String, String)]) -> String {
        let (mut filled, mut done) = (String::with_capacity(self.payload.len()), 0);
        for text in &self.texts {
            filled.push_str(&self.payload[done..text.place.start]);
            match self.is_json {
                true => filled.push_str(&serde_json::Value::from(text.fill(tags)).to_string()),
                false => filled.push_str(&text.fill(tags)),
            }
            done = text.place.end;
        }
        filled + &self.payload[done..]
    }
}

/// Returns a template's message for a terminal with these tags.
pub fn fill(message: &Message, tags: &[(String, String)]) -> Message {
    // The payload was parsed when the push was accepted.
    let filled = Template::parse(&message.payload).map(|template| template.fill(tags).into());
    Message {
        payload: filled.unwrap_or_else(|_| message.payload.clone()),
        publisher: None,
        ..message.clone()
    }
}

/// Returns whether a text is a JSON object or array with strings, if each variable is a number.
fn is_json_when_filled(text: &str) -> bool {
    let mut parts = text.split("{{");
    let first = parts.next().unwrap_or_default().to_owned();
    let filled =
        parts.fold(first, |all, part| all + "0" + part.split_once("}}").map_or(part, |(_, rest)| rest));
    filled.trim_start().starts_with(['{', '['])
        && filled.contains('"')
        && serde_json::from_str::<IgnoredAny>(&filled).is_ok()
}

fn json_texts(payload: &str) -> Result<Vec<Text>, Malformed> {
    if let Err(error) = serde_json::from_str::<IgnoredAny>(payload) {
        let before: usize =
            payload.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
        let column = payload[..payload.floor_char_boundary(before + error.column())].chars().count();
        return Err(Malformed {
            member: None,
            column,
            why: "this JSON is not valid: put each variable inside a string",
        });
    }
    let (mut texts, mut member, mut rest) = (Vec::new(), None, 0);
    while let Some(start) = payload[rest..].find('"').map(|at| rest + at) {
        let mut strings = serde_json::Deserializer::from_str(&payload[start..]).into_iter::<String>();
        let Some(Ok(source)) = strings.next() else {
            let column = payload[..start].chars().count() + 1;
            return Err(Malformed { member: None, column, why: "this JSON string is not valid Unicode" });
        };
        rest = start + strings.byte_offset();
        if payload[rest..].trim_start().starts_with(':') {
            if source.contains("{{") {
                return Err(Malformed {
                    member: Some(source),
                    column: 1,
                    why: "a variable cannot stand in a name",
                });
            }
            member = Some(source);
        } else if source.contains("{{") && is_json_when_filled(&source) {
            let why = "a value would not be escaped in JSON inside a string: give each variable a string of its own";
            return Err(Malformed { member, column: 1, why });
        } else {
            // Only a string that directly follows a name is its value.
            let member = member.take().filter(|_| payload[..start].trim_end().ends_with(':'));
            if source.contains(['{', '}']) {
                texts.push(Text::parse(start..rest, source, member.as_deref())?);
            }
        }
    }
    Ok(texts)
}

impl Variable {
    /// Returns whether the text that directly follows belongs to a link, which the default may have begun.
    fn ends_in_link(&self) -> bool {
        let last_word = self.default.as_deref().and_then(|default| default.rsplit(ends_link).next());
        self.is_in_link || last_word.is_some_and(|word| word.contains("://"))
    }
}

impl Text {
    fn parse(place: Range<usize>, source: String, member: Option<&str>) -> Result<Self, Malformed> {
        let refusal = |at: usize, why| Malformed {
            member: member.map(str::to_owned),
            column: source[..at].chars().count() + 1,
            why,
        };
        if let Some(at) = source.find("{%") {
            return Err(refusal(
                at,
                "a template has no conditions or loops: use only {{key}} and {{key|default}}",
            ));
        }
        let (mut variables, mut done) = (Vec::<Variable>::new(), 0);
        while let Some(start) =
            source[done..].find("{{").map(|at| done + at).filter(|_| variables.len() <= VARIABLES_MAX)
        {
            let inner = source[start + 2..]
                .split_once("}}")
                .map(|(inner, _)| inner)
                .filter(|inner| !inner.contains("{{"));
            let inner = inner.ok_or_else(|| refusal(start, "this variable is not closed: end it with }}"))?;
            let (key, default) = parse_variable(inner).map_err(|why| refusal(start, why))?;
            let between = &source[done..start];
            let word = between.rsplit(ends_link).next().unwrap_or_default();
            let continues_link =
                word.len() == between.len() && variables.last().is_some_and(Variable::ends_in_link);
            let is_in_link =
                matches!(member, Some("link" | "image")) || word.contains("://") || continues_link;
            if is_in_link && start == 0 {
                return Err(refusal(
                    0,
                    "a value is percent-encoded in a link, so it cannot be the whole link: write the link's beginning",
                ));
            }
            done = start + inner.len() + 4;
            variables.push(Variable { place: start..done, key, default, is_in_link });
        }
        Ok(Self { place, source, variables })
    }

    fn fill(&self, tags: &[(String, String)]) -> String {
        let (mut filled, mut done) = (String::with_capacity(self.source.len()), 0);
        for Variable { place, key, default, is_in_link } in &self.variables {
            filled.push_str(&self.source[done..place.start]);
            match tags.iter().find(|(other, value)| other == key && !value.trim().is_empty()) {
                Some((_, value)) if *is_in_link => percent_encode(value, &mut filled),
                Some((_, value)) => filled.push_str(value),
                None => filled.push_str(default.as_deref().unwrap_or_default()),
            }
            done = place.end;
        }
        filled + &self.source[done..]
    }
}

fn parse_variable(inner: &str) -> Result<(String, Option<String>), &'static str> {
    let (key, default) =
        inner.split_once('|').map_or((inner, None), |(key, default)| (key, Some(default.trim())));
    let key = key.trim();
    let is_allowed = |c: char| {
        c.is_alphanumeric() || "_-.:".contains(c) || !(c.is_ascii() || c.is_whitespace() || c.is_control())
    };
    if key.is_empty() || key.len() > TAG_KEY_LEN_MAX || !key.chars().all(is_allowed) {
        return Err(
            "a variable is the key of a tag, in letters, digits, '_', '-', '.' and ':', as in {{first_name|there}}",
        );
    }
    if default.is_some_and(is_filter) {
        return Err(
            "a template has no filters: write only the default after |, without quotes, as in {{first_name|there}}",
        );
    }
    Ok((key.to_owned(), default.map(str::to_owned)))
}

/// Returns whether the text after `|` is written as in Liquid or Jinja.
fn is_filter(text: &str) -> bool {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
    let word = &text[..text.len() - rest.len()];
    let is_name = word.starts_with(|c: char| c.is_ascii_lowercase()) || word.eq_ignore_ascii_case("default");
    let has_argument =
        rest.starts_with('(') || (rest.trim_start().starts_with([':', '"']) && !rest.starts_with("://"));
    let is_known = rest.is_empty() && FILTERS.split(' ').any(|name| name == word);
    text.contains('|') || text.starts_with(['"', '\'']) || (is_name && (has_argument || is_known))
}

/// Chinese and Japanese have no spaces, and end a link with their own punctuation.
fn ends_link(c: char) -> bool {
    c.is_whitespace() || "\"<>，。；：！？、）」』】》".contains(c)
}

/// Leaves only the unreserved characters of RFC 3986 as they are.
fn percent_encode(value: &str, into: &mut String) {
    for byte in value.bytes() {
        match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => into.push(byte.into()),
            false => write!(into, "%{byte:02X}").expect("a string takes any text"),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    use super::*;

    fn filled(payload: &str, value: &str) -> String {
        Template::parse(payload.as_bytes()).unwrap().fill(&[("name".to_owned(), value.to_owned())])
    }

    #[test]
    fn a_variable_takes_its_tag_or_else_its_default() {
        assert_eq!(filled("Hi {{ name }}, {{city| your town }}{{none}}!", "Ada"), "Hi Ada, your town!");
        assert_eq!(filled("Hi {{name|there}}", ""), "Hi there");
        assert_eq!(filled("{{name}} {{name}}", "{{name}}"), "{{name}} {{name}}");
    }

    #[test]
    fn a_value_stays_inside_its_json_string_and_the_rest_is_unchanged() {
        assert_eq!(
            filled(r#"{"n": 1.10, "a": {"b": "Hi {{name}}"}}"#, r#"","x":"\"#),
            r#"{"n": 1.10, "a": {"b": "Hi \",\"x\":\"\\"}}"#
        );
    }

    #[test]
    fn a_value_is_encoded_in_links_only() {
        assert_eq!(
            filled(
                r#"{"link":"shop:{{name}}","title":"{{name}} https://a.example/{{name}}/{{name}} {{name}}"}"#,
                "é/&"
            ),
            r#"{"link":"shop:%C3%A9%2F%26","title":"é/& https://a.example/%C3%A9%2F%26/%C3%A9%2F%26 é/&"}"#
        );
    }

    #[test]
    fn a_default_can_begin_a_link() {
        assert_eq!(
            filled("{{base|https://a.example}}/?n={{name}} {{name}}", "a&b"),
            "https://a.example/?n=a%26b a&b"
        );
    }

    #[test]
    fn a_link_ends_at_a_quote_at_chinese_punctuation_and_with_its_string() {
        assert_eq!(filled("访问https://a.example/，{{name}}的", "é"), "访问https://a.example/，é的");
        assert_eq!(
            filled(r#"<a href="https://a.example">{{name}}</a>"#, "é"),
            r#"<a href="https://a.example">é</a>"#
        );
        assert_eq!(filled("https://a.example/हिन्दी?€={{name}}", "&"), "https://a.example/हिन्दी?€=%26");
        assert_eq!(filled("{{a|friend (new)}} {{a|en_US}}", ""), "friend (new) en_US");
        assert_eq!(filled(r#"[{"link":"a"},"{{name}}"]"#, "é"), r#"[{"link":"a"},"é"]"#);
        assert_eq!(filled("[{{name|https://a.example}}] {{name|l'ami}}", " "), "[https://a.example] l'ami");
    }

    #[test]
    fn a_malformed_template_is_refused_with_its_position() {
        for (payload, start) in [
            ("Grüße {{name", "at character 7: this variable is not closed"),
            ("{{a {{b}}", "at character 1: this variable is not closed"),
            (r#"{"title":"Hi {{}}"}"#, r#"at character 4 of "title": a variable is the key"#),
            ("{{#each a}}", "at character 1: a variable is the key"),
            ("x {% if a %}", "at character 3: a template has no conditions"),
            (r#"{{ name | default: "you" }}"#, "at character 1: a template has no filters"),
            ("{{ points | plus: 5 }}", "at character 1: a template has no filters"),
            ("{{ total | round }}", "at character 1: a template has no filters"),
            ("{{ a | strip_html }}", "at character 1: a template has no filters"),
            (r#"{{ a | Default("x") }}"#, "at character 1: a template has no filters"),
            (r#"{{ a | "there" }}"#, "at character 1: a template has no filters"),
            (r#"{"image":"{{url}}"}"#, r#"at character 1 of "image": a value is percent-encoded"#),
            (r#"{"j":"{\"n\":\"{{a}}\"}"}"#, r#"at character 1 of "j": a value would not be escaped"#),
            (r#"[["{{a}}",{{a}}]]"#, "at character 12: this JSON is not valid"),
            (r#"{"n": {{count}}}"#, "at character 8: this JSON is not valid"),
            (r#"{"{{a}}": 1}"#, "at character 1 of"),
            (&"{{a}}".repeat(33), "at character 1: a text has at most 32"),
        ] {
            let refusal = Template::parse(payload.as_bytes()).unwrap_err().to_string();
            assert!(refusal.starts_with(start), "{payload}: {refusal}");
        }
    }

    #[test]
    fn any_text_is_refused_or_filled_and_json_stays_json() {
        let pieces = [
            "{{",
            "}}",
            "{",
            "}",
            "\"",
            "\\",
            "name",
            "|",
            ":",
            " ",
            "é",
            "[",
            "]",
            "\n",
            "{\"a\":\"",
            "\"}",
        ];
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..50_000 {
            let payload: String =
                (0..rng.random_range(0..9)).map(|_| pieces[rng.random_range(0..pieces.len())]).collect();
            if let Ok(template) = Template::parse(payload.as_bytes()) {
                let text = template.fill(&[("name".to_owned(), "\"\\".to_owned())]);
                assert!(!template.is_json || serde_json::from_str::<IgnoredAny>(&text).is_ok(), "{payload}");
            }
        }
    }
}
