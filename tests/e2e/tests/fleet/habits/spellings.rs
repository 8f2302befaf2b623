//! Aliases, tags and labels that differ only in Unicode normalisation.

use super::*;

const COMPOSED: &str = "Vi\u{1ec7}t";
const DECOMPOSED: &str = "Vie\u{323}\u{302}t";
/// As Vietnamese keyboards type it.
const MIXED: &str = "Vi\u{ea}\u{323}t";
const ALL: [&str; 3] = [COMPOSED, DECOMPOSED, MIXED];

pub(super) fn check(site: &Site) {
    let register = |id: &str, alias| warnings(site, &format!("terminal register {id} --alias {alias}"));
    let opted_out = || site.json("push --dry-run --topic news --to all")["opted_out"].as_u64().unwrap();
    assert_eq!(register("composed", COMPOSED), "");
    assert_eq!(warnings(site, &format!("push --dry-run --topic news --to alias:{COMPOSED}")), "");
    assert!(register("decomposed", DECOMPOSED).contains(r#"alias "Vie\u{323}\u{302}t" is not in"#));
    assert!(register("mixed", MIXED).contains("NFC"));
    register("other", "Viet");

    for (at, spelling) in ALL.into_iter().enumerate() {
        site.ok(&format!("opt-out add --alias {spelling}"));
        assert_eq!(opted_out(), 3, "{spelling:?}");
        for later in ALL {
            register("later", later);
            assert_eq!(opted_out(), 4, "{spelling:?} and {later:?}");
            register("later", "somebody");
        }
        assert_eq!(site.count(site.push_news("all", "offer"), "dropped"), 3);
        site.ok(&format!("opt-out remove --alias {}", ALL[(at + 1) % ALL.len()]));
        assert_eq!(opted_out(), 0, "{spelling:?}");
    }
    assert_eq!(terminals_in(site, &format!("alias:{COMPOSED}")), "composed", "they may be different users");
    others_are_warned_of(site);
}

fn others_are_warned_of(site: &Site) {
    let file = site.file("terminals.csv", &format!("id,city\ntv,{DECOMPOSED}\n"));
    for line in [
        format!("terminal register --from-file {file}"),
        format!("terminal update --where terminal:other --tag town={DECOMPOSED}"),
        format!("push --to all --topic news --label land={DECOMPOSED}"),
        format!("push --to alias:{MIXED} --topic news"),
    ] {
        assert!(warnings(site, &line).contains("normalise names to NFC"), "{line}");
    }
    for line in [
        format!("push --to alias:{COMPOSED} --topic news"),
        format!("push --dry-run --topic news --to tag:city={COMPOSED}"),
        format!("push --to all --topic news --label land={COMPOSED}"),
    ] {
        assert!(warnings(site, &line).contains("stored in another Unicode spelling"), "{line}");
    }
}

/// What a command that succeeds writes beside its output.
fn warnings(site: &Site, line: &str) -> String {
    site.exits(0, line).1
}
