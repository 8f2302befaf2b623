//! Formats an audience as an expression that the parser reads back.

use std::fmt::{self, Write as _};

use cluster_proto::{Audience, TerminalId, compare::Comparison};

use super::ends_value;

/// Displays an audience in its text form.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a>(pub &'a Audience);

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Audience::Terminals(ids) | Audience::Known(ids) => {
                list(f, "terminal:", ids.iter().map(TerminalId::as_str))
            }
            Audience::All => f.write_str("all"),
            Audience::Topic => f.write_str("topic"),
            Audience::Aliases(names) => list(f, "alias:", names.iter().map(String::as_str)),
            Audience::Tag { key, value: of } => {
                tag_key(f, key)?;
                f.write_char('=')?;
                value(f, of)
            }
            Audience::Compared(Comparison { key, relation, bound }) => {
                tag_key(f, key)?;
                write!(f, "{relation}{bound}")
            }
            Audience::Reported(push, what) => write!(f, "{}:{push}", what.name()),
            Audience::Campaign(label, who) => {
                write!(f, "{}:", who.name())?;
                value(f, &label.key)?;
                f.write_char('=')?;
                value(f, &label.value)
            }
            Audience::Saved(name) => list(f, "saved:", [name.as_str()].into_iter()),
            Audience::Users(member) => write!(f, "users({})", Text(member)),
            Audience::HasTag(key) => list(f, "has:", [key.as_str()].into_iter()),
            Audience::Language(language) => write!(f, "language:{language}"),
            Audience::Zone(zone) => write!(f, "zone:{zone}"),
            Audience::Address(kind) => write!(f, "address:{}", kind.name()),
            Audience::Online => f.write_str("online"),
            Audience::Offline => f.write_str("offline"),
            Audience::Delivered(push) => write!(f, "delivered:{push}"),
            Audience::Pending(push) => write!(f, "pending:{push}"),
            Audience::Woken(push) => write!(f, "woken:{push}"),
            Audience::Unwakeable(push) => write!(f, "unwakeable:{push}"),
            Audience::HandedOver(push) => write!(f, "handed-over:{push}"),
            Audience::Sample(sample) => {
                f.write_str("sample:")?;
                percent(f, sample.from())?;
                f.write_char('-')?;
                percent(f, sample.to())?;
                f.write_char('%')
            }
            Audience::Seen(days) => write!(f, "seen:{days}d"),
            Audience::Or(members) => several(f, " or ", members, |member| matches!(member, Audience::Or(_))),
            Audience::And(members) => several(f, " and ", members, binds_looser_than_not),
            Audience::Not(member) => {
                f.write_str("not ")?;
                grouped(f, member, binds_looser_than_not(member))
            }
        }
    }
}

fn binds_looser_than_not(member: &Audience) -> bool {
    matches!(member, Audience::Or(_) | Audience::And(_))
}

fn several(
    f: &mut fmt::Formatter<'_>,
    operator: &str,
    members: &[Audience],
    is_grouped: fn(&Audience) -> bool,
) -> fmt::Result {
    for (n, member) in members.iter().enumerate() {
        if n > 0 {
            f.write_str(operator)?;
        }
        grouped(f, member, is_grouped(member))?;
    }
    Ok(())
}

fn grouped(f: &mut fmt::Formatter<'_>, member: &Audience, is_grouped: bool) -> fmt::Result {
    if is_grouped { write!(f, "({})", Text(member)) } else { write!(f, "{}", Text(member)) }
}

fn list<'a>(f: &mut fmt::Formatter<'_>, what: &str, values: impl Iterator<Item = &'a str>) -> fmt::Result {
    f.write_str(what)?;
    for (n, one) in values.enumerate() {
        if n > 0 {
            f.write_char(',')?;
        }
        value(f, one)?;
    }
    Ok(())
}

fn tag_key(f: &mut fmt::Formatter<'_>, key: &str) -> fmt::Result {
    f.write_str("tag:")?;
    if key.contains(['<', '>']) { quoted(f, key) } else { value(f, key) }
}

fn value(f: &mut fmt::Formatter<'_>, value: &str) -> fmt::Result {
    if !value.is_empty() && !value.starts_with('"') && !value.contains(ends_value) {
        return f.write_str(value);
    }
    quoted(f, value)
}

fn quoted(f: &mut fmt::Formatter<'_>, value: &str) -> fmt::Result {
    f.write_char('"')?;
    for c in value.chars() {
        if matches!(c, '"' | '\\') {
            f.write_char('\\')?;
        }
        f.write_char(c)?;
    }
    f.write_char('"')
}

/// Writes a percentage without trailing zeros in its decimals.
fn percent(f: &mut fmt::Formatter<'_>, hundredths: u16) -> fmt::Result {
    let whole = hundredths / 100;
    let part = hundredths % 100;
    match part {
        0 => write!(f, "{whole}"),
        part if part.is_multiple_of(10) => write!(f, "{whole}.{}", part / 10),
        part => write!(f, "{whole}.{part:02}"),
    }
}
