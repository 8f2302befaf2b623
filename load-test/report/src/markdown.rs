//! Formats Markdown tables, and puts results between the marks of a document.

use std::{fs, path::Path};

use anyhow::{Context as _, Result};

/// Formats a table, or nothing if it has no rows.
pub fn table(columns: &[&str], rows: &[Vec<String>]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let rows: String = rows.iter().map(|cells| format!("| {} |\n", cells.join(" | "))).collect();
    format!("\n| {} |\n{}|\n{rows}", columns.join(" | "), "| --- ".repeat(columns.len()))
}

/// Returns the document at `path`, with `text` between the marks that have this name.
pub fn filled(path: &Path, name: &str, text: &str) -> Result<String> {
    let document = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    let ([begin, end], path) = (marks(name), path.display());
    replaced(&document, name, text).with_context(|| {
        format!("{path} must contain the marks {begin} and {end}, between which the results are written")
    })
}

/// Like [`filled`], for a document in memory. Returns `None` if a mark is missing.
pub fn replaced(document: &str, name: &str, text: &str) -> Option<String> {
    let [begin, end] = marks(name);
    let (before, rest) = document.split_once(&begin)?;
    let (_, after) = rest.split_once(&end)?;
    Some(format!("{before}{begin}\n{text}\n{end}{after}"))
}

fn marks(name: &str) -> [String; 2] {
    ["begin", "end"].map(|which| format!("<!-- {name}: {which} -->"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_stands_between_the_marks_is_replaced() {
        let ([begin, end], [other_begin, other_end]) = (marks("a"), marks("a, b"));
        let after = format!("{other_begin} other {other_end}");
        let document = format!("before {begin} old {end} {after}");
        assert_eq!(replaced(&document, "a", "new"), Some(format!("before {begin}\nnew\n{end} {after}")));
        assert_eq!(replaced("no marks", "a", "new"), None);
    }
}
