//! Turns the JSON output of a list into CSV (RFC 4180) that is safe to open in a spreadsheet.

use jiff::Timestamp;
use serde_json::Value;

/// Spreadsheets round numbers with more digits.
const DIGITS_MAX: usize = 15;
const MONTHS: &str = "january february march april may june july august september october november december";
/// The other letters that a number, a date or a time may have, though not at its start.
const MARKERS: [&str; 7] = ["e", "t", "am", "pm", "年", "月", "日"];

/// Which parts of a command's JSON output are rows and columns.
#[derive(Clone, Copy, Debug)]
pub(in crate::cli) struct Layout {
    /// The member that holds an array of rows. A value without that member is one row.
    pub rows: &'static str,
    /// The columns, separated by spaces: each is a path such as `release.phase`, or `HEADING=PATH`. Paths joined by `+`
    /// share a cell, and the empty path is the row itself. A heading that ends in `_ms` or `_s` marks a time, and one
    /// that ends in `_day` a date.
    pub columns: &'static str,
}

impl Layout {
    pub(super) fn headings(self) -> Vec<String> {
        self.columns()
            .map(|(heading, _)| {
                heading.trim_end_matches("_ms").trim_end_matches("_s").trim_end_matches("_day").to_owned()
            })
            .collect()
    }

    /// Returns the cells of each row in a value.
    pub(super) fn records(self, value: &Value) -> Vec<Vec<String>> {
        let rows = value.as_array().or_else(|| value[self.rows].as_array());
        let record = |row| self.columns().map(|(heading, paths)| cell(row, heading, paths)).collect();
        rows.map_or(std::slice::from_ref(value), Vec::as_slice).iter().map(record).collect()
    }

    fn columns(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.columns.split_whitespace().map(|column| {
            column.split_once('=').unwrap_or_else(|| (column.rsplit('.').next().unwrap_or(column), column))
        })
    }
}

fn cell(row: &Value, heading: &str, paths: &str) -> String {
    let values =
        paths.split('+').map(|path| path.split_terminator('.').fold(row, |value, name| &value[name]));
    let texts = values.map(|value| match value.as_i64() {
        Some(ms) if heading.ends_with("_ms") => time(ms),
        Some(seconds) if heading.ends_with("_s") => time(seconds.saturating_mul(1_000)),
        _ if heading.ends_with("_day") => flattened(value),
        _ if value.is_f64() || value.is_boolean() => value.to_string(),
        _ => as_text(&flattened(value)),
    });
    let text = texts.filter(|text| !text.is_empty()).collect::<Vec<_>>().join(", ");
    if text.contains([',', ';', '"', '\n']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}

fn time(ms: i64) -> String {
    let time = Timestamp::from_millisecond(ms).ok().filter(|_| ms > 0);
    time.map(|time| format!("{time:.0}")).unwrap_or_default()
}

fn flattened(value: &Value) -> String {
    let parts: Vec<_> = match value {
        Value::Null => return String::new(),
        Value::String(text) => return text.clone(),
        Value::Bool(_) | Value::Number(_) => return value.to_string(),
        Value::Array(items) => items.iter().map(flattened).collect(),
        Value::Object(members) => {
            members.iter().map(|(name, value)| format!("{name}={}", flattened(value))).collect()
        }
    };
    parts.join(", ")
}

/// Puts an apostrophe before whatever a spreadsheet would evaluate or convert.
///
/// Where the list separator is a semicolon, spreadsheets overlook the quotes of all but the first column. So a new cell
/// may also begin after a semicolon or a line break.
fn as_text(text: &str) -> String {
    let parts = text.split_inclusive([';', '\n']);
    parts.flat_map(|part| [if needs_apostrophe(part) { "'" } else { "" }, part]).collect()
}

/// An apostrophe gets another one, so that a reader can always remove the first.
fn needs_apostrophe(part: &str) -> bool {
    let visible = part.trim_start_matches(|c: char| c.is_whitespace() || c == '"');
    part.starts_with(['\'', '\t', '\r'])
        || visible.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
        || is_converted(part.trim_end_matches([';', '\n']))
}

/// Returns whether a text may be read as a value that looks different, as `007`, `1,000`, `1-2` and `mar-1` are.
///
/// Separators depend on the reader's locale, so only letters prove that something is text.
fn is_converted(text: &str) -> bool {
    let is_exact =
        text.len() <= DIGITS_MAX && text.parse::<u64>().is_ok_and(|number| number.to_string() == text);
    let lower = text.trim().to_ascii_lowercase();
    let is_marker = |word: &str| !lower.starts_with(word) && MARKERS.contains(&word);
    let mut words = lower.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
    matches!(lower.as_str(), "true" | "false")
        || (!is_exact
            && text.contains(char::is_numeric)
            && words.all(|word| is_month(word) || is_marker(word)))
}

fn is_month(word: &str) -> bool {
    word.len() >= 3 && MONTHS.split(' ').any(|month| month.starts_with(word))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn formulas_and_ids_that_look_like_numbers_stay_text() {
        let formulas = ["=1+1", "+49", "-a", "@a", "\ta", "\ra", " \u{a0}=1", "＝1", "\"=1", "'a"];
        for text in formulas.into_iter().chain(["007", "1.10", "12E4", "89490200001234567890"]) {
            assert_eq!(as_text(text), format!("'{text}"));
        }
        for text in
            ["", "0", "490154203237518", "tv-1", "a=b", "a@example.com", "t1", "3f2a-1", "nan", "电视"]
        {
            assert_eq!(as_text(text), text);
        }
    }

    #[test]
    fn ids_that_look_like_dates_or_formatted_numbers_stay_text() {
        for text in
            ["1-2", "1,000", "1/2", "12:30", "5%", "$5", "(1)", "SEPT2", "1-mar", "9 PM", "1月2日", "true"]
        {
            assert_eq!(as_text(text), format!("'{text}"));
        }
    }

    #[test]
    fn real_dates_and_booleans_get_no_apostrophe() {
        let layout = Layout { rows: "", columns: "seen_day=seen online" };
        assert_eq!(layout.headings(), ["seen", "online"]);
        assert_eq!(
            layout.records(&json!({ "seen": "2027-01-02", "online": true })),
            [["2027-01-02", "true"]]
        );
    }

    #[test]
    fn a_formula_stays_text_where_semicolons_separate_cells() {
        assert_eq!(as_text("a;=1; +2\n@b;c"), "a;'=1;' +2\n'@b;c");
    }

    #[test]
    fn columns_are_picked_flattened_and_quoted() {
        let layout = Layout { rows: "all", columns: "name=id a.at_ms tags=tags+lists missing.too" };
        let row = json!({ "id": "5\" tv", "a": { "at_ms": 1_500 }, "tags": { "k": "v" }, "lists": ["x"] });
        assert_eq!(layout.headings(), ["name", "at", "tags", "too"]);
        for value in [json!({ "all": [row] }), json!([row]), row] {
            assert_eq!(layout.records(&value), [[r#""5"" tv""#, "1970-01-01T00:00:01Z", r#""k=v, x""#, ""]]);
        }
        assert!(layout.records(&json!({ "all": [] })).is_empty());
    }
}
