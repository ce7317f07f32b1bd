//! Warnings about arguments and variables that are valid, but probably do not do what the user meant.

use std::ffi::OsString;

use clap::Command;
use palisade_datadir::{config, spelling};
use palisade_types::{Diagnostic, Explain};

use super::{PoolArgs, PoolVerb, Verb, variable};
use crate::output::{last_argument, word};

const PREFIX: &str = "PALISADE_";
/// The variables that are not options and not keys of the configuration.
const OF_CLIENTS: [&str; 2] = ["CLUSTER_ID", "STANDBYS"];
const OF_NODES: [&str; 7] =
    ["CLUSTER_NAME", "NODE", "REPLACE", "SHARDS", "SUSPENDED", "CONTAINER", "DEFAULT_CORES"];
/// The client libraries read this variable, whose name resembles `TOKENS` and `TOKEN_FILE`.
const OF_LIBRARIES: &str = "TOKEN";

/// The variables of the global options and of the subcommands among `words`, without their prefix.
pub(super) fn option_variables(command: &Command, words: &[OsString]) -> Vec<String> {
    let own = command.get_arguments().filter_map(|arg| arg.get_env()?.to_str()?.strip_prefix(PREFIX));
    let named = command.get_subcommands().filter(|verb| words.iter().any(|word| word == verb.get_name()));
    own.map(str::to_owned).chain(named.flat_map(|verb| option_variables(verb, words))).collect()
}

/// Scripts and Kubernetes set their own variables with our prefix. A variable is therefore reported only if it resembles
/// one that this command reads and that is not set.
pub(super) fn misspelled_variables(verb: &Verb, mut known: Vec<String>) -> Vec<Diagnostic> {
    known.extend(OF_CLIENTS.map(str::to_owned));
    if matches!(verb, Verb::Serve(_) | Verb::Format(_) | Verb::Restore(_) | Verb::Dev(_)) {
        known.extend(config::key_names().chain(OF_NODES).map(str::to_ascii_uppercase));
    }
    let warning = |(name, value): (OsString, OsString)| {
        let typed = name.to_str()?.strip_prefix(PREFIX)?;
        if value.is_empty() || typed == OF_LIBRARIES || known.iter().any(|name| name == typed) {
            return None;
        }
        let meant = format!("{PREFIX}{}", spelling::nearest(typed, known.iter().map(String::as_str))?);
        let warning =
            format!("the variable {PREFIX}{typed} is ignored").hint(format!("did you mean {meant}?"));
        variable(&meant).is_none().then_some(warning)
    };
    std::env::vars_os().filter_map(warning).collect()
}

/// Reports a key prefix that was probably meant as a subcommand or a pattern.
pub(super) fn odd_prefix(verb: &Verb) -> Option<Diagnostic> {
    let (command, prefix) = match verb {
        Verb::Locks(args) => ("locks", &args.prefix),
        Verb::Jobs(args) => ("jobs", &args.list.prefix),
        Verb::Ls(args) => ("ls", &args.prefix),
        Verb::Watch(args) if !args.key => ("watch", &args.prefix),
        Verb::Pool(PoolArgs { verb: PoolVerb::List(args) }) => ("pool list", &args.prefix),
        _ => return None,
    };
    let (mistaken_for, meant) = match prefix.strip_suffix('*') {
        Some("") => ("pattern", String::new()),
        Some(stem) => ("pattern", format!(" {}", last_argument(stem))),
        None if ["list", "ls"].contains(&prefix.as_str()) => ("subcommand", String::new()),
        None => return None,
    };
    Some(
        format!("{} is read as a key prefix, not as a {mistaken_for}", word(prefix))
            .hint(format!("did you mean `palisade {command}{meant}`?")),
    )
}
