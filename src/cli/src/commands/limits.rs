//! `palisade limits`: shows and changes the limits of the cluster.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use palisade_client::{
    Client, ClusterLimit, LimitChanges, LimitRow, LimitsReport, Reason, Revision, ShardId,
};
use palisade_types::Explain;

use super::usage;
use crate::args::{Global, change};
use crate::connect::{self, shards};
use crate::exit::Failure;
use crate::output::row::{Brief, rows};
use crate::output::{self, remark};

#[derive(Args, Debug)]
pub(crate) struct LimitsArgs {
    #[command(subcommand)]
    pub(crate) verb: Option<LimitsVerb>,
}

#[derive(Subcommand, Debug)]
pub(crate) enum LimitsVerb {
    /// Change limits on a running cluster.
    ///
    /// Lowering a limit does not remove anything that already exists.
    Set {
        /// The name of a limit, as `palisade limits` prints it, and a value such as 1000000, 1M, 4GiB or 10m.
        #[arg(value_name = "NAME=VALUE", required = true, value_parser = change)]
        values: Vec<(ClusterLimit, u64)>,
        /// Change the limits only if they have this revision [default: their current revision].
        #[arg(long, value_name = "N")]
        if_revision: Option<u64>,
    },
}

pub(crate) async fn run(global: &Global, args: LimitsArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let all = shards::limits(&client).await?;
    let report = fullest(&all);
    match args.verb {
        None => {
            if !global.json {
                show_warnings(&client, all.len() as u32).await;
            }
            show(global, &report, &all)
        }
        Some(LimitsVerb::Set { values, if_revision }) => {
            let changes = LimitChanges::new(values).map_err(Failure::usage)?;
            let were_unlike = !shards::differing_limits(&all).is_empty();
            let expected = if_revision.map_or(report.revision, Revision);
            set(global, &client, (&report, were_unlike), &changes, expected).await
        }
    }
}

/// The shares of `state-bytes` for lasting keys, notes and jobs have no rows. Only the nodes' warnings tell when one runs
/// out.
async fn show_warnings(client: &Client, count: u32) {
    let (mut warnings, mut is_near_limit) = (Vec::new(), false);
    for shard in (0..count).map(ShardId) {
        let Ok(health) = client.shard(shard).health().await else { continue };
        is_near_limit |= health.problems.iter().any(|it| it.reason == Reason::Limit);
        warnings.extend(health.warning.map(|it| (shard, it.text.context("warning"))));
    }
    shards::told(count, warnings).iter().for_each(remark);
    if is_near_limit {
        usage::say_largest_users(client).await;
    }
}

/// The limits of shard 0, each with the highest use in any shard: they count in each by itself.
fn fullest(all: &[(ShardId, LimitsReport)]) -> LimitsReport {
    let mut report = all[0].1.clone();
    for (_, other) in all {
        report.rows.iter_mut().zip(&other.rows).for_each(|(row, other)| row.used = row.used.max(other.used));
    }
    report
}

fn show(global: &Global, report: &LimitsReport, all: &[(ShardId, LimitsReport)]) -> Result<u8, Failure> {
    let (mut row, mut text) = (LimitsJson::new(report), table(report));
    if all.len() > 1 {
        shards::differing_limits(all).iter().for_each(|it| remark(it.context("warning")));
        row.shards = all.iter().map(|(_, report)| LimitsJson::new(report)).collect();
        text += &format!(
            "\neach limit applies to each of the {} shards separately; IN USE shows the fullest shard",
            all.len()
        );
    }
    output::conclude(global, row, text)
}

async fn set(
    global: &Global,
    client: &Client,
    (before, were_unlike): (&LimitsReport, bool),
    changes: &LimitChanges,
    expected: Revision,
) -> Result<u8, Failure> {
    let retry = format!("the limits may have been changed. Retry with --if-revision {expected}");
    let revision = client.set_limits(changes.clone(), expected).await;
    let revision = revision.map_err(|error| connect::change_failure(&error, "", &retry))?;
    let mut values = Vec::new();
    for (limit, value) in changes.iter() {
        let row = before.rows.iter().find(|row| row.limit == limit);
        if limit == ClusterLimit::TtlMax && row.is_some_and(|row| row.value < value || were_unlike) {
            remark(
                "a restore of an earlier backup would not wait for the longer leases"
                    .hint("take a new backup now with `palisade backup`"),
            );
        }
        if let Some(used) = row.and_then(|row| row.used).filter(|used| *used > value) {
            remark(format!("{limit}: {} in use, which is above the new limit", shown(limit, used)));
        }
        values.push(format!("{limit} {}", shown(limit, value)));
    }
    let changed = revision != before.revision || were_unlike;
    let verdict = if changed { "changed" } else { "unchanged" };
    let text = format!("{verdict}: {}; revision {revision}", values.join(", "));
    output::conclude(global, Brief::Applied { revision: revision.0, changed }, text)
}

rows! {
    struct LimitsJson(report: &LimitsReport) {
        revision: u64 = report.revision.0,
        limits: BTreeMap<String, LimitJson> =
            report.rows.iter().map(|row| (row.limit.word().replace('-', "_"), LimitJson::new(row))).collect(),
        #[serde(skip_serializing_if = "Vec::is_empty")]
        shards: Vec<LimitsJson> = Vec::new(),
    }

    struct LimitJson(row: &LimitRow) {
        value: u64 = row.value,
        used: Option<u64> = row.used,
        min: u64 = *row.limit.bounds().start(),
        max: u64 = *row.limit.bounds().end(),
    }
}

fn table(report: &LimitsReport) -> String {
    let line =
        |cells: [&str; 4]| format!("{:<16} {:>12} {:>12} {:>12}\n", cells[0], cells[1], cells[2], cells[3]);
    let mut text = line(["LIMIT", "IN USE", "VALUE", "AT MOST"]);
    for &LimitRow { limit, value, used, .. } in &report.rows {
        let used = used.map_or_else(|| "-".to_owned(), |used| shown(limit, used));
        text += &line([limit.word(), &used, &shown(limit, value), &shown(limit, *limit.bounds().end())]);
    }
    text + &format!("revision {}", report.revision)
}

/// A value as `limits set` takes it.
fn shown(limit: ClusterLimit, value: u64) -> String {
    if limit == ClusterLimit::StateBytes { output::size(value) } else { limit.spell(value) }
}
