//! A tree with only the verb that is asked for, for the verbs that scripts run again and again. Building the whole
//! tree takes longer than a lock. Whatever this one does not parse goes to the whole tree, so it has no help.

use std::ffi::OsString;

use clap::{Args, Command};

use crate::args::Global;
use crate::commands::check::CheckArgs;
use crate::commands::elect::ElectArgs;
use crate::commands::get::GetArgs;
use crate::commands::lock::LockArgs;
use crate::commands::note::NoteArgs;
use crate::commands::once::OnceArgs;
use crate::commands::put::PutArgs;
use crate::commands::write::{DeleteArgs, SetArgs};

type AddArguments = fn(Command) -> Command;

const VERBS: [(&str, AddArguments); 9] = [
    ("lock", LockArgs::augment_args),
    ("once", OnceArgs::augment_args),
    ("elect", ElectArgs::augment_args),
    ("put", PutArgs::augment_args),
    ("check", CheckArgs::augment_args),
    ("note", NoteArgs::augment_args),
    ("get", GetArgs::augment_args),
    ("set", SetArgs::augment_args),
    ("delete", DeleteArgs::augment_args),
];

/// Has the verbs that occur among these words, in whatever place.
pub(super) fn tree(words: &[OsString]) -> Command {
    let named = VERBS.iter().filter(|(name, _)| words.iter().any(|word| word == name));
    Global::augment_args(Command::new("palisade"))
        .version(palisade_os::build::version())
        .subcommand_required(true)
        .subcommands(named.map(|(name, add_arguments)| add_arguments(Command::new(*name))))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::super::{Cli, help};
    use super::*;

    fn parsed(tree: Command, words: &[OsString]) -> Option<String> {
        let matches = tree.try_get_matches_from(words).ok()?;
        Some(format!("{:?} {:?}", Cli::from_arg_matches(&matches).unwrap(), matches.value_source("timeout")))
    }

    #[test]
    fn it_accepts_and_refuses_its_verbs_as_the_whole_tree_does() {
        let rests =
            ["", "k", "get", "get k", "k v", "k -- put", "--advisory -n k -- true", "--value v k", "-h"];
        let more = ["--slot hour k -- true", "--timeout 1s k", "-n -w 1 k", "--json --stale k", "--version"];
        for (verb, _) in VERBS {
            let mut accepted = 0;
            for before in ["", "--log check --timeout 2s"] {
                for rest in rests.iter().chain(&more) {
                    let line = format!("palisade {before} {verb} {rest}");
                    let words: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
                    let short = parsed(tree(&words), &words);
                    assert_eq!(short, parsed(help::tree(), &words), "{line}");
                    accepted += usize::from(short.is_some());
                }
            }
            assert!(accepted > 0, "{verb}");
        }
    }

    #[test]
    fn it_names_the_same_version_and_takes_no_other_verb_for_its_own() {
        assert_eq!(tree(&[]).render_version(), help::tree().render_version());
        let words = ["palisade", "describe", "lock"].map(OsString::from);
        assert_eq!(parsed(tree(&words), &words), None);
    }
}
