//! Checks that every alias of an option parses to the same value as the option's own name.

use std::collections::BTreeSet;

use clap::{Command, FromArgMatches};

use super::manual::with_subcommands;
use super::usage_errors::long_names;
use super::{Cli, tree};

/// Command lines that together use every option that has an alias, with values that are not the defaults.
const LINES: &[&str] = &[
    "--authorities ca --certificate crt --certificate-key key status",
    "lock --authorities ca --certificate crt --certificate-key key --key k --advisory --hold",
    "lock --of 3 --no-wait --advisory k --hold",
    "once --tries 5 --no-wait --slot day k -- true",
    "locks --page 7",
    "watch --now",
    "report-dead --session 0-7 --evidence seen",
    "transfer --spread",
    "dev --dir d",
    "proxy --tls-certificate crt --tls-key key --accept-plain",
    "proxy --connections-max 5 --requests-max 6 --rate-max 7 --tokens-max 8",
    "gate --upstream http://127.0.0.1:1 --dir d --tls-certificate crt --tls-key key --client-authorities ca",
    "gate --upstream https://127.0.0.1:1 --dir d --upstream-authorities ca \
     --upstream-certificate crt --upstream-key key",
    "gate --upstream http://127.0.0.1:1 --dir d --answer-within 1s --upstream-max 2s --queue 3 --queue-within 4s",
    "gate --upstream http://127.0.0.1:1 --dir d --body-max 5 --requests-max 6",
];

fn parsed(words: &[&str]) -> String {
    let matches = tree().try_get_matches_from(["palisade"].iter().chain(words));
    let matches = matches.unwrap_or_else(|e| panic!("{words:?}\n{e}"));
    format!("{:?}", Cli::from_arg_matches(&matches).unwrap())
}

/// Each alias among a command's options, as the option's name and the alias.
fn aliases(command: &Command) -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    for names in command.get_arguments().map(long_names) {
        pairs.extend(names.iter().skip(1).map(|alias| (format!("--{}", names[0]), format!("--{alias}"))));
    }
    pairs
}

#[test]
fn every_alias_parses_to_the_same_value_as_its_option() {
    let (tree, mut tested) = (tree(), BTreeSet::new());
    for line in LINES {
        let words: Vec<&str> = line.split_whitespace().collect();
        let command = words.iter().find_map(|word| tree.find_subcommand(*word)).unwrap();
        for (name, alias) in [aliases(&tree), aliases(command)].concat() {
            let Some(at) = words.iter().position(|word| *word == name) else { continue };
            let mut aliased = words.clone();
            aliased[at] = alias.as_str();
            assert_eq!(parsed(&aliased), parsed(&words), "{alias} in: {line}");
            tested.insert((name, alias));
        }
    }
    let commands = with_subcommands(&tree);
    let all: BTreeSet<_> = commands.iter().flat_map(|(_, command)| aliases(command)).collect();
    assert!(!all.is_empty());
    assert_eq!(tested, all, "LINES must use every option that has an alias");
}
