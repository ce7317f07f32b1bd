//! Arguments and variables that are valid, but probably do not do what the user meant.

use std::ffi::OsString;

use clap::Command;
use palisade_datadir::{config, directory, spelling};
use palisade_types::{Diagnostic, Explain};

use super::Verb;
use crate::args::variable;
use crate::commands::pool::{PoolArgs, PoolVerb};
use crate::output::{last_argument, word};

const PREFIX: &str = "PALISADE_";
/// The variables that are not options and not keys of the configuration.
const OF_CLIENTS: [&str; 2] = ["CLUSTER_ID", "STANDBYS"];
const OF_NODES: [&str; 7] =
    ["CLUSTER_NAME", "NODE", "REPLACE", "SHARDS", "SUSPENDED", "CONTAINER", "DEFAULT_CORES"];
/// The client libraries read the first of these variables, and `palisade lock` sets the others for its command.
const OF_OTHERS: [&str; 6] = ["TOKEN", "KEY", "SESSION", "FENCE", "PLACE", "SLOT"];
/// A name that ends in one of these words is more likely a script's own than a typo, as `CLUSTER_IP` and `MODE` are.
const OWN_ENDINGS: [&str; 8] = ["IP", "UID", "DIR", "URL", "HOST", "PORT", "MODE", "CODE"];
/// Running without these settings of a node does no harm.
const HARMLESS: [&str; 5] = ["LOG", "IO", "ADMINS", "CONTAINER", "DEFAULT_CORES"];
/// A formatted directory has these values.
const OF_FORMATS: [&str; 4] = ["CLUSTER_NAME", "NODE", "PEERS", "SHARDS"];

/// A variable that resembles one that the command reads and that is not set. Both names lack their prefix.
pub(super) struct Misspelled {
    typed: String,
    meant: String,
    value: String,
}

impl Misspelled {
    pub(super) fn warning(&self) -> Diagnostic {
        format!("the variable {PREFIX}{} is ignored", self.typed)
            .hint(format!("did you mean {PREFIX}{}?", self.meant))
    }

    pub(super) fn error(&self) -> Diagnostic {
        format!("unknown variable {PREFIX}{}", self.typed)
            .hint(format!("did you mean {PREFIX}{}?", self.meant))
            .hint("if the variable is your own, rename it, or unset it for this command")
    }

    /// Whether the command would run without a setting that it was meant to have, and could do harm. `has_option` says
    /// whether the option with an ID has a value that is not its default.
    pub(super) fn is_unsafe(&self, verb: &Verb, has_option: impl Fn(&str) -> bool) -> bool {
        let (meant, key) = (self.meant.as_str(), self.meant.to_ascii_lowercase());
        let ending = self.typed.rsplit('_').next().unwrap_or_default();
        if OWN_ENDINGS.contains(&ending) && !meant.ends_with(ending) {
            return false;
        }
        let is_of_node = !HARMLESS.contains(&meant)
            && (OF_NODES.contains(&meant) || config::key_names().any(|it| it == key));
        let in_directory = |dir| {
            config::files_have(dir, &key, &self.value)
                || OF_FORMATS.contains(&meant) && directory::peek_identity(dir).is_ok()
        };
        let option = if meant == "CLUSTER_NAME" { "cluster" } else { &key };
        let lacks_own = |prefix| key.strip_prefix(prefix).is_some_and(|option| !has_option(option));
        let has_tls = || ["credentials", "authorities"].into_iter().any(&has_option);
        let is_of_client = match meant {
            "CLUSTER_ID" => true,
            "ENDPOINTS" => !has_option("endpoints"),
            "CREDENTIALS" => !has_tls(),
            "AUTHORITIES" | "CERTIFICATE" | "CERTIFICATE_KEY" => {
                !has_option(option) && !has_option("credentials")
            }
            "TOKEN_FILE" => !has_option(option) && variable("PALISADE_TOKEN").is_none(),
            _ => false,
        };
        match verb {
            Verb::Serve(args) => is_of_node && !in_directory(&args.dir),
            Verb::Format(_) | Verb::Restore(_) => is_of_node && !has_option(option),
            Verb::Dev(args) => is_of_node && !args.temporary && !OF_FORMATS.contains(&meant),
            Verb::Proxy(_) => is_of_client || lacks_own("proxy_"),
            Verb::Gate(_) => is_of_client || lacks_own("gate_"),
            Verb::Backup(args) => is_of_client && args.offline.is_none() && !args.verify,
            // These connect to no cluster of the user's.
            Verb::Certs(_)
            | Verb::Doctor(_)
            | Verb::Log(_)
            | Verb::Sql(_)
            | Verb::Completions(_)
            | Verb::ManPages(_)
            | Verb::Demo
            | Verb::DemoWorker(_) => false,
            _ => is_of_client,
        }
    }
}

/// The variables of the global options and of the subcommands among `words`, without their prefix.
pub(super) fn option_variables(command: &Command, words: &[OsString]) -> Vec<String> {
    let own = command.get_arguments().filter_map(|arg| arg.get_env()?.to_str()?.strip_prefix(PREFIX));
    let named = command.get_subcommands().filter(|verb| words.iter().any(|word| word == verb.get_name()));
    own.map(str::to_owned).chain(named.flat_map(|verb| option_variables(verb, words))).collect()
}

/// Scripts and Kubernetes set their own variables with our prefix. A variable is therefore reported only if it resembles
/// one that this command reads and that is not set.
pub(super) fn misspelled_variables(verb: &Verb, mut known: Vec<String>) -> Vec<Misspelled> {
    known.extend(OF_CLIENTS.map(str::to_owned));
    if matches!(verb, Verb::Serve(_) | Verb::Format(_) | Verb::Restore(_) | Verb::Dev(_)) {
        known.extend(config::key_names().chain(OF_NODES).map(str::to_ascii_uppercase));
    }
    let misspelled = |(name, value): (OsString, OsString)| {
        let typed = name.to_str()?.strip_prefix(PREFIX)?;
        if value.is_empty() || OF_OTHERS.contains(&typed) || known.iter().any(|name| name == typed) {
            return None;
        }
        let meant = spelling::nearest(typed, known.iter().map(String::as_str))?.to_owned();
        let value = value.to_string_lossy().into_owned();
        variable(&format!("{PREFIX}{meant}")).is_none().then(|| Misspelled {
            typed: typed.to_owned(),
            meant,
            value,
        })
    };
    std::env::vars_os().filter_map(misspelled).collect()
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
