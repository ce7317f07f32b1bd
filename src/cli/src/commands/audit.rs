//! `palisade audit`: prints who changed what, one JSON object a line.

use palisade_client::{Audit, AuditCursor, AuditError, AuditRow};
use serde_json::{Value, json};

use crate::args::{AuditArgs, Global};
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::time::TimeOfDay;
use crate::output::{self, Output};

/// Prints up to the present, or until signalled or until nobody reads it any more.
pub(crate) async fn run(global: &Global, args: &AuditArgs) -> Result<u8, Failure> {
    tokio::select! {
        end = print(global, args) => end,
        gone = output::reader_gone() => Err(gone),
    }
}

async fn print(global: &Global, args: &AuditArgs) -> Result<u8, Failure> {
    let (mut audit, mut out) = (connect::client(global)?.audit(args.from), Output::new(true));
    // The first answer must come within the timeout, also with --follow.
    let mut next = audit.next().await;
    loop {
        match next.map_err(|error| failure(&error, &audit))? {
            Some((row, cursor)) => out.line(|| row_json(&row, cursor), String::new)?,
            None if args.follow => (),
            None => return Ok(0),
        }
        out.flush()?;
        next = if args.follow { audit.follow().await.map(Some) } else { audit.next().await };
    }
}

fn failure(error: &AuditError, audit: &Audit) -> Failure {
    match error {
        AuditError::Call(error) => connect::failure(error),
        AuditError::Gap { resume, .. } => {
            let shards: Vec<String> = audit.shards_with_gap().iter().map(ToString::to_string).collect();
            let text = match shards.as_slice() {
                [] => error.to_string(),
                [shard] => format!("shard {shard}: {error}"),
                [shard, others @ ..] => {
                    let others = format!("; entries are also missing in shard {}", others.join(", "));
                    exit::before_hints(format!("shard {shard}: {error}"), others)
                }
            };
            let hint = format!("to skip the missing entries and continue, use --from {resume}");
            Failure::new(exit::REFUSED, exit::with_hint(format!("GAP: {text}"), hint))
        }
        _ => Failure::new(exit::REFUSED, error.to_string()),
    }
}

fn row_json(row: &AuditRow, cursor: AuditCursor) -> Value {
    let mut line = json!({
        "revision": row.revision.0,
        "time": row.time.map(|seconds| TimeOfDay::of_seconds(seconds).utc()),
        "what": row.what,
        "owner": row.owner.as_deref(),
        "name": row.by.as_ref().map(|by| by.name.as_str()),
        "from": row.by.as_ref().and_then(|by| by.from.as_deref()),
        "key": row.key.as_deref(),
        "session": row.session.map(|session| session.to_string()),
        "epoch": row.epoch.map(|epoch| epoch.0),
        "detail": row.detail,
        "cursor": cursor.to_string(),
    });
    if let Some(shard) = row.shard {
        line["shard"] = shard.0.into();
    }
    line
}
