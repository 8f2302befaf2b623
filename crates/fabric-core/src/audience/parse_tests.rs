//! Tests of the parser for audience expressions.

use super::*;

fn id(id: &str) -> TerminalId {
    TerminalId::new(id).expect("valid")
}

fn tag(key: &str, value: &str) -> Audience {
    Audience::Tag { key: key.to_owned(), value: value.to_owned() }
}

fn not(member: Audience) -> Audience {
    Audience::Not(Box::new(member))
}

fn sample(from: u16, to: u16) -> Audience {
    Audience::Sample(Sample::new(from, to).expect("a range"))
}

fn reads(text: &str, expected: Audience) {
    assert_eq!(parse(text), Ok(expected), "{text}");
}

fn wrong(text: &str) -> String {
    parse(text).expect_err(text).to_string()
}

#[test]
fn every_leaf_is_read() {
    reads("all", Audience::All);
    reads("topic", Audience::Topic);
    reads("online", Audience::Online);
    reads("offline", Audience::Offline);
    reads("terminal:tv-1,tv:2", Audience::Terminals(vec![id("tv-1"), id("tv:2")]));
    reads("alias:user-7,user-8", Audience::Aliases(vec!["user-7".into(), "user-8".into()]));
    assert_eq!(parse("user:ada"), parse("alias:ada"));
    assert!(names_user("all and not user:ada") && !names_user("alias:user:ada or tag:a=\"user:b\""));
    reads("tag:os=android", tag("os", "android"));
    reads("tag:expr=a=b", tag("expr", "a=b"));
    reads("woken:7", Audience::Woken(PushId(7)));
    reads("unwakeable:7", Audience::Unwakeable(PushId(7)));
    reads("handed-over:7", Audience::HandedOver(PushId(7)));
    reads("opened:7", Audience::Reported(PushId(7), AppReceipt::Opened));
    reads("saved:beta", Audience::Saved("beta".to_owned()));
    let label = PushLabel { key: "7".to_owned(), value: "black friday".to_owned() };
    reads("pending:7=\"black friday\"", Audience::Campaign(Box::new(label), Who::Pending));
    reads("delivered:7", Audience::Delivered(PushId(7)));
    reads("pending:18446744073709551615", Audience::Pending(PushId(u64::MAX)));
    reads("sample:0-100%", sample(0, 10_000));
    reads("sample:12.5-33.33%", sample(1_250, 3_333));
}

#[test]
fn users_takes_any_audience_in_parentheses() {
    let inside = Audience::Or(vec![tag("os", "tv"), Audience::HasTag("beta".to_owned())]);
    reads("not users (tag:os=tv or has:beta)", not(Audience::Users(Box::new(inside))));
    assert!(parse("users(delivered:c=sale) and not users(opened:c=sale)").is_ok());
    assert!(wrong("users:ada").contains("write user:NAME"));
    assert!(wrong(&"users(".repeat(100_000)).contains("levels deep"));
}

#[test]
fn commas_separate_alternative_values_of_one_tag() {
    reads("not tag:lang=es,fr", not(Audience::Or(vec![tag("lang", "es"), tag("lang", "fr")])));
    reads("tag:lang=\"es,fr\"", tag("lang", "es,fr"));
    reads("tag:k=a,\"b=c\"", Audience::Or(vec![tag("k", "a"), tag("k", "b=c")]));
    assert!(wrong("tag:os=tv,lang=es").starts_with("a comma separates values of one tag"));
    assert!(wrong("tag:lang=es,").starts_with("the value is missing"));
    assert!(wrong(&format!("tag:k=a{}", ",a".repeat(100_000))).contains("more than 256 parts"));
}

#[test]
fn languages_and_zones_are_checked_and_made_canonical() {
    let languages = ["pt-BR", "es"].map(|tag| Audience::Language(tag.to_owned()));
    reads("language:PT_br,es", Audience::Or(languages.to_vec()));
    reads("zone:europe/berlin", Audience::Zone("Europe/Berlin".to_owned()));
    assert!(wrong("zone:Europe/Nowhere").contains(" at character 6\n"));
}

#[test]
fn a_comparison_is_read_and_a_key_with_its_signs_stays_a_key() {
    let compared = |key: &str, relation, bound: &str| {
        Audience::Compared(Comparison { key: key.to_owned(), relation, bound: bound.to_owned() })
    };
    reads("tag:fw<2.3", compared("fw", Relation::Below, "2.3"));
    reads("(tag:fw>=v2.3-rc.1)", compared("fw", Relation::AtLeast, "v2.3-rc.1"));
    reads("tag:\"in °C\"<=-4.5", compared("in °C", Relation::AtMost, "-4.5"));
    reads("tag:a<b=c", tag("a<b", "c"));
    reads("tag:<k>=v", tag("<k>", "v"));
    reads("tag:a>=b", tag("a>", "b"));
    reads("tag:\"fw<\"=2.3", tag("fw<", "2.3"));
    assert!(wrong("tag:fw<new").starts_with("expected a version such as 2.3.1, or a number"));
    assert!(wrong("tag:<3").starts_with("tag key is empty"));
}

#[test]
fn not_binds_closer_than_and_and_and_closer_than_or() {
    let (a, b, c) = (tag("k", "a"), tag("k", "b"), tag("k", "c"));
    reads(
        "not tag:k=a and tag:k=b or tag:k=c",
        Audience::Or(vec![Audience::And(vec![not(a.clone()), b.clone()]), c.clone()]),
    );
    reads(
        "not (tag:k=a or tag:k=b) and tag:k=c",
        Audience::And(vec![not(Audience::Or(vec![a.clone(), b.clone()])), c.clone()]),
    );
    reads("tag:k=a and tag:k=b and tag:k=c", Audience::And(vec![a.clone(), b, c]));
    reads(" ( ( tag:k=a ) ) ", a.clone());
    reads("not not tag:k=a", not(not(a)));
    reads("all and(not(topic))", Audience::And(vec![Audience::All, not(Audience::Topic)]));
}

#[test]
fn a_quoted_value_holds_any_character() {
    reads("terminal:\"tv (1), or so\",tv-2", Audience::Terminals(vec![id("tv (1), or so"), id("tv-2")]));
    reads("tag:\"a key\"=\"say \\\"hi\\\" \\\\\"", tag("a key", "say \"hi\" \\"));
    reads("tag:k=\"\"", tag("k", ""));
    // A quotation mark is special only at the start of a value.
    reads("terminal:tv-19\"", Audience::Terminals(vec![id("tv-19\"")]));
}

#[test]
fn an_error_points_at_its_place() {
    assert_eq!(
        wrong("terminal:tv-1,,tv-2"),
        "terminal id is empty at character 15\n  terminal:tv-1,,tv-2\n                ^"
    );
    for (text, why, character) in [
        ("", "expected terminal:, ", 1),
        ("everyone", "expected terminal:, ", 1),
        ("terminal:", "terminal id is empty", 10),
        ("terminal:ä,", "terminal id is empty", 12),
        ("terminal:a b", "expected `and`, `or` or the end", 12),
        ("topic:news", "\"topic\" takes no value", 6),
        ("terminals:a", "expected the singular `terminal:`", 9),
        ("all and tags:a=b", "expected the singular `tag:`", 12),
        ("all or (topic", "expected `and`, `or` or `)`", 14),
        ("all or topic)", "expected `and`, `or` or the end", 13),
        ("all AND topic", "expected `and`, `or` or the end", 5),
        ("all and", "expected terminal:, ", 8),
        ("not", "expected terminal:, ", 4),
        ("tag:os", "expected `=`", 7),
        ("tag:=x", "tag key is empty", 5),
        ("tag:os= and all", "the value is missing", 8),
        ("alias:\"user 1", "the quote is not closed", 7),
        ("alias:\"user\\1\"", "only \\\" and \\\\ may follow", 12),
        ("delivered:x", "expected the id of a push", 11),
        ("sample:5", "expected `-`", 9),
        ("sample:5-10", "expected `%`", 12),
        ("sample:10-5%", "the slice is empty", 11),
        ("sample:1.234-5%", "expected one or two digits after the decimal point", 8),
        ("sample:1-100.01%", "expected a percentage from 0 to 100", 10),
        ("sample:99999999-3%", "expected a percentage from 0 to 100", 8),
    ] {
        let said = wrong(text);
        assert!(said.starts_with(why), "{text:?}: {said}");
        assert!(said.contains(&format!(" at character {character}\n")), "{text:?}: {said}");
    }
    assert_eq!(parse("terminal:ä,").expect_err("empty").at(), 12, "in bytes");
    assert!(wrong("terminal:a\nb").contains("terminal:a\u{fffd}b"));
}

#[test]
fn of_a_long_text_only_the_surroundings_of_the_error_are_shown() {
    let said = wrong(&format!("{}x", "all or ".repeat(200)));
    assert!(said.contains(" at character 1401\n  … or all or "), "{said}");
    let caret = said.lines().last().expect("a line").chars().count();
    assert_eq!(said.lines().nth(1).expect("a line").chars().nth(caret - 1), Some('x'));
}

#[test]
fn an_expression_that_is_too_large_is_refused_where_it_gets_so() {
    let deep = |len: usize| format!("{}all{}", "(".repeat(len), ")".repeat(len));
    assert!(parse(&deep(AUDIENCE_DEPTH_MAX)).is_ok());
    assert!(wrong(&deep(2 * AUDIENCE_DEPTH_MAX + 1)).contains("deep at character 33"));
    let negated = |len: usize| format!("{}all{}", "not (".repeat(len), ")".repeat(len));
    assert!(parse(&negated(AUDIENCE_DEPTH_MAX - 1)).is_ok(), "as deep as in a message");
    assert!(wrong(&negated(AUDIENCE_DEPTH_MAX)).contains("nested 17 deep, the maximum is 16"));
    assert!(wrong(&"(".repeat(1_000_000)).contains("deep at character 33"));
    assert!(wrong(&"not ".repeat(1_000_000)).contains("deep at character 129"));
    let wide = vec!["all"; AUDIENCE_NODES_MAX].join(" or ");
    assert!(wrong(&wide).starts_with("the expression has 257 parts, the maximum is 256 at character 1"));
    assert!(
        wrong(&format!("{wide} or all"))
            .starts_with("the expression has more than 256 parts at character 1793")
    );
    let names = vec!["a"; TERMINALS_PER_CALL_MAX + 1].join(",");
    assert!(wrong(&format!("alias:{names}")).starts_with("the expression lists more than 100000"));
}
