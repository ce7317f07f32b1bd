//! `member add`: the directory of a new member, which joins as a learner.

use palisade_client::{CallError, ClusterReport, MembersError, NodeId};
use palisade_datadir::config::inherit::INHERITED_FILE;
use palisade_datadir::join::{Newcomer, join_shard};
use palisade_datadir::passed::Passed;
use palisade_datadir::shards::shard_dirs;
use palisade_types::members::check_new_id;
use palisade_types::{Diagnostic, Explain, ShardId};
use palisade_wal::IDENTITY_FILE;

use super::{MemberAddArgs, Place, find, first_port, is_voter, refused};
use crate::commands::each_shard::{Chosen, named};
use crate::commands::inherit::Source;
use crate::commands::node::{act_for_node, warn_unless_servable};
use crate::commands::operator::operator_of;
use crate::connect;
use crate::dev::layout::format_failure;
use crate::exit::{self, Failure};
use crate::forming::voters_but;
use crate::output::row::Brief;
use crate::output::{self, remark};

pub(super) async fn run(chosen: &Chosen<'_>, place: Place<'_>, args: &MemberAddArgs) -> Result<(), Failure> {
    let Place { node, address } = place;
    // Of all shards, because a host has one number in all of them.
    let reports = chosen.all_reports().await?;
    let is_repeated = args.dir.join(IDENTITY_FILE).exists();
    check(chosen, place, args, &reports, is_repeated)?;
    let settings = settings(chosen, args).await?;
    act_for_node(&args.dir)?;
    let newcomer =
        Newcomer { node, address: address.to_owned(), listen: args.listen, insecure: args.insecure };
    let dir = args.dir.display();
    let add = async |shard: ShardId| {
        let (report, address) = (&reports[shard.0 as usize], place.of_shard(shard)?);
        let joined =
            join_shard(&args.dir, shard, &report.charter, &voters_but(report, Some(node)), &newcomer);
        let incarnation = joined.map_err(|e| format_failure(&e))?.identity.incarnation;
        let operator = operator_of(&chosen.client(shard), &args.why.by)?;
        let action = operator.add_member(node, incarnation, &address, &args.why.reason).await?;
        let (dir, incarnation) = (dir.to_string(), incarnation.to_string());
        let json = Brief::Added { action: action.0, node: node.0, dir, incarnation };
        if chosen.count > 1 {
            let role = if is_voter(report, node) { "voter" } else { "learner" };
            chosen.say(shard, &json, format!("node {node} is a {role} at {address} (action {action})"))?;
        }
        Ok((json, action))
    };
    let mut added = chosen.each(add).await?;
    settings.map_or(Ok(()), |source| source.hand_to(&args.dir))?;
    warn_unless_servable(&args.dir);
    let mut learns_in = chosen.shards.clone();
    learns_in.retain(|shard| !is_voter(&reports[shard.0 as usize], node));
    let (json, detail, again) = match added.pop().filter(|_| chosen.count == 1) {
        Some((json, action)) => (json, format!("action {action}"), ""),
        None => {
            let shards: Vec<u32> = chosen.shards.iter().map(|shard| shard.0).collect();
            let again =
                if is_repeated { " (restart it if it is already running without these shards)" } else { "" };
            (Brief::AddedToShards { node: node.0, dir: dir.to_string(), shards }, named(&learns_in), again)
        }
    };
    if learns_in.is_empty() {
        let text = format!("{dir}: node {node} of {}, which is already a voter", reports[0].charter.name);
        return output::print(chosen.global, json, text);
    }
    let text = format!(
        "{dir}: node {node} of {}, a learner that does not vote yet ({detail}). Start it with `palisade \
         serve {dir}`{again}, then run `palisade member promote {node}` or `palisade member replace OLD \
         {node}`",
        reports[0].charter.name
    );
    output::print(chosen.global, json, text)
}

/// What the node is to inherit. A repeated command leaves the settings of a node alone, unless it names others.
async fn settings(chosen: &Chosen<'_>, args: &MemberAddArgs) -> Result<Option<Source>, Failure> {
    let given = args.settings.read()?;
    if given.is_some() || args.dir.join(INHERITED_FILE).exists() || !Passed::read(&args.dir).is_new() {
        return Ok(given);
    }
    // The client has just read the members there, so it is connected to the leader.
    let host = match chosen.client(chosen.shards[0]).host_status().await {
        Ok(host) => host,
        Err(CallError::Refused(_)) => return Ok(Some(Source::of("the leader", None))),
        Err(error) => return Err(connect::failure(&error)),
    };
    host.differences.iter().for_each(|difference| remark(format!("warning: {}", difference.text)));
    Ok(Some(Source::of("the leader", host.settings.as_deref())))
}

/// Before anything is written: a number that was given makes a new directory of no use.
fn check(
    chosen: &Chosen<'_>,
    Place { node, address }: Place<'_>,
    args: &MemberAddArgs,
    reports: &[ClusterReport],
    is_repeated: bool,
) -> Result<(), Failure> {
    let refuse = |why: Diagnostic| Err(Failure::new(exit::REFUSED, why));
    let highest = reports.iter().map(|report| report.highest).max().unwrap_or(NodeId(0));
    if node <= highest && !is_repeated {
        return Err(refused(MembersError::Used(highest)));
    }
    check_new_id(node, highest).or_else(|why| refuse(why.explain()))?;
    for (shard, report) in (0..).map(ShardId).zip(reports) {
        for row in &report.members {
            let there = first_port(row, shard);
            if row.member.node == node && there != address {
                return refuse(
                    format!("node {node} is already a member, at {there}")
                        .hint(format!("if the node has moved, run `palisade member move {node}={address}`")),
                );
            }
            // Each shard sees to that among its own members.
            if row.member.node != node && there == address && chosen.count > 1 {
                return Err(refused(MembersError::Twin(row.member.node)));
            }
            // Formatting the directory would fail with the same status, but without a hint.
            if row.member.node != node
                && there == address
                && !is_repeated
                && is_voter(report, row.member.node)
            {
                return Err(Failure::usage(MembersError::Twin(row.member.node)));
            }
        }
    }
    let (dir, next) = (args.dir.display(), highest.0.saturating_add(1));
    let add_new = format!("`palisade member add {next}={address} NEW_DIR`");
    let has = shard_dirs(&args.dir).unwrap_or_default();
    for &shard in &chosen.shards {
        let (report, is_here) = (&reports[shard.0 as usize], has.iter().any(|has| has.shard == shard));
        match find(report, node) {
            None if node > report.highest => {}
            None if chosen.count == 1 => {
                return refuse(
                    format!("node {node}, which used {dir}, was removed from the cluster permanently")
                        .hint(format!("use a new ID and a new directory, as in {add_new}")),
                );
            }
            None => {
                return refuse(
                    format!(
                        "shard {shard} accepts only node IDs above {}, the highest ID that it has used",
                        report.highest
                    )
                    .hint(format!("list only the other shards in --shard, or add a new host as node {next}")),
                );
            }
            Some(_) if is_here || chosen.count == 1 => {}
            // It would come back without the votes and the log that it has promised to keep.
            Some(_) => {
                return refuse(
                    format!("node {node} is a member of shard {shard}, but {dir} has no data for that shard")
                        .hint(format!(
                            "if the data is lost, replace the whole node. Run `palisade member remove \
                             {node}`, and then {add_new}"
                        )),
                );
            }
        }
    }
    Ok(())
}
