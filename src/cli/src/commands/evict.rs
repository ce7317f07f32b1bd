//! `palisade evict`: ends sessions whose processes may still run.

use clap::Args;
use palisade_types::Explain;
use palisade_types::caller::NAME_KINDS;

use super::access;
use super::operator::{AsOf, Words, operator_of, say_all_ended, say_ended, session_id};
use crate::args::{By, Global};
use crate::connect;
use crate::exit::Failure;
use crate::output::{self, remark};

const EVICTION: Words = ("eviction", "evicted");

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("whom").required(true).args(["session", "name"]))]
pub(crate) struct EvictArgs {
    /// The session ID, as `sessions` or `describe` shows it.
    pub(crate) session: Option<String>,
    /// End all sessions and reservations of this authenticated name, such as token:reports.
    ///
    /// Its clients can open new sessions, so first remove the name's permissions from the access policy.
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// End only sessions that were opened at or before this revision [default: the current revision].
    ///
    /// The command prints the revision before it ends any session. To retry an interrupted command without ending newer
    /// sessions, pass that revision. With several shards, give one revision per shard, separated by commas.
    #[arg(long, value_name = "REVISION", conflicts_with = "session", value_delimiter = ',', action = clap::ArgAction::Set)]
    pub(crate) as_of: Vec<u64>,
    /// Record this reason. `palisade acts` shows it.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

/// Ends a session.
pub(crate) async fn evict(global: &Global, args: &EvictArgs) -> Result<u8, Failure> {
    let Some(session) = &args.session else { return evict_name(global, args).await };
    if NAME_KINDS.iter().any(|kind| session.starts_with(kind)) {
        return Err(Failure::usage(
            format!("{session:?} is not a session ID").hint("to end all sessions of a name, use --name"),
        ));
    }
    let session = session_id(session)?;
    let client = connect::client(global)?;
    let done = operator_of(&client, &args.by)?.evict(session, &args.reason).await;
    say_ended(global, &client, session, done).await
}

async fn evict_name(global: &Global, args: &EvictArgs) -> Result<u8, Failure> {
    let caller = access::caller("--name", args.name.as_slice())?;
    let (name, client) = (caller.name(), connect::client(global)?);
    let operator = operator_of(&client, &args.by)?;
    let as_of = AsOf::new(&client, &operator, &args.as_of).await?;
    remark(format!("evicting as of revision {as_of}; to repeat this eviction, add --as-of {as_of}"));
    let report = operator.evict_name(name, &as_of.0, &args.reason).await;
    if say_all_ended(global, report, &as_of, EVICTION)? == 0 {
        remark(
            format!(
                "no session was evicted: {} has no live session that was opened up to that revision. Its \
                 reservations, if any, have ended",
                output::word(name)
            )
            .hint("give the exact name that `palisade sessions` shows, which is the first name of a client"),
        );
    }
    Ok(0)
}
