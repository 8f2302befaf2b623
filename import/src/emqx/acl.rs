//! EMQX's `acl.conf`, of 4 and 5: `{allow, WHO, ACTION, [TOPIC]}.`, where the first match decides.

use super::{
    rule::{self, CLIENT, CONDITIONAL, Rule, Rules, Who},
    term::{
        self,
        Term::{self, List, Text, Tuple, Word},
    },
};
use crate::{Found, rules::Action};

const FORM: &str = "write it as {allow|deny, WHO, ACTION, [TOPICS]} or {allow|deny, all}";
/// Longer ones cannot log in.
const USER_NAME_LEN_MAX: usize = 256;

pub(crate) fn read(text: &str, found: &mut Found) -> Result<(), String> {
    let mut rules = Rules::default();
    for (line, term) in term::read(text)? {
        let place = format!("line {line}");
        let (rule, topics) = parts(&term).ok_or_else(|| format!("{place}: it is no rule: {FORM}"))?;
        for topic in &topics {
            rules.add_in_order(Rule { topic, ..rule }, &place, found)?;
        }
    }
    rules.finish(found)
}

/// The rule, and the topics for which it holds.
fn parts<'a>(term: &'a Term<'_>) -> Option<(Rule<'a>, Vec<String>)> {
    let Tuple(parts) = term else { return None };
    let (permission, who, action, topics) = match parts.as_slice() {
        [Word(permission), Word("all")] => (permission, Who::All, Action::All, vec!["#".to_owned()]),
        [Word(permission), whom, what, topics] => {
            let (action, is_conditional) = action(what)?;
            let topics = match topics {
                List(topics) => topics.iter().map(topic).collect::<Option<_>>()?,
                Word("all") => vec!["#".to_owned()],
                one => vec![topic(one)?],
            };
            (permission, if is_conditional { CONDITIONAL } else { who(whom) }, action, topics)
        }
        _ => return None,
    };
    Some((Rule { allows: rule::allows(permission)?, who, action, topic: "" }, topics))
}

fn who<'a>(term: &'a Term<'_>) -> Who<'a> {
    const OTHER: Who<'_> = Who::Other("that choose clients by address, regular expression or several traits");
    match term {
        Word("all") => Who::All,
        Tuple(parts) => match parts.as_slice() {
            [Word("user" | "username" | "client" | "clientid"), Word("all")] => Who::All,
            [Word("user" | "username"), Text(name)] if name.len() <= USER_NAME_LEN_MAX => Who::User(name),
            [Word("client" | "clientid"), Text(_)] => CLIENT,
            _ => OTHER,
        },
        _ => OTHER,
    }
}

/// And whether it has conditions.
fn action(term: &Term<'_>) -> Option<(Action, bool)> {
    match term {
        Word(name) => Some((rule::action(name)?, false)),
        Tuple(parts) => match parts.as_slice() {
            [Word(name), conditions] => {
                Some((rule::action(name)?, !matches!(conditions, List(all) if all.is_empty())))
            }
            _ => None,
        },
        _ => None,
    }
}

fn topic(term: &Term<'_>) -> Option<String> {
    match term {
        Text(topic) => Some(topic.clone()),
        Tuple(parts) => match parts.as_slice() {
            [Word("eq"), Text(topic)] => Some(format!("eq {topic}")),
            _ => None,
        },
        _ => None,
    }
}
