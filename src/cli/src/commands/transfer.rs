//! `transfer`: hands leadership over, in one shard or in many.

mod spread;

use palisade_client::{CallError, ClusterReport, MemberRow, NodeId, Refusal, Suffrage};
use palisade_types::{Explain, ShardId};

use super::each_shard::Chosen;
use super::operator::operator_of;
use crate::args::{Global, ShardsArg, Why};
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::row::Brief;
use clap::Args;
use spread::Seat;

#[derive(Args, Debug)]
pub(crate) struct TransferArgs {
    /// Transfer leadership to the node with this ID [default: any node that can lead].
    #[arg(long, value_name = "NODE", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) to: Option<u32>,
    /// Distribute the shard leaders evenly across the voters, using as few transfers as possible.
    #[arg(long, visible_alias = "rebalance", conflicts_with = "to")]
    pub(crate) spread: bool,
    /// Continue even if the problems in `palisade status` show that this could interrupt the service.
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) shards: ShardsArg,
    #[command(flatten)]
    pub(crate) why: Why,
}

/// Hands leadership over and says who leads then.
pub(crate) async fn run(global: &Global, args: &TransferArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    // A name that is none is told without a cluster.
    operator_of(&client, &args.why.by)?;
    client.shards().await.map_err(|e| no_transfer(&e))?;
    let mut chosen = Chosen::connect(global, client, &args.shards).await?;
    let to = args.to.map(NodeId);
    let mut leaders = vec![to; chosen.count as usize];
    if args.spread {
        let seats = chosen.each(async |shard| chosen.report(shard).await.map(|report| seat(&report))).await?;
        for (shard, leader) in chosen.shards.iter().zip(spread::deal(&seats)) {
            leaders[shard.0 as usize] = leader;
        }
        chosen.may_skip = false;
    }
    let done =
        chosen.each(async |shard| hand_over(&chosen, shard, leaders[shard.0 as usize], args).await).await?;
    match to {
        Some(to) if !done.contains(&true) => {
            let message = format!("node {to} is not a voter in any shard")
                .hint("run `palisade member list` to see the voters");
            Err(Failure::new(exit::REFUSED, message))
        }
        _ => Ok(0),
    }
}

/// Only a leader knows who answers.
fn seat(report: &ClusterReport) -> Seat {
    let can_lead =
        |row: &&MemberRow| row.member.suffrage == Suffrage::Voter && (row.answers || row.behind.is_none());
    Seat {
        leader: report.leader,
        voters: report.members.iter().filter(can_lead).map(|row| row.member.node).collect(),
    }
}

/// False if the shard is left out, because `to` has no vote there.
async fn hand_over(
    chosen: &Chosen<'_>,
    shard: ShardId,
    to: Option<NodeId>,
    args: &TransferArgs,
) -> Result<bool, Failure> {
    let operator = operator_of(&chosen.client(shard), &args.why.by)?.force(args.force);
    let done = match operator.transfer(to, &args.why.reason).await {
        Err(CallError::Refused(Refusal::NotAVoter { .. })) if chosen.may_skip => return Ok(false),
        done => done.map_err(|e| no_transfer(&e))?,
    };
    let leader = done.leader.map_or_else(|| "nobody".to_owned(), |node| format!("node {node}"));
    let text = match done.action {
        Some(action) => format!("{leader} leads in term {} (action {action})", done.term),
        None => format!("{leader} leads in term {}; no transfer was needed", done.term),
    };
    let (node, action) = (done.leader.map(|node| node.0), done.action.map(|action| action.0));
    chosen.say(shard, Brief::Transferred { leader: node, term: done.term.0, action }, text)?;
    match to {
        Some(to) if done.leader != Some(to) => {
            let message =
                format!("the old leader stepped down, but {leader} became the leader instead of node {to}")
                    .hint("retry the transfer");
            Err(Failure::new(exit::REFUSED, message))
        }
        _ => Ok(true),
    }
}

/// Only the leader takes the order, and it may be what cannot be reached.
fn no_transfer(error: &CallError) -> Failure {
    let failure = connect::failure(error);
    if failure.outage.is_none() {
        return failure;
    }
    let hint = "if you cannot reach the leader, send SIGTERM to its process. A leader transfers leadership \
        before it stops";
    connect::failure_saying(error, failure.hint_instead(hint))
}
