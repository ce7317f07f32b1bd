//! Lays out the help: commands in groups, examples, and only the global options that affect a command.

use clap::{Arg, Command, CommandFactory};

use super::Cli;
use super::topics::{GROUPS, Topic};
use crate::args::credentials;

/// The end of `palisade --help`. Its paths are those of the release archive and the Debian package.
const FURTHER_HELP: &str = "\
For options and examples, run `palisade help COMMAND` or `man palisade-COMMAND`.
The manual is in the docs directory of the release archive or the source
(Debian package: /usr/share/doc/palisade/docs). Begin with start/quickstart.md.";

/// The argument tree with its help. Parser, completions and man pages all use it.
pub(crate) fn tree() -> Command {
    let tree = Cli::command();
    let globals: Vec<Arg> = tree.get_arguments().filter(|arg| arg.is_global_set()).cloned().collect();
    let overview = overview(&tree);
    tree.help_template(overview).mut_subcommands(|command| {
        let mut topics = GROUPS.iter().flat_map(|(_, topics)| *topics);
        let topic = topics.find(|topic| topic.name == command.get_name());
        let shown = topic.map(|topic| topic.globals).unwrap_or_default();
        let is_shown =
            |id: &str| shown.contains(if credentials::OPTIONS.contains(&id) { &"endpoints" } else { &id });
        // A command's own copy of a global option replaces the inherited one.
        let ignored = globals.iter().filter(|arg| !is_shown(arg.get_id().as_str()));
        let command = command.args(ignored.map(|arg| arg.clone().hide(true)));
        match topic {
            Some(topic) => with_examples(command, "palisade", topic),
            None => command,
        }
    })
}

/// The subcommands that the help shows.
pub(crate) fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|below| !below.is_hide_set())
}

/// The template of `palisade --help`. clap cannot group subcommands itself.
fn overview(tree: &Command) -> String {
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, topics) in GROUPS {
        text += &format!("\n{heading}:\n");
        for command in topics.iter().filter_map(|topic| tree.find_subcommand(topic.name)) {
            text += &format!("  {:<14} {}\n", command.get_name(), command.get_about().unwrap_or_default());
        }
    }
    text + "\nGlobal options:\n{options}\n\n" + FURTHER_HELP
}

fn with_examples(command: Command, parent: &str, topic: &Topic) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let examples: Vec<&str> = topic.examples.iter().copied().filter(|line| line.starts_with(&path)).collect();
    let sections: Vec<String> = [("Exit status", topic.statuses), ("Examples", &examples)]
        .iter()
        .filter(|(_, lines)| !lines.is_empty())
        .map(|(heading, lines)| format!("{heading}:\n  {}", lines.join("\n  ")))
        .collect();
    command.after_help(sections.join("\n\n")).mut_subcommands(|below| with_examples(below, &path, topic))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;
    use clap::error::ErrorKind;

    use super::super::manual::with_subcommands;
    use super::*;

    fn help(line: &str, width: usize) -> String {
        let error = tree().term_width(width).try_get_matches_from(line.split(' ')).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{line}");
        error.to_string()
    }

    fn paths() -> Vec<String> {
        visible(&tree()).flat_map(with_subcommands).map(|(path, _)| path).collect()
    }

    /// Parses the first command of a shell line, which may have single quotes.
    fn parse(line: &str) -> Cli {
        let words = line.split('\'').enumerate().flat_map(|(n, part)| match n % 2 {
            0 => part.split_whitespace().collect(),
            _ => vec![part],
        });
        let words = words.take_while(|word| !matches!(*word, "|" | ">" | ">>" | "&&"));
        let matches = tree().try_get_matches_from(words).unwrap_or_else(|e| panic!("{line}\n{e}"));
        Cli::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn every_command_has_examples_that_parse_as_a_narrow_terminal_shows_them() {
        for path in paths() {
            let text = help(&format!("palisade help {path}"), 80).replace("\\\n", "");
            let (_, examples) = text.split_once("\nExamples:\n").unwrap_or_else(|| panic!("{path} has none"));
            for example in examples.lines() {
                assert!(example.starts_with(&format!("  palisade {path}")), "{example}");
                parse(example);
            }
        }
    }

    #[test]
    fn the_overview_has_one_short_line_for_every_command() {
        let (tree, text) = (tree(), help("palisade --help", 80));
        for command in tree.get_subcommands() {
            let lines = text.matches(&format!("\n  {} ", command.get_name())).count();
            assert_eq!(lines, usize::from(!command.is_hide_set()), "{command}");
        }
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert_eq!(GROUPS.iter().flat_map(|(_, topics)| *topics).count(), visible(&tree).count());
    }

    #[test]
    fn the_overview_ends_with_a_page_that_the_manual_has() {
        assert!(help("palisade --help", 80).trim_end().ends_with(FURTHER_HELP));
        let page = FURTHER_HELP.rsplit(' ').next().unwrap().trim_end_matches('.');
        let path = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
        assert!(std::path::Path::new(&path).is_file(), "{path}");
    }

    #[test]
    fn every_help_is_wrapped_and_lists_global_options_apart() {
        for (path, flag) in paths().iter().flat_map(|path| [(path, "-h"), (path, "--help")]) {
            let text = help(&format!("palisade {path} {flag}"), 100);
            assert!(text.lines().all(|line| line.chars().count() <= 100), "{text}");
            let (options, _) = text.split_once("\nExamples:").unwrap();
            let (own, global) = options.split_once("\nGlobal options:").unwrap_or((options, ""));
            let is_global = |line: &str| {
                [
                    "--endpoints ",
                    "--json",
                    "--timeout ",
                    "--log ",
                    "--log-format ",
                    "--credentials ",
                    "--authorities ",
                    "--certificate",
                    "--token-file ",
                ]
                .iter()
                .any(|name| line.trim_start().starts_with(name))
            };
            // A wrapped description can begin with an option's name too, but is indented further.
            let is_option = |line: &&str| line.starts_with("  -") || line.starts_with("      --");
            assert!(!own.lines().filter(is_option).any(is_global), "{text}");
            assert!(global.lines().filter(is_option).all(is_global), "{text}");
        }
    }

    #[test]
    fn a_global_option_that_a_command_ignores_is_accepted_but_not_shown() {
        for path in ["serve", "doctor", "log verify"] {
            assert!(!help(&format!("palisade help {path}"), 100).contains("--endpoints"), "{path}");
            for line in
                [format!("palisade --endpoints h:1 {path} d"), format!("palisade {path} d --endpoints h:1")]
            {
                assert_eq!(parse(&line).global.endpoints, ["h:1"]);
            }
        }
        assert!(help("palisade help member add", 100).contains("--endpoints"));
    }
}
