//! Checks that every released command, option and alias still exists with the same values and defaults. Help texts may
//! change.

use std::{collections::BTreeSet, iter::once};

use clap::{Arg, ArgAction, Command};
use recorded::kept;

#[test]
fn every_released_command_and_option_is_still_there_and_means_the_same() {
    let mut facts = BTreeSet::new();
    walk("carillon", &carillon::cli::command(), &mut facts);
    kept::compare("cli.txt", &facts);
}

fn walk(path: &str, command: &Command, facts: &mut BTreeSet<String>) {
    for (place, argument) in (1..).zip(command.get_positionals()) {
        facts.extend(arg_facts(&format!("{path} argument {place}"), argument));
    }
    for option in command.get_arguments().filter(|arg| !arg.is_positional()) {
        for name in names(option) {
            if option.is_global_set() && command.has_subcommands() {
                facts.insert(format!("{path} {name}: after the commands below, too"));
            }
            facts.extend(arg_facts(&format!("{path} {name}"), option));
        }
    }
    for sub in command.get_subcommands() {
        for name in once(sub.get_name()).chain(sub.get_all_aliases()) {
            let path = format!("{path} {name}");
            walk(&path, sub, facts);
            facts.insert(path);
        }
    }
}

/// `--long` and `-s`, aliases too.
fn names(arg: &Arg) -> Vec<String> {
    let long = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
    let short = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
    long.map(|long| format!("--{long}")).chain(short.map(|short| format!("-{short}"))).collect()
}

fn arg_facts(name: &str, arg: &Arg) -> Vec<String> {
    if !arg.get_action().takes_values() {
        return vec![name.to_owned()];
    }
    // The name of a value says what it is: a DURATION, KEY=VALUE, 0|1|2.
    let mut facts = vec![format!("{name} {}", arg.get_value_names().unwrap_or_default().join(" "))];
    let mut say = |said: String| facts.push(format!("{name}: {said}"));
    if !arg.is_required_set() {
        let default: Vec<_> = arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
        say(if default.is_empty() {
            "optional".to_owned()
        } else {
            format!("default {}", default.join(" "))
        });
    }
    if matches!(arg.get_action(), ArgAction::Append) {
        say("repeatable".to_owned());
    }
    if let Some(variable) = arg.get_env() {
        say(format!("variable {}", variable.display()));
    }
    for value in arg.get_possible_values() {
        value.get_name_and_aliases().for_each(|value| say(format!("takes {value}")));
    }
    facts
}
