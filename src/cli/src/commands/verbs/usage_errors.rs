//! Usage errors: each shows the usage of its command, and a hint at what was probably meant.

use std::ffi::{OsStr, OsString};

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};

use super::tree;

/// What other tools call their verbs, and where that is here.
const ELSEWHERE: [(&[&str], &str); 21] = [
    (&["acquire", "flock"], "use `palisade lock` to run a command while holding a lock"),
    (
        &["release", "unlock"],
        "`palisade lock` releases its lock when it exits; to take a lock away from its holder, use \
         `palisade force-release`",
    ),
    (&["members"], "use `palisade member list` to list the members of the cluster"),
    (
        &["endpoint", "endpoints", "health", "cluster", "cluster-health", "info", "nodes"],
        "use `palisade status` to check every endpoint; it exits with 69 if the cluster is unavailable",
    ),
    (
        &["list", "keys", "kv"],
        "use `palisade locks` to list locks, or `palisade ls` to list keys with values",
    ),
    (
        &["create", "write", "cas", "txn"],
        "use `palisade set` to write a lasting (persistent) key, or `palisade put` for an ephemeral key",
    ),
    (
        &["del", "rm", "remove", "forget", "purge", "expire"],
        "use `palisade delete` to delete lasting keys, `palisade force-release` to take a lock away, or \
         `palisade retire` to delete an unused lock",
    ),
    (&["lease", "leases", "session"], "use `palisade sessions` to list the open sessions"),
    (
        &["campaign", "election", "leader"],
        "use `palisade elect` to campaign in an election, or `palisade observe` to see the leader",
    ),
    (&["snapshot", "dump", "save", "export"], "use `palisade backup` to back up a running cluster"),
    (
        &["server", "agent", "start", "run", "up"],
        "use `palisade serve` to run a node, `palisade dev` to run a development cluster, or \
         `palisade lock` to run a command while holding a lock",
    ),
    (&["move-leader", "step-down"], "use `palisade transfer` to transfer leadership to another node"),
    (&["init", "bootstrap"], "use `palisade format` to create a node's data directory"),
    (&["show", "inspect", "who"], "use `palisade describe` to show the holders and waiters of a key"),
    (
        &["drain", "cordon"],
        "use `palisade pool drain` to take a pool's place out of service, or `palisade transfer` to \
         move leadership away from a node",
    ),
    (&["undrain", "uncordon"], "use `palisade pool undrain` to return a pool's place to service"),
    (&["pause", "suspend", "resume", "unpause"], PAUSE),
    (
        &["deadlock", "deadlocks"],
        "use `palisade status` to list the deadlocks, or `palisade why` to follow the waits of one key",
    ),
    (&["waiters", "waits", "queue"], "use `palisade locks --waiting` to list the locks that have waiters"),
    (&["pools", "semaphore", "semaphores"], "use `palisade pool list` to list the pools"),
    (&["version"], "use `palisade --version`"),
];

const PAUSE: &str =
    "use `palisade job pause` to prevent new runs of a job, and `palisade job resume` to allow them";
const LIST: &[&str] = &["list", "ls"];
const SHOW: &[&str] = &["show", "get", "status", "describe", "info"];
const CREATE: &[&str] = &["create", "add", "new", "run", "start", "acquire"];
const DELETE: &[&str] = &["delete", "del", "rm", "remove", "retire"];
const RECURSIVE: &[&str] = &["--prefix", "--recursive", "--recurse", "--all", "-r", "-R"];

/// Subcommands and options that people try after certain commands: those commands, the words, and the tip.
const AFTER: &[(&[&str], &[&str], &str)] = &[
    (&["job"], LIST, "use `palisade jobs` to list the jobs"),
    (&["job"], CREATE, "use `palisade once` to run a job; the first run creates the job"),
    (&["job"], &["stop", "disable", "suspend", "enable", "unpause"], PAUSE),
    (&["job", "pool"], SHOW, "use `palisade describe KEY` to show a job or a pool"),
    (&["job", "pool"], DELETE, "use `palisade retire KEY` to delete an unused job or pool"),
    (
        &["job", "pool"],
        &["history", "runs", "log", "logs"],
        "use `palisade history KEY` to list the past holders",
    ),
    (&["pool"], CREATE, "use `palisade lock --of N` to take a place; the first use creates the pool"),
    (&["note"], LIST, "use `palisade locks --notes` to list the notes"),
    (&["acts", "resources", "limits"], &["list", "ls", "show", "get"], "leave this word out to get the list"),
    (
        &["delete"],
        RECURSIVE,
        "keys cannot be deleted by prefix; list them with `palisade ls PREFIX`, and pass \
         their full names to `delete`",
    ),
    (&["delete"], &["--force", "-f"], "use `palisade force-release` to take a lock away from its holder"),
    (
        &["lock"],
        &["-u", "--unlock"],
        "a lock is released when its command ends; use `palisade force-release` to take a lock away",
    ),
    (&["lock"], &["-c", "--command"], "put the command after --; for a line of shell, write `-- sh -c LINE`"),
    (&["get"], RECURSIVE, "use `palisade ls PREFIX` to list the keys with a prefix and their values"),
    (
        &["ls", "locks", "jobs", "watch"],
        RECURSIVE,
        "leave this option out; the argument is always a key prefix",
    ),
    (
        &["set"],
        &["--ttl", "--lease", "--ex"],
        "a lasting key does not expire; use `palisade put` for an ephemeral key",
    ),
];

/// The error as it is best understood: with the usage of its verb as `--help` shows it (as it comes, it lists what was
/// given, also by the environment, as if it were required), and with what was probably meant.
pub(crate) fn explained(
    mut error: clap::Error,
    arguments: impl IntoIterator<Item = OsString>,
) -> clap::Error {
    if !error.use_stderr() {
        return error;
    }
    let mut tree = tree();
    tree.build();
    let verb = verb_of(&tree, arguments.into_iter().skip(1));
    if let Some(tip) = tip(&error, verb.get_name()) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
    } else if error.get(ContextKind::SuggestedArg).is_some() || verb.get_name() == "delete" {
        // clap's advice to pass the option as a value hides the similar option, and makes `delete` seem to succeed.
        error.remove(ContextKind::Suggested);
    }
    if error.get(ContextKind::Usage).is_some() {
        let usage = verb.clone().render_usage();
        error.insert(ContextKind::Usage, ContextValue::StyledStr(usage));
    }
    error
}

/// The verb that the first words name, or the program itself. Later words may be keys that are called as a verb is.
fn verb_of(tree: &Command, arguments: impl Iterator<Item = OsString>) -> &Command {
    let (mut verb, mut is_value) = (tree, false);
    for argument in arguments {
        if std::mem::take(&mut is_value) {
            continue;
        }
        let text = argument.to_string_lossy();
        if let Some(name) = text.strip_prefix("--").filter(|name| !name.is_empty()) {
            let mut flags = verb.get_arguments().filter(|flag| long_names(flag).contains(&name));
            is_value = flags.any(|flag| flag.get_action().takes_values());
        } else if !text.starts_with('-') || text == "--" {
            let Some(named) = verb.find_subcommand(OsStr::new(&*text)) else { break };
            verb = named;
        }
    }
    verb
}

/// The long name of an option and its aliases, without the dashes.
pub(super) fn long_names(option: &Arg) -> Vec<&str> {
    option.get_long_and_visible_aliases().unwrap_or_default()
}

/// What was probably meant, where that is known better than by likeness.
fn tip(error: &clap::Error, verb: &str) -> Option<String> {
    let named = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    let word = named(ContextKind::InvalidSubcommand).or_else(|| named(ContextKind::InvalidArg))?;
    if let Some((.., tip)) =
        AFTER.iter().find(|(verbs, words, _)| verbs.contains(&verb) && words.contains(&word))
    {
        return Some((*tip).to_owned());
    }
    match error.kind() {
        ErrorKind::InvalidSubcommand if verb == "palisade" => {
            let known = ELSEWHERE.iter().find(|(words, _)| words.contains(&word));
            known.map(|(_, tip)| (*tip).to_owned())
        }
        ErrorKind::UnknownArgument if matches!(verb, "lock" | "once" | "elect" | "share" | "put") => {
            let is_alike = error.get(ContextKind::SuggestedArg).is_some();
            (!is_alike && word != "--version")
                .then(|| format!("put the command and its arguments after --, as in `-- {word} …`"))
        }
        ErrorKind::UnknownArgument if verb == "set" && !word.starts_with('-') => {
            let tip = "quote a value that contains spaces; to set more keys, use --set KEY VALUE; to pass a \
                       fencing token, write --if-held=FENCE";
            Some(tip.to_owned())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(line: &str) -> String {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let error = tree().try_get_matches_from(&words).unwrap_err();
        explained(error, words).to_string()
    }

    fn says(line: &str, words: &[&str]) {
        let text = said(line);
        for word in words {
            assert!(text.contains(word), "{line}: {word:?} is not in: {text}");
        }
    }

    #[test]
    fn a_usage_error_shows_only_what_the_verb_needs() {
        says("palisade --json --endpoints h:1 retire --by me", &["Usage: palisade retire [OPTIONS] <KEY>\n"]);
        says("palisade --timeout 1s member add", &["Usage: palisade member add [OPTIONS] "]);
    }

    #[test]
    fn the_usage_is_that_of_the_verb_and_not_of_a_key_that_is_called_like_one() {
        for line in
            ["palisade unlock demo", "palisade endpoint status", "palisade --log status frobnicate get"]
        {
            says(line, &["unrecognized subcommand", "Usage: palisade [OPTIONS] <COMMAND>"]);
        }
        says("palisade lock --advisory demo status x", &["Usage: palisade lock "]);
    }

    #[test]
    fn the_value_of_a_global_option_is_skipped_under_each_of_its_names() {
        let mut tree = tree();
        tree.build();
        let options = tree.get_arguments().filter(|option| option.get_action().takes_values());
        for name in options.flat_map(long_names) {
            let words = [format!("--{name}"), "status".to_owned(), "retire".to_owned()];
            assert_eq!(verb_of(&tree, words.into_iter().map(OsString::from)).get_name(), "retire", "{name}");
        }
    }

    #[test]
    fn what_is_called_otherwise_elsewhere_or_misspelt_is_found() {
        for (word, here) in [
            ("unlock", "palisade force-release"),
            ("release", "palisade lock"),
            ("members", "palisade member list"),
            ("endpoint", "palisade status"),
            ("version", "palisade --version"),
            ("drain", "palisade pool drain"),
            ("deadlocks", "palisade status"),
            ("pause", "palisade job pause"),
            ("forget", "palisade retire"),
            ("stauts", "'status'"),
            ("--verison", "'--version'"),
        ] {
            says(&format!("palisade {word}"), &["tip", here]);
        }
        says("palisade lock --nowait --advisory k -- true", &["'--no-wait'"]);
        assert!(!said("palisade lock --nowait --advisory k -- true").contains("-- --nowait"));
    }

    #[test]
    fn a_tip_depends_on_the_command_before_the_unknown_word() {
        for (verbs, words, tip) in AFTER {
            for verb in *verbs {
                words.iter().for_each(|word| says(&format!("palisade {verb} {word} k"), &[tip]));
            }
        }
        assert!(!said("palisade member create").contains("palisade set"));
        assert!(!said("palisade delete --zzz k").contains("-- --zzz"));
    }

    #[test]
    fn every_verb_that_is_recommended_exists_and_none_is_explained_away() {
        let mut tree = tree();
        tree.build();
        for (words, _) in ELSEWHERE {
            assert!(words.iter().all(|word| tree.find_subcommand(word).is_none()), "{words:?}");
        }
        for tip in ELSEWHERE.iter().map(|(_, tip)| tip).chain(AFTER.iter().map(|(.., tip)| tip)) {
            for named in tip.split("`palisade ").skip(1).filter(|named| !named.starts_with("--")) {
                let verb = named.split(['`', ' ']).next().unwrap();
                assert!(tree.find_subcommand(verb).is_some(), "{verb} in: {tip}");
            }
        }
    }

    #[test]
    fn a_command_without_its_dashes_is_told_where_it_belongs() {
        says("palisade lock --advisory demo echo hi", &["after --", "-- echo"]);
        says("palisade elect --value v e echo", &["-- echo"]);
        says("palisade put k v echo", &["-- echo"]);
    }

    #[test]
    fn help_is_a_verb_too() {
        for line in ["palisade help lock", "palisade lock --help"] {
            let error = tree().try_get_matches_from(line.split(' ')).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::DisplayHelp);
            assert!(error.to_string().contains("Usage: palisade lock "), "{line}");
        }
    }
}
