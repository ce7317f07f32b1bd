//! `palisade audit`: prints who changed what, one JSON object a line.

use clap::Args;
use palisade_client::{Audit, AuditCursor, AuditError, AuditRow};
use palisade_types::Explain;

use crate::args::Global;
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::Output;
use crate::output::row::rows;
use crate::output::time::TimeOfDay;

#[derive(Args, Debug)]
pub(crate) struct AuditArgs {
    /// Resume after the entry with this cursor [default: start at the oldest available entry].
    #[arg(long, value_name = "CURSOR")]
    pub(crate) from: Option<AuditCursor>,
    /// Keep printing new entries until you stop the command.
    #[arg(long)]
    pub(crate) follow: bool,
}

/// Prints up to the present, or until signalled.
pub(crate) async fn run(global: &Global, args: &AuditArgs) -> Result<u8, Failure> {
    let (mut audit, mut out) = (connect::client(global)?.audit(args.from), Output::new(true));
    // The first answer must come within the timeout, also with --follow.
    let mut next = audit.next().await;
    loop {
        match next.map_err(|error| failure(&error, &audit))? {
            Some((row, cursor)) => out.line(AuditJson::new(&row, cursor), String::new)?,
            None if args.follow => (),
            None => return out.flush().map(|()| 0),
        }
        let row = async { if args.follow { audit.follow().await.map(Some) } else { audit.next().await } };
        next = out.flush_until(row).await?;
    }
}

fn failure(error: &AuditError, audit: &Audit) -> Failure {
    match error {
        AuditError::Call(error) => connect::failure(error),
        AuditError::Gap { resume, .. } => {
            let shards: Vec<String> = audit.shards_with_gap().iter().map(ToString::to_string).collect();
            let text = match shards.as_slice() {
                [] => error.explain(),
                [shard] => error.context(format!("shard {shard}")),
                [shard, others @ ..] => {
                    let others = format!("; entries are also missing in shard {}", others.join(", "));
                    error.context(format!("shard {shard}")).append(others)
                }
            };
            let hint = format!("to skip the missing entries and continue, use --from {resume}");
            Failure::new(exit::REFUSED, text.context("GAP").hint_instead(hint))
        }
        _ => Failure::new(exit::REFUSED, error),
    }
}

rows! {
    struct AuditJson(row: &AuditRow, cursor: AuditCursor) {
        /// The event's position in its shard's log. An operator action precedes the events that it caused, which have
        /// the same revision.
        revision: u64 = row.revision.0,
        /// The time on the leader's clock, in UTC, to the second. Events from different shards are ordered by this
        /// time.
        time: Option<String> = row.time.map(|seconds| TimeOfDay::of_seconds(seconds).utc()),
        /// For sessions: `session-opened`, `session-ended`, or `session-taken-over` if the session continues under
        /// another name. For locks and elections: `granted`, `released`, `elected`, `proclaimed`, `retired`,
        /// `resource-claimed`. For keys: `put`, `deleted`, or `vanished` if the key's session has ended. For notes:
        /// `noted`, `note-removed`. For pools: `pool-resized`, `place-drained`, `place-undrained`. For jobs:
        /// `job-paused`, `job-resumed`, `job-expected`. For the cluster: `access-applied`, `limits-changed`. Any other
        /// operator action has its own name, such as `force-release`.
        what: String = row.what.clone(),
        /// The session's owner. For an operator action, the owner of the session that was ended or lost a lock.
        owner: Option<String> = row.owner.as_deref().map(String::from),
        /// The authenticated name of the operator or client. Without credentials, null or `anonymous`.
        name: Option<String> = row.by.as_ref().map(|by| by.name.to_string()),
        /// The address of that operator or client, or of the proxy that passed the request on.
        from: Option<String> = row.by.as_ref().and_then(|by| by.from.as_deref()).map(String::from),
        /// The key that the event changed.
        key: Option<String> = row.key.as_deref().map(String::from),
        /// The session that the event concerns. Null for a lasting key.
        session: Option<String> = row.session.map(|session| session.to_string()),
        /// The epoch of the grant that the event concerns.
        epoch: Option<u64> = row.epoch.map(|epoch| epoch.0),
        /// Text for people, such as a cause or the reason that an operator gave.
        detail: String = row.detail.clone(),
        /// The value to pass to `--from` to resume after this event.
        cursor: String = cursor.to_string(),
        ?shard: Option<u32> = row.shard.map(|shard| shard.0),
    }
}
