//! The arguments of `access` and `audit`.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use palisade_client::{AuditCursor, Verb};

#[derive(Args, Debug)]
pub(crate) struct AccessArgs {
    #[command(subcommand)]
    pub(crate) verb: AccessVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum AccessVerb {
    /// Print the access document in the form that `apply` reads.
    Show,
    /// Check a document for mistakes. It needs no cluster.
    Check {
        /// The document in TOML, or - for stdin.
        file: PathBuf,
    },
    /// Replace the access document.
    ///
    /// From then on, everything that it does not allow is refused.
    Apply {
        /// The document in TOML, or - for stdin.
        file: PathBuf,
        /// Replace only the document of this revision; 0 if there must be none [default: the present one].
        #[arg(long, value_name = "N")]
        if_revision: Option<u64>,
    },
    /// Say whether a name has a right, and by which rule.
    Test(AccessTestArgs),
    /// Print the names that this client's credentials prove.
    Whoami,
}

#[derive(Args, Debug)]
pub(crate) struct AccessTestArgs {
    /// The name, such as cn:reports. Repeat it for a client with several.
    #[arg(long = "as", value_name = "WHO", required = true)]
    pub(crate) who: Vec<String>,
    /// The right.
    #[arg(value_parser = verbs())]
    pub(crate) verb: Verb,
    /// The key [default: all keys].
    pub(crate) key: Option<String>,
    /// Test this document, without a cluster [default: the one in force].
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
}

fn verbs() -> impl TypedValueParser<Value = Verb> {
    let words = PossibleValuesParser::new(Verb::ALL.iter().map(|verb| verb.word()));
    words.try_map(|word| Verb::parse(&word).ok_or("it is no verb"))
}

#[derive(Args, Debug)]
pub(crate) struct AuditArgs {
    /// Resume after the line with this cursor [default: the oldest change that is kept].
    #[arg(long, value_name = "CURSOR")]
    pub(crate) from: Option<AuditCursor>,
    /// Keep printing changes until signalled.
    #[arg(long)]
    pub(crate) follow: bool,
}
