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
    /// Print the access policy, in the format that `apply` reads.
    Show,
    /// Validate a policy file. You do not need a running cluster.
    Check {
        /// The policy file in TOML, or `-` for stdin.
        file: PathBuf,
    },
    /// Replace the access policy.
    ///
    /// The cluster then rejects every request that the new policy does not allow. The command prints the added and
    /// removed rules and limits to stderr, and warns of each live name that loses permissions. It refuses a file that
    /// could undo a change that you have not seen.
    Apply {
        /// The policy file in TOML, or `-` for stdin.
        file: PathBuf,
        /// Replace the policy only if it has this revision, whoever changed it last.
        ///
        /// Use 0 to require that the cluster has no policy yet.
        #[arg(long, value_name = "N")]
        if_revision: Option<u64>,
        /// Show what would change, and apply nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Show whether a client has a permission, and which rule decides.
    ///
    /// The command also prints the quotas of the client and of the key to stderr.
    Test(AccessTestArgs),
    /// Print the names that this client is authenticated as.
    Whoami,
    /// Add, rotate, revoke or list the tokens that are stored in the access policy.
    #[command(subcommand)]
    Token(TokenVerb),
}

#[derive(Subcommand, Debug)]
pub(crate) enum TokenVerb {
    /// Create a token that all nodes accept.
    ///
    /// The name's other tokens stay valid. To rotate without a gap, add a token, give it to the clients, and run
    /// `revoke --old`.
    Add(NewTokenArgs),
    /// Create a token, and immediately revoke the name's other tokens.
    Rotate(NewTokenArgs),
    /// Revoke the tokens of a name, also those in token files, and close their connections.
    Revoke {
        /// The client's name, with or without `token:`.
        name: String,
        /// Keep the name's newest token.
        #[arg(long)]
        old: bool,
    },
    /// List the names that have tokens, in the policy or in a node's token file.
    List,
}

#[derive(Args, Debug)]
pub(crate) struct NewTokenArgs {
    /// The client's name, which becomes token:NAME.
    pub(crate) name: String,
    /// The file to write the token to. The file is never overwritten.
    pub(crate) file: PathBuf,
    /// Store the token that FILE already contains, instead of creating one.
    #[arg(long)]
    pub(crate) existing: bool,
}

#[derive(Args, Debug)]
pub(crate) struct AccessTestArgs {
    /// Test the client with this name, such as cn:reports. Repeat the option if the client has several names.
    #[arg(long = "as", value_name = "NAME", required = true)]
    pub(crate) who: Vec<String>,
    /// The permission to test.
    #[arg(value_name = "PERMISSION", value_parser = verbs())]
    pub(crate) verb: Verb,
    /// The key [default: all keys].
    pub(crate) key: Option<String>,
    /// Test this policy file, without a cluster [default: the cluster's current policy].
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
}

fn verbs() -> impl TypedValueParser<Value = Verb> {
    let words = PossibleValuesParser::new(Verb::ALL.iter().map(|verb| verb.word()));
    words.try_map(|word| Verb::parse(&word).ok_or("unknown permission"))
}

#[derive(Args, Debug)]
pub(crate) struct AuditArgs {
    /// Resume after the entry with this cursor [default: start at the oldest available entry].
    #[arg(long, value_name = "CURSOR")]
    pub(crate) from: Option<AuditCursor>,
    /// Keep printing new entries until you stop the command.
    #[arg(long)]
    pub(crate) follow: bool,
}
