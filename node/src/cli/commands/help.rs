//! Groups the commands of `carillon --help` by task, which clap cannot do for subcommands.

use std::fmt::Write as _;

use clap::Command;

/// The headings, each with the names of its commands.
const GROUPS: [(&str, &str); 8] = [
    ("Try Carillon", "dev"),
    ("Send", "push cancel hold resume"),
    ("See who has received what", "status explain pushes campaigns receipts events webhook"),
    ("Terminals, users and audiences", "terminal user users audience opt-out retained subscribers"),
    ("Set up an app", "app token wake fallback login import bridge"),
    ("Run a cluster", "setup join join-token node cluster config certs key backup restore recover"),
    ("Find a problem", "doctor health trace log-level audit"),
    ("The command line", "context completion manual"),
];

/// Gives the top-level command a help text that lists its subcommands under the headings.
pub(super) fn grouped(root: Command) -> Command {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        // Writing to a string cannot fail.
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for command in names.split(' ').filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().unwrap_or_default();
            let _ = write!(template, "  {literal}{:<13}{literal:#}{about}", command.get_name());
            template.extend(command.get_visible_aliases().flat_map(|alias| [" [alias: ", alias, "]"]));
            template.push('\n');
        }
    }
    let _ = write!(
        template,
        "\n`carillon help COMMAND` describes one command.\n\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::{super::Cli, GROUPS};

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let root = crate::cli::command();
        let mut commands: Vec<_> = root.get_subcommands().map(clap::Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn only_the_top_level_help_has_the_groups() {
        let help = |line: &str| Cli::read(line.split(' ')).unwrap_err().to_string();
        for line in ["carillon", "carillon -h", "carillon --help", "carillon help"] {
            assert!(help(line).contains("\nSend:\n  push         Send a push;"), "{}", help(line));
            assert!(help(line).contains("\nExit status:\n"), "{}", help(line));
        }
        assert!(help("carillon terminal --help").contains("\nCommands:\n  register"));
    }
}
