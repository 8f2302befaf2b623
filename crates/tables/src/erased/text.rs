//! Finds and replaces names in the texts of audiences and audit records.
//!
//! The stored texts may be truncated, and some names in them have no quotes. So this module lists every place that can
//! be a name, and the caller says which of them are erased.

use std::ops::Range;

use crate::storage::error::StoreError;

/// The text that replaces an erased name.
pub(super) const PLACEHOLDER: &str = "\"(erased)\"";
/// Marks where an audit record was truncated. A count or an error may follow.
const ELLIPSIS: char = '…';
/// The separator between the audience and the labels in the audit record of a push.
const LABELS: &str = "; label ";

/// A place in a text that can be a name.
#[derive(Debug)]
pub(super) struct Candidate {
    place: Range<usize>,
    pub(super) name: String,
    /// Whether the text was truncated here, so that this may be only the beginning of a name.
    pub(super) is_cut: bool,
}

impl Candidate {
    pub(super) fn whole(text: &str) -> Self {
        Self { place: 0..text.len(), name: text.to_owned(), is_cut: false }
    }
}

/// Returns the candidates in an audience expression.
pub(super) fn in_expression(text: &str, is_cut: bool) -> Vec<Candidate> {
    let candidate = |(place, name): (Range<usize>, String)| Candidate {
        is_cut: is_cut && place.end == text.len(),
        place,
        name,
    };
    names_in(text).into_iter().map(candidate).collect()
}

/// Returns the candidates in an audit record that may contain an audience expression.
pub(super) fn in_record(text: &str) -> Vec<Candidate> {
    let mut all = in_expression(text, false);
    if let Some((kept, _)) = text.rsplit_once(ELLIPSIS) {
        all.extend(in_expression(kept, true).pop());
        let before_labels = (1..LABELS.len()).find_map(|len| kept.strip_suffix(&LABELS[..len]));
        all.extend(before_labels.and_then(|audience| in_expression(audience, false).pop()));
    }
    all
}

/// Returns the candidates in the audit record of an opt-out. Its items are separated by `, `, which a name can contain
/// too.
pub(super) fn in_list(text: &str) -> Vec<Candidate> {
    let mut ends: Vec<_> =
        text.match_indices(", ").map(|(at, _)| (at, false)).chain([(text.len(), false)]).collect();
    ends.extend(text.strip_suffix(ELLIPSIS).map(|rest| (rest.len(), true)));
    let mut all = Vec::new();
    for (at, term) in text.match_indices("alias:").filter(|(at, _)| *at == 0 || text[..*at].ends_with(' ')) {
        let start = at + term.len();
        for &(end, is_cut) in ends.iter().filter(|(end, _)| *end > start) {
            // The text may have been truncated between the comma and the space.
            let bare = text[start..end].strip_suffix(',').filter(|_| is_cut);
            all.extend(bare.map(|name| Candidate {
                place: start..end - 1,
                name: name.to_owned(),
                is_cut: false,
            }));
            all.push(Candidate { place: start..end, name: text[start..end].to_owned(), is_cut });
        }
    }
    all
}

/// Returns `text` with `PLACEHOLDER` in place of the candidates for which `is_erased` holds, or `None` if there are
/// none.
pub(super) fn redacted(
    text: &str,
    mut candidates: Vec<Candidate>,
    is_erased: impl Fn(&Candidate) -> Result<bool, StoreError>,
) -> Result<Option<String>, StoreError> {
    candidates.sort_by_key(|it| it.place.start);
    let (mut result, mut done) = (String::new(), 0);
    for candidate in candidates.iter().filter(|it| !it.name.is_empty()) {
        if candidate.place.end > done && is_erased(candidate)? {
            if candidate.place.start >= done {
                result.extend([&text[done..candidate.place.start], PLACEHOLDER]);
            }
            done = candidate.place.end;
        }
    }
    Ok((!result.is_empty()).then(|| result + &text[done..]))
}

/// Returns the values after each `alias:` and `user:` in a text that may be truncated, with their byte
/// ranges.
pub(crate) fn names_in(text: &str) -> Vec<(Range<usize>, String)> {
    let after_term = |at: usize| {
        let ends_with = |term: &str| {
            at.checked_sub(term.len())
                .and_then(|start| text.get(start..at))
                .is_some_and(|word| word.eq_ignore_ascii_case(term))
        };
        ends_with("alias") || ends_with("user")
    };
    let (mut names, mut at) = (Vec::new(), 0);
    while let Some(colon) = text[at..].find(':').map(|offset| at + offset) {
        at = colon + 1;
        while after_term(colon) {
            let start = text.len() - text[at..].trim_start().len();
            let (len, name) = value(&text[start..]);
            at = start + len;
            names.push((start..at, name));
            match text[at..].trim_start().strip_prefix(',') {
                Some(rest) => at = text.len() - rest.len(),
                None => break,
            }
        }
    }
    names
}

/// Returns the length and the content of the bare or quoted value at the start of a text.
fn value(text: &str) -> (usize, String) {
    let Some(quoted) = text.strip_prefix('"') else {
        let len = text.find(|c: char| c.is_whitespace() || "(),".contains(c)).unwrap_or(text.len());
        // In an audit record, `LABELS` may follow the name. Its semicolon is not part of the name.
        let bare = text[..len]
            .strip_suffix(';')
            .filter(|_| text[len..].starts_with(&LABELS[1..]))
            .unwrap_or(&text[..len]);
        return (bare.len(), bare.to_owned());
    };
    let (mut name, mut chars) = (String::new(), quoted.char_indices());
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return (at + 2, name),
            '\\' => name.extend(chars.next().map(|(_, escaped)| escaped)),
            _ => name.push(c),
        }
    }
    (text.len(), name)
}

#[cfg(test)]
mod tests {
    use cluster_proto::Audience;
    use fabric_core::audience::Text;

    use super::*;

    fn without(text: &str, candidates: Vec<Candidate>, name: &str) -> Option<String> {
        let is_erased = |it: &Candidate| Ok(it.name == name || (it.is_cut && name.starts_with(&it.name)));
        redacted(text, candidates, is_erased).unwrap().map(|it| it.replace(PLACEHOLDER, "X"))
    }

    #[test]
    fn only_whole_names_after_alias_or_user_are_replaced() {
        let without = |text: &str, name: &str| without(text, in_record(text), name);
        assert_eq!(
            without("alias:7,70, 7 or (user:7) or delivered:7", "7").unwrap(),
            "alias:X,70, X or (user:X) or delivered:7"
        );
        assert_eq!(without(r#"to alias:"a \"b\"",c"#, "a \"b\"").unwrap(), "to alias:X,c");
        assert_eq!(without("to alias:a,b; label c=d", "b").unwrap(), "to alias:a,X; label c=d");
        assert_eq!(without("alias:é:1 set a=b", "é:1").unwrap(), "alias:X set a=b");
        assert_eq!(without(r#"(alias:a"b,c)"#, "a\"b").unwrap(), "(alias:X,c)");
        assert_eq!(without("push 7: tag:a=7 alias:", "7"), None);
    }

    #[test]
    fn nothing_of_any_name_is_left_wherever_a_text_is_cut() {
        let parts = ["", ", ", ",", " ", "\"", "\\", "…", "(", ";", "alias:", " alias:", "; label "];
        for (first, second) in parts.iter().flat_map(|first| parts.map(|second| (first, second))) {
            let name = format!("Q{first}Q{second}");
            let audience = Audience::Aliases(["bob", &name, "eva"].map(str::to_owned).into());
            let (expression, list) =
                (Text(&audience).to_string(), format!("alias:bob, alias:{name}, alias:eva"));
            let check = |text: &str, candidates| {
                let left = without(text, candidates, &name).unwrap_or_else(|| text.to_owned());
                assert!(
                    !left.contains('Q') && left.contains("bob") == text.contains("bob"),
                    "{text} left {left}"
                );
            };
            check(&expression, in_record(&expression));
            check(&list, in_list(&list));
            for (cut, _) in expression.char_indices() {
                check(&expression[..cut], in_expression(&expression[..cut], true));
                let record = format!("{}… (3 in all)", &expression[..cut]);
                check(&record, in_record(&record));
            }
            let labelled = format!("to {}; label a=b", Text(&Audience::Aliases(vec![name.clone()])));
            for record in labelled.char_indices().map(|(cut, _)| format!("{}…", &labelled[..cut])) {
                check(&record, in_record(&record));
            }
            for record in list.char_indices().map(|(cut, _)| format!("{}…", &list[..cut])) {
                check(&record, in_list(&record));
            }
        }
    }
}
