//! A recursive-descent parser for audience expressions. Every error points to its position in the text.

use std::fmt;

use cluster_proto::{
    AppReceipt, Audience, PushId, Sample, TerminalId,
    audience::{LabelError, check_alias, check_tag_key, check_tag_value},
    campaign::{PushLabel, Who},
    compare::{Comparison, Relation},
    limits::{AUDIENCE_DEPTH_MAX, AUDIENCE_NODES_MAX, SEEN_DAYS_MAX, TERMINALS_PER_CALL_MAX},
    wake::AddressKind,
};

use super::ends_value;
use crate::profile::{parse_language, parse_time_zone};

/// An error in an audience expression, with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError {
    /// An excerpt of the text around the error.
    shown: String,
    /// The error's offset in `shown`, in characters.
    column: usize,
    /// The error's offset in the whole text, in characters.
    character: usize,
    at: usize,
    why: String,
    is_too_large: bool,
}

/// The most characters that are shown on each side of an error.
const SHOWN_MAX: usize = 60;
const LEAVES: [&str; 22] = [
    "terminal:",
    "alias:",
    "user:",
    "tag:",
    "topic",
    "all",
    "online",
    "offline",
    "delivered:",
    "pending:",
    "sample:",
    "seen:",
    "displayed:",
    "opened:",
    "saved:",
    "woken:",
    "unwakeable:",
    "handed-over:",
    "has:",
    "language:",
    "zone:",
    "address:",
];

/// Parses an audience expression.
pub fn parse(text: &str) -> Result<Audience, ParseError> {
    let mut parser = Parser::new(text);
    let audience = parser.any_of()?;
    if parser.at < text.len() {
        return Err(parser.error("expected `and`, `or` or the end"));
    }
    audience.check_size().map_err(|error| parser.too_large(0, error))?;
    Ok(audience)
}

/// Returns whether an expression has a term `user:`, which [`parse`] reads like `alias:`.
pub fn names_user(text: &str) -> bool {
    let mut parser = Parser::new(text);
    text.contains("user:") && parser.any_of().is_ok() && parser.names_user
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// The recursion depth: the number of open parentheses and `not`s.
    nesting: usize,
    leaves: usize,
    names: usize,
    names_user: bool,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, at: 0, nesting: 0, leaves: 0, names: 0, names_user: false }
    }

    fn any_of(&mut self) -> Result<Audience, ParseError> {
        self.several("or", Self::all_of, Audience::Or)
    }

    fn all_of(&mut self) -> Result<Audience, ParseError> {
        self.several("and", Self::one, Audience::And)
    }

    fn several(
        &mut self,
        operator: &str,
        member: fn(&mut Self) -> Result<Audience, ParseError>,
        combine: fn(Vec<Audience>) -> Audience,
    ) -> Result<Audience, ParseError> {
        let first = member(self)?;
        if !self.takes_word(operator) {
            return Ok(first);
        }
        let mut members = vec![first, member(self)?];
        while self.takes_word(operator) {
            members.push(member(self)?);
        }
        Ok(combine(members))
    }

    /// Parses a leaf, a `not`, `users(…)` or a parenthesised expression, and skips the spaces around it.
    fn one(&mut self) -> Result<Audience, ParseError> {
        self.skip_spaces();
        let start = self.at;
        let one = if self.takes("(") {
            self.nested(start, Self::parenthesised)?
        } else if self.takes_word("not") {
            Audience::Not(Box::new(self.nested(start, Self::one)?))
        } else if self.takes_word("users") {
            self.skip_spaces();
            if !self.takes("(") {
                return Err(
                    self.error("expected `(`, as in users(opened:7); to name a user, write user:NAME")
                );
            }
            Audience::Users(Box::new(self.nested(start, Self::parenthesised)?))
        } else {
            self.leaf()?
        };
        self.skip_spaces();
        Ok(one)
    }

    fn nested(
        &mut self,
        start: usize,
        inside: fn(&mut Self) -> Result<Audience, ParseError>,
    ) -> Result<Audience, ParseError> {
        self.nesting += 1;
        // This only bounds the recursion: `not (` nests twice for one level. `parse` checks the exact depth afterwards.
        if self.nesting > 2 * AUDIENCE_DEPTH_MAX {
            return Err(self.too_large(
                start,
                format!("the expression is nested more than {AUDIENCE_DEPTH_MAX} levels deep"),
            ));
        }
        let inside = inside(self)?;
        self.nesting -= 1;
        Ok(inside)
    }

    fn parenthesised(&mut self) -> Result<Audience, ParseError> {
        let inside = self.any_of()?;
        if self.takes(")") { Ok(inside) } else { Err(self.error("expected `and`, `or` or `)`")) }
    }

    fn count_leaf(&mut self) -> Result<(), ParseError> {
        self.leaves += 1;
        if self.leaves > AUDIENCE_NODES_MAX {
            return Err(
                self.too_large(self.at, format!("the expression has more than {AUDIENCE_NODES_MAX} parts"))
            );
        }
        Ok(())
    }

    fn leaf(&mut self) -> Result<Audience, ParseError> {
        let start = self.at;
        self.count_leaf()?;
        let word = if self.rest().starts_with("handed-over") { "handed-over" } else { self.word() };
        let bare = match word {
            "topic" => Some(Audience::Topic),
            "all" => Some(Audience::All),
            "online" => Some(Audience::Online),
            "offline" => Some(Audience::Offline),
            _ => None,
        };
        self.at += word.len();
        if let Some(bare) = bare {
            return if self.is_at_boundary() {
                Ok(bare)
            } else {
                Err(self.error(format!("{word:?} takes no value: expected `and`, `or` or the end")))
            };
        }
        if !self.takes(":") {
            return Err(self.error_at(start, expected()));
        }
        match word {
            "terminal" => self.list(TerminalId::new).map(Audience::Terminals),
            "alias" | "user" => {
                self.names_user |= word == "user";
                let alias = |name: String| check_alias(&name).map(|()| name);
                self.list::<_, LabelError>(alias).map(Audience::Aliases)
            }
            "tag" => self.tag(),
            "has" => self.checked(|key| check_tag_key(&key).map(|()| Audience::HasTag(key))),
            "language" => {
                self.alternatives(|it, _| it.checked(|tag| parse_language(&tag).map(Audience::Language)))
            }
            "zone" => {
                self.alternatives(|it, _| it.checked(|name| parse_time_zone(&name).map(Audience::Zone)))
            }
            "address" => {
                self.alternatives(|it, _| it.checked(|name| AddressKind::parse(&name).map(Audience::Address)))
            }
            "delivered" => self.of_pushes(Who::Delivered),
            "pending" => self.of_pushes(Who::Pending),
            "sample" => self.sample().map(Audience::Sample),
            "displayed" => self.of_pushes(Who::Reported(AppReceipt::Displayed)),
            "opened" => self.of_pushes(Who::Reported(AppReceipt::Opened)),
            "woken" => self.of_pushes(Who::Woken),
            "unwakeable" => self.push().map(Audience::Unwakeable),
            "handed-over" => self.push().map(Audience::HandedOver),
            "saved" => match self.value(&[])? {
                (name, _) if name.is_empty() => Err(self.error("expected the name of a saved audience")),
                (name, _) => Ok(Audience::Saved(name)),
            },
            "seen" => self.seen().map(Audience::Seen),
            _ => Err(self.unknown(start, word)),
        }
    }

    fn unknown(&self, start: usize, word: &str) -> ParseError {
        let singular = [("terminals", "terminal:"), ("aliases", "alias:"), ("tags", "tag:")];
        match singular.into_iter().find(|(plural, _)| *plural == word) {
            Some((_, right)) => {
                self.error_at(start + right.len() - 1, format!("expected the singular `{right}`"))
            }
            None => self.error_at(start, expected()),
        }
    }

    fn list<T, E: fmt::Display>(
        &mut self,
        check: impl Fn(String) -> Result<T, E>,
    ) -> Result<Vec<T>, ParseError> {
        let mut list = Vec::new();
        loop {
            self.names += 1;
            if self.names > TERMINALS_PER_CALL_MAX {
                return Err(self.too_large(
                    self.at,
                    format!("the expression lists more than {TERMINALS_PER_CALL_MAX} terminals and aliases"),
                ));
            }
            list.push(self.checked(&check)?);
            if !self.takes(",") {
                return Ok(list);
            }
        }
    }

    fn checked<T, E: fmt::Display>(
        &mut self,
        check: impl Fn(String) -> Result<T, E>,
    ) -> Result<T, ParseError> {
        let at = self.at;
        let (value, _) = self.value(&[])?;
        check(value).map_err(|error| self.error_at(at, error))
    }

    /// Parses comma-separated values as an `or` of leaves. The second argument of `leaf` is true for the first value.
    fn alternatives(
        &mut self,
        leaf: impl Fn(&mut Self, bool) -> Result<Audience, ParseError>,
    ) -> Result<Audience, ParseError> {
        let mut members = vec![leaf(self, true)?];
        while self.takes(",") {
            self.count_leaf()?;
            members.push(leaf(self, false)?);
        }
        Ok(if members.len() == 1 { members.remove(0) } else { Audience::Or(members) })
    }

    fn tag(&mut self) -> Result<Audience, ParseError> {
        let at = self.at;
        match self.comparison() {
            Some(Ok(comparison)) => return Ok(Audience::Compared(comparison)),
            // A key may contain `<` and `>`, so an invalid comparison with an `=` is parsed again as `key=value`.
            Some(Err(error)) if !self.text[at..self.at].contains('=') => return Err(error),
            _ => self.at = at,
        }
        let key = self.tag_key()?;
        self.alternatives(|it, is_first| {
            let (at, is_quoted) = (it.at, it.rest().starts_with('"'));
            let value = it.tag_value()?;
            // `tag:os=tv,lang=es` is meant as two tags.
            if !is_first && !is_quoted && value.contains('=') {
                return Err(it.error_at(
                    at,
                    "a comma separates values of one tag: join tags with `and`, or quote this value",
                ));
            }
            Ok(Audience::Tag { key: key.clone(), value })
        })
    }

    /// Reads a key and the `=` after it.
    fn tag_key(&mut self) -> Result<String, ParseError> {
        let at = self.at;
        let (key, _) = self.value(&['='])?;
        check_tag_key(&key).map_err(|error| self.error_at(at, error))?;
        if !self.takes("=") {
            return Err(self.error("expected `=` and the value of the tag, or <, <=, >= or > and a bound; for any value, write has:KEY"));
        }
        Ok(key)
    }

    fn tag_value(&mut self) -> Result<String, ParseError> {
        let at = self.at;
        let (value, quoted) = self.value(&[])?;
        if value.is_empty() && !quoted {
            return Err(self.error_at(at, "the value is missing: write \"\" for an empty value"));
        }
        check_tag_value(&value).map_err(|error| self.error_at(at, error))?;
        Ok(value)
    }

    /// Parses a comparison. Returns `None` if no relation follows the key.
    fn comparison(&mut self) -> Option<Result<Comparison, ParseError>> {
        let at = self.at;
        let (key, _) = self.value(&['=', '<', '>']).ok()?;
        let relation = Relation::ALL.into_iter().find(|relation| self.takes(relation.sign()))?;
        let bound = self.rest().split(ends_value).next().unwrap_or_default();
        let wrong = match check_tag_key(&key) {
            Err(error) => Some(self.error_at(at, error)),
            Ok(()) if Comparison::is_bound(bound) => None,
            Ok(()) => {
                Some(self.error("expected a version such as 2.3.1, or a number with its sign such as +2.5"))
            }
        };
        self.at += bound.len();
        Some(wrong.map_or_else(|| Ok(Comparison { key, relation, bound: bound.to_owned() }), Err))
    }

    fn push(&mut self) -> Result<PushId, ParseError> {
        let at = self.at;
        self.digits().parse().map(PushId).map_err(|_| self.error_at(at, "expected the id of a push"))
    }

    /// Parses a push id, or a label that selects several pushes.
    fn of_pushes(&mut self, who: Who) -> Result<Audience, ParseError> {
        let at = self.at;
        let is_label = self.value(&['=']).is_ok() && self.takes("=");
        self.at = at;
        if is_label {
            let (key, value) = (self.tag_key()?, self.tag_value()?);
            return Ok(Audience::Campaign(Box::new(PushLabel { key, value }), who));
        }
        let push = self.digits().parse().map(PushId);
        let push =
            push.map_err(|_| self.error_at(at, "expected the id of a push, or a label as KEY=VALUE"))?;
        Ok(match who {
            Who::Pending => Audience::Pending(push),
            Who::Delivered => Audience::Delivered(push),
            Who::Reported(what) => Audience::Reported(push, what),
            Who::Woken => Audience::Woken(push),
        })
    }

    fn sample(&mut self) -> Result<Sample, ParseError> {
        let from = self.percent()?;
        if !self.takes("-") {
            return Err(self.error("expected `-`: write a slice as sample:A-B%"));
        }
        let at = self.at;
        let to = self.percent()?;
        if !self.takes("%") {
            return Err(self.error("expected `%`: write a slice as sample:A-B%"));
        }
        Sample::new(from, to)
            .ok_or_else(|| self.error_at(at, "the slice is empty: its end must be greater than its start"))
    }

    /// Parses a number of days, such as `30d`.
    fn seen(&mut self) -> Result<u8, ParseError> {
        let at = self.at;
        let days = self.digits().parse::<u8>().ok().filter(|days| (1..=SEEN_DAYS_MAX).contains(days));
        let days =
            days.ok_or_else(|| self.error_at(at, format!("expected days from 1 to {SEEN_DAYS_MAX}")))?;
        if !self.takes("d") {
            return Err(self.error("expected `d`: write days as seen:30d"));
        }
        Ok(days)
    }

    /// Parses a percentage into hundredths of a percent.
    fn percent(&mut self) -> Result<u16, ParseError> {
        let at = self.at;
        let whole = self.digits();
        let mut hundredths = whole.parse::<u16>().ok().and_then(|whole| whole.checked_mul(100));
        if self.takes(".") {
            let decimals = self.digits();
            let part = match decimals.len() {
                1 => decimals.parse::<u16>().ok().map(|tenths| tenths * 10),
                2 => decimals.parse().ok(),
                _ => return Err(self.error_at(at, "expected one or two digits after the decimal point")),
            };
            hundredths = hundredths.zip(part).and_then(|(whole, part)| whole.checked_add(part));
        }
        let percentage = hundredths.filter(|hundredths| *hundredths <= Sample::BUCKETS);
        percentage.ok_or_else(|| self.error_at(at, "expected a percentage from 0 to 100"))
    }

    /// Parses a value, and also returns whether it was quoted.
    fn value(&mut self, ends: &[char]) -> Result<(String, bool), ParseError> {
        let start = self.at;
        if self.takes("\"") {
            return Ok((self.quoted(start)?, true));
        }
        let is_end = |c: char| ends_value(c) || ends.contains(&c);
        let value = self.rest().split(is_end).next().unwrap_or_default();
        self.at += value.len();
        Ok((value.to_owned(), false))
    }

    fn quoted(&mut self, start: usize) -> Result<String, ParseError> {
        let mut value = String::new();
        let mut chars = self.rest().char_indices();
        while let Some((at, c)) = chars.next() {
            match c {
                '"' => {
                    self.at += at + 1;
                    return Ok(value);
                }
                '\\' => match chars.next() {
                    Some((_, escaped @ ('"' | '\\'))) => value.push(escaped),
                    _ => {
                        return Err(self.error_at(self.at + at, "only \\\" and \\\\ may follow a backslash"));
                    }
                },
                c => value.push(c),
            }
        }
        Err(self.error_at(start, "the quote is not closed"))
    }

    fn digits(&mut self) -> &'a str {
        let rest = self.rest();
        let digits = &rest[..rest.len() - rest.trim_start_matches(|c: char| c.is_ascii_digit()).len()];
        self.at += digits.len();
        digits
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Returns the letters at the current position, without consuming them.
    fn word(&self) -> &'a str {
        self.rest().split(|c: char| !c.is_alphabetic()).next().unwrap_or_default()
    }

    fn takes(&mut self, token: &str) -> bool {
        let is_next = self.rest().starts_with(token);
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    /// Consumes `operator` if it is the whole next word.
    fn takes_word(&mut self, operator: &str) -> bool {
        self.word() == operator && self.takes(operator)
    }

    fn is_at_boundary(&self) -> bool {
        self.rest().chars().next().is_none_or(ends_value)
    }

    fn skip_spaces(&mut self) {
        self.at = self.text.len() - self.rest().trim_start().len();
    }

    fn error(&self, why: impl fmt::Display) -> ParseError {
        self.error_at(self.at, why)
    }

    fn error_at(&self, at: usize, why: impl fmt::Display) -> ParseError {
        let (before, after) = self.text.split_at(at);
        let character = before.chars().count();
        let skipped = character.saturating_sub(SHOWN_MAX);
        let ellipsis = if skipped > 0 { "…" } else { "" };
        // A control character would misalign the caret under the excerpt.
        let visible = |c: char| if c.is_control() { '\u{fffd}' } else { c };
        let around = before.chars().skip(skipped).chain(after.chars().take(SHOWN_MAX)).map(visible);
        let shown = ellipsis.chars().chain(around).collect();
        let column = character - skipped + ellipsis.chars().count();
        ParseError { shown, column, character, at, why: why.to_string(), is_too_large: false }
    }

    fn too_large(&self, at: usize, why: impl fmt::Display) -> ParseError {
        ParseError { is_too_large: true, ..self.error_at(at, why) }
    }
}

fn expected() -> String {
    format!("expected {}, `users(`, `not` or `(`", LEAVES.join(", "))
}

impl ParseError {
    /// Returns the byte offset of the error.
    pub fn at(&self) -> usize {
        self.at
    }

    /// Returns the position of the error in characters, counted from 1 as in the error message.
    pub fn character(&self) -> usize {
        self.character + 1
    }

    /// Returns whether the expression was refused for exceeding a size limit, rather than for its syntax.
    pub fn is_too_large(&self) -> bool {
        self.is_too_large
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shown, column, why, .. } = self;
        write!(f, "{why} at character {}\n  {shown}\n  {:column$}^", self.character(), "")
    }
}

impl std::error::Error for ParseError {}

#[cfg(test)]
#[path = "parse_tests.rs"]
mod tests;
