//! Validates the audience of a request, and converts it to an `Audience` expression. An error names the path of the
//! field at fault.

use cluster_grpc::admin::{self, audience::Of};
use cluster_proto::{
    AppId, AppReceipt, Audience, PushId, Sample,
    audience::{AudienceTooLarge, check_alias, check_tag_key, check_tag_value},
    campaign::Who,
    compare::{Comparison, Relation},
    limits::{AUDIENCE_NODES_MAX, SEEN_DAYS_MAX, TERMINALS_PER_CALL_MAX},
    wake::AddressKind,
};
use fabric_core::{
    audience::{self, ParseError, parse},
    profile::{parse_language, parse_time_zone},
};
use tables::Tables;
use tonic::Status;

use super::validate::{self, ids, invalid, some};
use crate::reason::Reason;

/// An operator over one member is none, so a small expression may come in some more messages.
const MESSAGES_MAX: usize = 2 * AUDIENCE_NODES_MAX;

/// The audience of a push.
pub(super) fn read(asked: Option<admin::Audience>) -> Result<Audience, Status> {
    let audience = Reader { messages: 0, names: 0 }.read_at("audience", asked)?;
    audience.check_size().map_err(|error| wrong("audience", error))?;
    Ok(audience)
}

/// Like [`read`], for an audience that is one expression.
pub(super) fn read_expression(text: &str) -> Result<Audience, Status> {
    let audience = Reader { messages: 1, names: 0 }.expression("audience.expression", text)?;
    audience.check_size().map_err(|error| wrong("audience", error))?;
    Ok(audience)
}

/// Returns the text of an audience that is one expression.
pub(super) fn text(asked: Option<&admin::Audience>) -> Option<&str> {
    if let Some(Of::Expression(text)) = &asked?.of { Some(text) } else { None }
}

/// Returns whether an audience has a term `user`, which is read like `alias`, and makes a scheduled audience late.
pub(super) fn names_user(asked: Option<&admin::Audience>) -> bool {
    match asked.and_then(|asked| asked.of.as_ref()) {
        Some(Of::User(_)) => true,
        Some(Of::Expression(text)) => audience::names_user(text),
        Some(Of::And(admin::And { members }) | Of::Or(admin::Or { members })) => {
            members.iter().any(|member| names_user(Some(member)))
        }
        Some(Of::Not(member) | Of::Users(member)) => names_user(Some(member)),
        _ => false,
    }
}

/// Returns a warning for each tag key in the audience that no terminal has.
pub(super) fn tag_warnings(tables: &Tables, app: AppId, audience: &Audience) -> Vec<String> {
    let warning = |key: String| {
        format!(
            "no terminal has a tag with the key {key:?}, so it selects nobody, or everybody after `not`: check its spelling"
        )
    };
    tables.unknown_tag_keys(app, audience).into_iter().map(warning).collect()
}

/// Warns if an audience selects by a campaign some of whose pushes are purged.
pub(super) fn purge_warning(tables: &Tables, app: AppId, audience: &Audience) -> Option<String> {
    if !audience.mentions(&|part| matches!(part, Audience::Campaign(..))) {
        return None;
    }
    audience.leaves().into_iter().find_map(|leaf| {
        let Audience::Campaign(label, _) = leaf else { return None };
        Some(format!(
            "{} pushes of {label} are no longer stored, so the audience does not know who received or opened them: \
             remind within push.retention",
            tables.totals(app, label)?.pushes
        ))
    })
}

/// Reads a tree of messages, as long as there are no more than an expression may have parts: a request has room for
/// millions.
struct Reader {
    messages: usize,
    /// In the expressions so far, which the intake does not limit.
    names: usize,
}

impl Reader {
    /// The depth of the recursion is bounded where the request is decoded (protobuf: 100 messages).
    fn read_at(&mut self, path: &str, asked: Option<admin::Audience>) -> Result<Audience, Status> {
        self.messages += 1;
        if self.messages > MESSAGES_MAX {
            return Err(wrong("audience", AudienceTooLarge::Nodes(self.messages)));
        }
        let Some(of) = asked.and_then(|audience| audience.of) else {
            let why = format!(
                "{path} is missing: select the recipients with terminals, topic, all or an expression"
            );
            return Err(invalid(Reason::FieldMissing, path, why));
        };
        match of {
            // The usual audience of a batch needs no path of its own.
            Of::Terminals(list) if path == "audience" => {
                ids("audience.terminals.ids", list.ids).map(Audience::Terminals)
            }
            Of::Terminals(list) => ids(&format!("{path}.terminals.ids"), list.ids).map(Audience::Terminals),
            Of::All(_) => Ok(Audience::All),
            Of::Topic(_) => Ok(Audience::Topic),
            Of::Aliases(list) => aliases(&format!("{path}.aliases.names"), list.names),
            Of::User(list) => aliases(&format!("{path}.user.names"), list.names),
            Of::Tag(tag) => tag_at(&format!("{path}.tag"), tag),
            Of::Online(_) => Ok(Audience::Online),
            Of::Offline(_) => Ok(Audience::Offline),
            Of::Delivered(of) => Ok(Audience::Delivered(PushId(of.push))),
            Of::Pending(of) => Ok(Audience::Pending(PushId(of.push))),
            Of::Displayed(of) => Ok(Audience::Reported(PushId(of.push), AppReceipt::Displayed)),
            Of::Opened(of) => Ok(Audience::Reported(PushId(of.push), AppReceipt::Opened)),
            Of::Woken(of) => Ok(Audience::Woken(PushId(of.push))),
            Of::Unwakeable(of) => Ok(Audience::Unwakeable(PushId(of.push))),
            Of::HandedOver(of) => Ok(Audience::HandedOver(PushId(of.push))),
            Of::Compared(comparison) => compared_at(&format!("{path}.compared"), comparison),
            Of::Campaign(of) => campaign_at(&format!("{path}.campaign"), &of),
            Of::Saved(name) => {
                validate::name(&format!("{path}.saved"), "the name of an audience", &name)?;
                Ok(Audience::Saved(name))
            }
            Of::Seen(seen) => seen_at(&format!("{path}.seen"), seen.days),
            Of::Sample(sample) => sample_at(&format!("{path}.sample"), sample),
            Of::And(and) => self.several(&format!("{path}.and"), and.members, Audience::And),
            Of::Or(or) => self.several(&format!("{path}.or"), or.members, Audience::Or),
            Of::Not(member) => self
                .read_at(&format!("{path}.not"), Some(*member))
                .map(|member| Audience::Not(Box::new(member))),
            Of::Users(member) => self
                .read_at(&format!("{path}.users"), Some(*member))
                .map(|member| Audience::Users(Box::new(member))),
            Of::HasTag(key) => match check_tag_key(&key) {
                Ok(()) => Ok(Audience::HasTag(key)),
                Err(error) => Err(validate::wrong(Reason::LabelInvalid, &format!("{path}.has_tag"), error)),
            },
            Of::Language(tag) => parse_language(&tag)
                .map(Audience::Language)
                .map_err(|error| wrong(&format!("{path}.language"), error)),
            Of::TimeZone(name) => parse_time_zone(&name)
                .map(Audience::Zone)
                .map_err(|error| wrong(&format!("{path}.time_zone"), error)),
            Of::Address(name) => AddressKind::parse(&name)
                .map(Audience::Address)
                .map_err(|error| wrong(&format!("{path}.address"), error)),
            Of::Expression(text) => self.expression(&format!("{path}.expression"), &text),
        }
    }

    fn expression(&mut self, path: &str, text: &str) -> Result<Audience, Status> {
        let mut audience = parse(text).map_err(|error| malformed(path, &error))?;
        audience.change_leaves(&mut |leaf, _| match leaf {
            Audience::Terminals(ids) => self.names += ids.len(),
            Audience::Aliases(names) => self.names += names.len(),
            _ => {}
        });
        if self.names > TERMINALS_PER_CALL_MAX {
            return Err(wrong("audience", AudienceTooLarge::Names(self.names)));
        }
        Ok(audience)
    }

    /// One member alone is what the operator makes of it.
    fn several(
        &mut self,
        path: &str,
        members: Vec<admin::Audience>,
        combine: fn(Vec<Audience>) -> Audience,
    ) -> Result<Audience, Status> {
        let read = |(at, member)| self.read_at(&format!("{path}[{at}]"), Some(member));
        let mut members = members.into_iter().enumerate().map(read).collect::<Result<Vec<_>, _>>()?;
        match members.len() {
            0 => Err(invalid(
                Reason::AudienceInvalid,
                path,
                format!("{path} is empty: give at least one member"),
            )),
            1 => Ok(members.remove(0)),
            _ => Ok(combine(members)),
        }
    }
}

fn aliases(path: &str, names: Vec<String>) -> Result<Audience, Status> {
    some(path, names.len())?;
    for (at, name) in names.iter().enumerate() {
        let wrong = |error| validate::wrong(Reason::LabelInvalid, &format!("{path}[{at}]"), error);
        check_alias(name).map_err(wrong)?;
    }
    Ok(Audience::Aliases(names))
}

fn tag_at(path: &str, admin::Tag { key, value }: admin::Tag) -> Result<Audience, Status> {
    let wrong = |part, error| validate::wrong(Reason::LabelInvalid, &format!("{path}.{part}"), error);
    check_tag_key(&key).map_err(|error| wrong("key", error))?;
    check_tag_value(&value).map_err(|error| wrong("value", error))?;
    Ok(Audience::Tag { key, value })
}

fn campaign_at(path: &str, asked: &admin::OfCampaign) -> Result<Audience, Status> {
    let who = match asked.state() {
        admin::TargetState::Pending => Who::Pending,
        admin::TargetState::Delivered => Who::Delivered,
        admin::TargetState::Displayed => Who::Reported(AppReceipt::Displayed),
        admin::TargetState::Opened => Who::Reported(AppReceipt::Opened),
        _ => return Err(wrong(&format!("{path}.state"), "must be PENDING, DELIVERED, DISPLAYED or OPENED")),
    };
    Ok(Audience::Campaign(Box::new(validate::push_label(&format!("{path}.label"), &asked.label)?), who))
}

fn compared_at(path: &str, asked: admin::TagComparison) -> Result<Audience, Status> {
    let admin::TagComparison { key, relation, bound } = asked;
    check_tag_key(&key)
        .map_err(|error| validate::wrong(Reason::LabelInvalid, &format!("{path}.key"), error))?;
    let Some(relation) = Relation::ALL.into_iter().find(|known| known.sign() == relation) else {
        return Err(wrong(&format!("{path}.relation"), "must be one of <, <=, >=, >"));
    };
    if !Comparison::is_bound(&bound) {
        let why = "must be a version such as 2.3.1, or a number with its sign such as +2.5";
        return Err(wrong(&format!("{path}.bound"), why));
    }
    Ok(Audience::Compared(Comparison { key, relation, bound }))
}

/// Lists of several terminals pass over those that are not registered. Not below a `not`, where a mistyped id would let the
/// push reach whom it was to spare.
pub(super) fn allow_unknown(audience: &mut Audience) {
    pass_over(audience, |ids, is_negated| ids > 1 && !is_negated);
}

/// All lists do: for an audience that is kept, and so outlives terminals.
pub(super) fn allow_deleted(audience: &mut Audience) {
    pass_over(audience, |_, _| true);
}

fn pass_over(audience: &mut Audience, is_meant: fn(usize, bool) -> bool) {
    audience.change_leaves(&mut |leaf, is_negated| match leaf {
        Audience::Terminals(ids) if is_meant(ids.len(), is_negated) => {
            *leaf = Audience::Known(std::mem::take(ids))
        }
        _ => {}
    });
}

fn seen_at(path: &str, days: u32) -> Result<Audience, Status> {
    let days = u8::try_from(days).ok().filter(|days| (1..=SEEN_DAYS_MAX).contains(days));
    days.map(Audience::Seen).ok_or_else(|| wrong(path, format!("days must be from 1 to {SEEN_DAYS_MAX}")))
}

/// An expression over registered terminals: no push gives a meaning to `topic`.
pub(super) fn of_terminals(asked: Option<admin::Audience>) -> Result<Audience, Status> {
    let audience = read(asked)?;
    if audience.mentions_topic() {
        return Err(wrong(
            "audience",
            "topic can be used only in a push: select by terminals, tags, all, online or seen",
        ));
    }
    Ok(audience)
}

fn sample_at(path: &str, admin::Sample { from, to }: admin::Sample) -> Result<Audience, Status> {
    let first = u16::try_from(from).ok();
    let end = u16::try_from(to).ok();
    let sample = first.zip(end).and_then(|(from, to)| Sample::new(from, to));
    sample.map(Audience::Sample).ok_or_else(|| {
        wrong(
            path,
            format!("from {from} to {to} is not a valid range of the buckets 0 to {}", Sample::BUCKETS),
        )
    })
}

fn wrong(path: &str, why: impl std::fmt::Display) -> Status {
    validate::wrong(Reason::AudienceInvalid, path, why)
}

/// The text points at the place, and so does the position, in characters from 1.
fn malformed(path: &str, error: &ParseError) -> Status {
    if error.is_too_large() {
        return wrong(path, error);
    }
    let facts = [("field", path.to_owned()), ("position", error.character().to_string())];
    Reason::ExpressionMalformed.status_with(facts, format!("{path}: {error}"))
}

#[cfg(test)]
mod tests {
    use cluster_proto::limits::{AUDIENCE_DEPTH_MAX, AUDIENCE_SCANS_MAX};

    use super::*;
    use crate::reason;

    fn of(of: Of) -> admin::Audience {
        admin::Audience { of: Some(of) }
    }

    fn tag(key: &str, value: &str) -> admin::Audience {
        of(Of::Tag(admin::Tag { key: key.to_owned(), value: value.to_owned() }))
    }

    fn and(members: Vec<admin::Audience>) -> admin::Audience {
        of(Of::And(admin::And { members }))
    }

    fn text(expression: &str) -> admin::Audience {
        of(Of::Expression(expression.to_owned()))
    }

    fn refused(asked: admin::Audience) -> String {
        let status = read(Some(asked)).expect_err("refused");
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        status.message().to_owned()
    }

    #[test]
    fn messages_and_text_are_two_forms_of_one_audience() {
        let aliases = admin::AliasList { names: vec!["user-7".to_owned(), "user 8".to_owned()] };
        let or = admin::Or {
            members: vec![
                of(Of::Aliases(aliases)),
                of(Of::Sample(admin::Sample { from: 0, to: 1_050 })),
                of(Of::Delivered(admin::DeliveredOf { push: 7 })),
                of(Of::Pending(admin::PendingOf { push: 8 })),
            ],
        };
        let messages = and(vec![
            tag("os", "tv"),
            of(Of::Not(Box::new(of(Of::Online(admin::Online {}))))),
            of(Of::Or(or)),
            of(Of::Offline(admin::Offline {})),
            of(Of::Seen(admin::SeenWithin { days: 30 })),
        ]);
        let written = "tag:os=tv and not online \
            and (alias:user-7,\"user 8\" or sample:0-10.5% or delivered:7 or pending:8) and offline and seen:30d";
        let audience = read(Some(messages)).expect("valid");
        assert_eq!(read(Some(text(written))).expect("valid"), audience);
        let nested = and(vec![text("tag:os=tv"), text("not online")]);
        assert_eq!(read(Some(nested)).expect("valid"), parse("tag:os=tv and not online").expect("valid"));
    }

    #[test]
    fn an_operator_over_one_is_that_one_and_over_none_is_refused() {
        assert_eq!(read(Some(and(vec![text("all")]))).expect("valid"), Audience::All);
        assert_eq!(
            refused(and(vec![and(Vec::new())])),
            "audience.and[0].and is empty: give at least one member"
        );
    }

    #[test]
    fn what_is_wrong_is_named_by_its_path() {
        let empty = admin::Audience { of: None };
        let no_names = of(Of::Aliases(admin::AliasList { names: Vec::new() }));
        let control = of(Of::Aliases(admin::AliasList { names: vec!["a".to_owned(), "\n".to_owned()] }));
        let backwards = of(Of::Sample(admin::Sample { from: 7, to: 7 }));
        let too_far = of(Of::Sample(admin::Sample { from: 0, to: 70_000 }));
        for (asked, place) in [
            (and(vec![text("all"), tag("", "x")]), "audience.and[1].tag.key: tag key is empty"),
            (tag("os", "a\n"), "audience.tag.value: tag value has a control character"),
            (of(Of::Not(Box::new(empty.clone()))), "audience.not is missing: "),
            (of(Of::Or(admin::Or { members: vec![empty] })), "audience.or[0] is missing: "),
            (no_names, "audience.aliases.names is empty"),
            (control, "audience.aliases.names[1]: alias has a control character"),
            (backwards, "audience.sample: from 7 to 7 is not a valid range"),
            (too_far, "audience.sample: from 0 to 70000 is not a valid range"),
            (of(Of::Seen(admin::SeenWithin { days: 0 })), "audience.seen: days must be from 1 to 90"),
            (of(Of::Seen(admin::SeenWithin { days: 300 })), "audience.seen: days must be from 1 to 90"),
            (text("seen:91d"), "audience.expression: expected days from 1 to 90"),
            (text("seen:30"), "audience.expression: expected `d`"),
            (and(vec![text("all"), text("all or")]), "audience.and[1].expression: expected "),
        ] {
            let said = refused(asked);
            assert!(said.starts_with(place), "{said}");
        }
        assert!(refused(text("all or")).contains(" at character 7\n"));
        let status = read(Some(and(vec![text("all"), text("ä")]))).expect_err("refused");
        let info = reason::info(&status);
        assert_eq!(info.reason, "EXPRESSION_MALFORMED");
        assert_eq!(info.metadata["field"], "audience.and[1].expression");
        assert_eq!(info.metadata["position"], "1");
    }

    #[test]
    fn an_audience_that_is_too_large_is_refused_in_either_form() {
        let wide = vec![text("all"); AUDIENCE_NODES_MAX];
        assert!(refused(and(wide)).starts_with("audience: the expression has 257 parts"));
        // Not read to its end.
        let huge = refused(and(vec![of(Of::All(admin::Everyone {})); 100_000]));
        assert!(
            huge.starts_with(&format!("audience: the expression has {} parts", MESSAGES_MAX + 1)),
            "{huge}"
        );
        let slices = vec![text("sample:0-1% or delivered:7"); AUDIENCE_SCANS_MAX];
        assert!(refused(and(slices)).starts_with("audience: the expression needs 32 scans"));
        let not = |inner, _| of(Of::Not(Box::new(inner)));
        let deep = (0..AUDIENCE_DEPTH_MAX).fold(text("all"), not);
        assert!(refused(deep).starts_with("audience: the expression is nested 17 deep"));
        let sixteen = vec![text(&vec!["all"; 20].join(" or ")); 16];
        assert!(refused(and(sixteen)).starts_with("audience: the expression has 337 parts"));
        for too_large in [vec!["sample:0-1%"; AUDIENCE_SCANS_MAX + 1], vec!["all"; AUDIENCE_NODES_MAX + 1]] {
            let status = read(Some(text(&too_large.join(" or ")))).expect_err("refused");
            assert_eq!(reason::info(&status).reason, "AUDIENCE_INVALID", "{status}");
        }
    }
}
