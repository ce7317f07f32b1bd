//! The verbs that take something out of service and return it: `pool drain`, `pool undrain`, `job pause` and `job resume`.

use clap::{Args, Subcommand};
use palisade_client::{CallError, HolderInfo, Refusal, Revision, Standing};
use palisade_types::Explain;
use palisade_types::pool::{PLACE_MARK, place_of};
use serde::Serialize;

use super::expect::ExpectArgs;
use super::operator::operator_of;
use crate::args::{By, Global, Why};
use crate::connect::{self, advice};
use crate::exec::hold::holder_now;
use crate::exit::{self, Failure};
use crate::output::row::{Brief, merged, rows};
use crate::output::{self, HolderJson, holder_text};

#[derive(Args, Debug)]
pub(crate) struct PlaceArgs {
    /// The key of the pool, or the key of one place, such as 'gpus#0'.
    pub(crate) key: String,
    /// The number of the place, starting at 0.
    pub(crate) place: Option<u16>,
}

#[derive(Args, Debug)]
pub(crate) struct JobArgs {
    #[command(subcommand)]
    pub(crate) verb: JobVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum JobVerb {
    /// Prevent new runs of a job.
    ///
    /// A run that has already started continues. Until you run `job resume`, `once` prints the reason and exits with 75
    /// instead of running the job.
    Pause {
        /// The key of the job.
        key: String,
        /// Record this reason. `once`, `jobs` and the audit log show it.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        by: By,
    },
    /// Allow a paused job to run again.
    ///
    /// This command does not start a run. To catch up on a missed slot, pass the slot's name to `once --slot`.
    Resume {
        /// The key of the job.
        key: String,
        #[command(flatten)]
        why: Why,
    },
    /// Declare when a job must run, so that a missed run is reported.
    ///
    /// `once --schedule` stores its schedule automatically. Use this command for a job that has `--slot` or has never run,
    /// or to set a grace. The next run with --schedule replaces everything except the grace.
    Expect(ExpectArgs),
}

pub(crate) async fn drain(global: &Global, args: &PlaceArgs, reason: &str, by: &By) -> Result<u8, Failure> {
    let ((pool, place), client) = (pool_and_place(args)?, connect::client(global)?);
    let key = format!("{pool}{PLACE_MARK}{place}");
    let revision = judged(&key, operator_of(&client, by)?.drain(pool, place, reason).await)?;
    let row = Brief::Drained { key: pool, place, drained: true, revision: revision.0 };
    // `operate` alone does not allow this read.
    let holder = client.describe(&key).await.map(|answer| answer.value.holders.into_iter().next());
    let rest = match &holder {
        Ok(None) => "nobody holds it".to_owned(),
        Ok(Some(holder)) if holder.standing == Standing::Live => {
            format!("its holder keeps it until it finishes: {}", holder_text(holder))
        }
        Ok(Some(holder)) => format!("it is still held by {}", holder_text(holder)),
        Err(error) => {
            format!("any current holder keeps the place until it finishes. Cannot read the holder: {error}")
        }
    };
    let row = merged(row, holder.ok().map(|holder| HeldJson::new(holder.as_ref())));
    say(global, row, revision, &format!("{key} is drained"), &rest)
}

pub(crate) async fn undrain(global: &Global, args: &PlaceArgs, why: &Why) -> Result<u8, Failure> {
    let ((pool, place), client) = (pool_and_place(args)?, connect::client(global)?);
    let key = format!("{pool}{PLACE_MARK}{place}");
    let revision = judged(&key, operator_of(&client, &why.by)?.undrain(pool, place, &why.reason).await)?;
    let row = Brief::Drained { key: pool, place, drained: false, revision: revision.0 };
    say(global, row, revision, &format!("{key} is in service"), "")
}

pub(crate) async fn job(global: &Global, args: &JobArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    match &args.verb {
        JobVerb::Pause { key, reason, by } => {
            let revision = judged(key, operator_of(&client, by)?.pause(key, reason).await)?;
            let holder = holder_now(global, &client, key).await;
            let rest =
                holder.as_ref().map(|it| format!("the run in progress continues: {}", holder_text(it)));
            let row = Brief::Paused { key, paused: true, revision: revision.0 };
            let row = merged(row, holder.map(|holder| HeldJson::new(Some(&holder))));
            say(global, row, revision, &format!("{key} is paused"), &rest.unwrap_or_default())
        }
        JobVerb::Expect(args) => super::expect::run(global, &client, args).await,
        JobVerb::Resume { key, why } => {
            let revision = judged(key, operator_of(&client, &why.by)?.resume(key, &why.reason).await)?;
            let row = Brief::Paused { key, paused: false, revision: revision.0 };
            say(global, row, revision, &format!("{key} is resumed"), "it runs when a host next starts it")
        }
    }
}

rows! {
    struct HeldJson(holder: Option<&HolderInfo>) {
        holder: Option<HolderJson> = holder.map(HolderJson::new),
    }
}

fn pool_and_place(PlaceArgs { key, place }: &PlaceArgs) -> Result<(&str, u16), Failure> {
    let given = place.map(|place| (key.as_str(), place));
    given.or_else(|| place_of(key)).ok_or_else(|| {
        Failure::usage(
            format!("no place was given for the pool {key}")
                .hint("put the place number after the pool, as in `gpus 0`"),
        )
    })
}

pub(super) fn judged(key: &str, done: Result<Revision, CallError>) -> Result<Revision, Failure> {
    done.map_err(|error| match &error {
        CallError::Refused(Refusal::BadRequest { reason }) if !error.is_not_allowed() => {
            Failure::new(exit::REFUSED, reason.context(key))
        }
        CallError::Unavailable { .. } => {
            let message = advice::text(&error).hint("the action may have taken effect. It is safe to retry");
            connect::failure_saying(&error, message)
        }
        _ => connect::failure(&error),
    })
}

/// Prints what is so now, and what else there is to know.
pub(super) fn say(
    global: &Global,
    row: impl Serialize,
    revision: Revision,
    state: &str,
    rest: &str,
) -> Result<u8, Failure> {
    let separator = if rest.is_empty() { "" } else { "; " };
    output::conclude(global, row, format!("{state} (revision {revision}){separator}{rest}"))
}
