//! `palisade acts`: the record of what operators did.

use std::cmp::Reverse;

use clap::Args;
use palisade_client::{ActionRow, OperatorAct, Revision, ShardId};
use palisade_types::{CompactSort, Explain};

use super::reads;
use crate::args::{Global, How, ShardsArg};
use crate::exit::Failure;
use crate::output::row::{in_shard, rows};
use crate::output::table::Table;
use crate::output::time::TimeOfDay;
use crate::output::{self, ActNumbers, Output, act_numbers, columns};
use crate::process;

const PAGE_ROWS: u32 = 1_000;

#[derive(Args, Debug)]
pub(crate) struct ActsArgs {
    /// Start after this revision.
    ///
    /// Each shard has its own revisions. With several shards, also select one shard with --shard.
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    pub(crate) after: u64,
    #[command(flatten)]
    pub(crate) shards: ShardsArg,
    #[command(flatten)]
    pub(crate) how: How,
}

/// What operators did, the oldest first. Each shard has a record, and revisions, of its own.
pub(crate) async fn acts(global: &Global, args: &ActsArgs) -> Result<u8, Failure> {
    let client = reads::client(global, args.how)?;
    let shards = client.shard(args.shards.shard.first().copied().unwrap_or_default()).shards().await?;
    let meant = args.shards.among(shards)?;
    if args.after > 0 && meant.len() > 1 {
        return Err(Failure::usage(
            "--after needs a single shard, because each shard has its own revisions"
                .hint("choose one with --shard"),
        ));
    }
    let (mut out, mut said) = (Output::new(global.json), None);
    let mut all: Vec<(ShardId, ActionRow)> = Vec::new();
    for &shard in &meant {
        let (client, mut next) = (client.shard(shard), Some(Revision(args.after)));
        while let Some(after) = next {
            let page = client.actions(after, PAGE_ROWS).await?;
            reads::say_how(&mut out, page.read, &mut said)?;
            next = page.rows.last().filter(|_| page.more).map(|last| last.revision);
            all.extend(page.rows.into_iter().map(|row| (shard, row)));
        }
    }
    if meant.len() > 1 {
        all.compact_sort_by_key(|(_, row)| Reverse(row.ago_ms));
    }
    if !global.json && process::shows_stdout() {
        let skipped = usize::from(shards == 1);
        let cells = all.iter().map(|(shard, row)| columns::act(*shard, row).split_off(skipped));
        out.lines(Table::fitted(&columns::ACTS[skipped..]).lines(cells.collect()))?;
    } else {
        for (shard, row) in &all {
            let label = if shards > 1 { format!("shard {shard}, ") } else { String::new() };
            out.line(in_shard(ActJson::new(row), *shard, shards), || label + &output::act_text(row))?;
        }
    }
    out.flush()?;
    output::say_if_none(
        global,
        all.is_empty(),
        "this command lists operator actions, such as `force-release` and `evict`",
    );
    Ok(0)
}

rows! {
    struct ActJson(row: &ActionRow) {
        action: u64 = row.revision.0,
        what: &'static str = row.action.verb(),
        session: Option<String> = row.action.act().and_then(OperatorAct::ends).map(|id| id.to_string()),
        key: Option<String> = row.action.key().map(ToString::to_string),
        place: Option<u16> = row.action.place(),
        by: String = row.by.to_string(),
        reason: String = row.reason.to_string(),
        ago_ms: u64 = row.ago_ms,
        time: String = TimeOfDay::ago(row.ago_ms).utc(),
        ..numbers: ActNumbers = row.action.act().map(act_numbers).unwrap_or_default(),
    }
}
