//! `member`: who belongs to the cluster, and who comes and goes.

mod add;
mod arrival;
mod change;
mod history;
mod learner;
mod precheck;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use palisade_client::{CallError, ClusterReport, MemberRow, MembersError, NodeId, Refusal, Suffrage};
use palisade_types::shards::{node_address, shard_address};
use palisade_types::{Explain, ShardId, address};

use super::each_shard::Chosen;
use super::inherit::SettingsArg;
use super::operator::operator_of;
use crate::args::{Global, ShardsArg, Why};
use crate::connect;
use crate::exit::Failure;
use crate::output::remark;
use crate::output::row::{Brief, rows};

#[derive(Args, Debug)]
pub(crate) struct MemberArgs {
    #[command(subcommand)]
    pub(crate) verb: MemberVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum MemberVerb {
    /// List the members, whether they vote, and how far they lag behind the leader.
    List(ShardsArg),
    /// Add a node. Run this command on the new node's host.
    ///
    /// The command creates the node's data directory with the leader's settings. The node joins as a learner, which
    /// receives the log but does not vote. It is safe to run the command again. With --shard, the node hosts only the
    /// given shards.
    Add(MemberAddArgs),
    /// Record the new address of a node.
    ///
    /// Clients, and nodes that join later, learn only this address. Nodes also try the addresses in their own
    /// palisade.toml.
    Move {
        /// The member's ID, and the address at which other nodes and clients reach it.
        #[arg(value_name = "ID=HOST:PORT")]
        node: String,
        /// Record the address without checking that the node answers there.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        shards: ShardsArg,
        #[command(flatten)]
        why: Why,
    },
    /// Make a learner a voter once it has caught up.
    Promote {
        /// The learner's node ID.
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        node: u32,
        /// Continue even if the problems in `palisade status` show that this could interrupt the service.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        shards: ShardsArg,
        #[command(flatten)]
        why: Why,
    },
    /// Remove a node permanently. Its ID cannot be reused.
    Remove {
        /// The member's node ID.
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        node: u32,
        /// Continue even if the problems in `palisade status` show that this could interrupt the service.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        shards: ShardsArg,
        #[command(flatten)]
        why: Why,
    },
    /// Replace a voter with a learner, once the learner has caught up.
    ///
    /// The old voter is removed permanently.
    Replace {
        /// The node ID of the voter to remove.
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        old: u32,
        /// The node ID of the learner to promote.
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        new: u32,
        /// Continue even if the problems in `palisade status` show that this could interrupt the service.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        shards: ShardsArg,
        #[command(flatten)]
        why: Why,
    },
}

#[derive(Args, Debug)]
pub(crate) struct MemberAddArgs {
    /// The new node's ID and address. The ID must be higher than every ID that the cluster has used.
    #[arg(value_name = "ID=HOST:PORT")]
    pub(crate) node: String,
    /// The data directory. It must be missing, empty, or left over from an interrupted `member add`.
    pub(crate) dir: PathBuf,
    /// Listen on this address [default: the node's address].
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: Option<std::net::SocketAddr>,
    /// Allow listening on a non-loopback address without requiring TLS.
    #[arg(long)]
    pub(crate) insecure: bool,
    #[command(flatten)]
    pub(crate) settings: SettingsArg,
    #[command(flatten)]
    pub(crate) shards: ShardsArg,
    #[command(flatten)]
    pub(crate) why: Why,
}

pub(crate) async fn run(global: &Global, args: MemberArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let choose = async |shards| Chosen::connect(global, client, shards).await;
    let change = |come: Option<&u32>, go: Option<&u32>, force: &bool| change::Change {
        come: come.copied().map(NodeId),
        go: go.copied().map(NodeId),
        is_forced: *force,
    };
    match &args.verb {
        MemberVerb::List(shards) => list(&choose(shards).await?).await,
        MemberVerb::Add(args) => {
            let place = Place::read(&args.node)?;
            add::run(&choose(&args.shards).await?, place, args).await
        }
        MemberVerb::Move { node, force, shards, why } => {
            let place = Place::read(node)?;
            relocate(&choose(shards).await?, place, *force, why).await
        }
        MemberVerb::Promote { node, force, shards, why } => {
            change(Some(node), None, force).run(&choose(shards).await?, why).await
        }
        MemberVerb::Remove { node, force, shards, why } => {
            change(None, Some(node), force).run(&choose(shards).await?, why).await
        }
        MemberVerb::Replace { old, new, .. } if old == new => Err(Failure::usage(
            format!("node {old} cannot replace itself")
                .hint("name the old voter first, and then the new learner"),
        )),
        MemberVerb::Replace { old, new, force, shards, why } => {
            change(Some(new), Some(old), force).run(&choose(shards).await?, why).await
        }
    }?;
    Ok(0)
}

async fn list(chosen: &Chosen<'_>) -> Result<(), Failure> {
    let list = async |shard| {
        let report = chosen.report(shard).await?;
        report.members.iter().try_for_each(|row| {
            let leads = report.leader == Some(row.member.node);
            chosen.say(shard, MemberJson::new(row, leads), row_text(row, leads))
        })
    };
    chosen.each(list).await.map(drop)
}

fn votes(suffrage: Suffrage) -> &'static str {
    match suffrage {
        Suffrage::Learner => "learner",
        Suffrage::Voter => "voter",
        Suffrage::Incoming => "coming in",
        Suffrage::Outgoing => "going",
    }
}

rows! {
    struct MemberJson(row: &MemberRow, leads: bool) {
        node: u32 = row.member.node.0,
        address: String = row.member.address.to_string(),
        suffrage: &'static str = votes(row.member.suffrage),
        leads: bool = leads,
        behind: Option<u64> = row.behind,
        answers: bool = row.answers,
        incarnation: String = row.member.incarnation.to_string(),
    }
}

fn row_text(row: &MemberRow, leads: bool) -> String {
    let state = match (leads, row.behind, row.answers) {
        (true, ..) => "leads".to_owned(),
        // Only a leader knows.
        (false, None, _) => String::new(),
        (false, Some(behind), false) => format!("does not answer; {behind} commands behind"),
        (false, Some(behind), true) => format!("{behind} commands behind"),
    };
    let member = &row.member;
    format!("node {:<4} {:<28} {:<10} {state}", member.node, member.address.as_str(), votes(member.suffrage))
}

/// A node, and the address of its first port.
#[derive(Clone, Copy)]
struct Place<'a> {
    node: NodeId,
    address: &'a str,
}

impl Place<'_> {
    /// Reads `ID=HOST:PORT`.
    fn read(text: &str) -> Result<Place<'_>, Failure> {
        let (node, address) = text
            .split_once('=')
            .and_then(|(id, address)| Some((id.trim().parse().ok()?, address.trim())))
            .ok_or_else(|| {
                Failure::usage(format!("invalid node {text:?}").hint("write it as ID=HOST:PORT"))
            })?;
        address::check(address)
            .map_err(|why| Failure::usage(why.context(format!("invalid address {address:?}"))))?;
        Ok(Place { node: NodeId(node), address })
    }

    /// Where one of its shards listens. The first port stays as it was spelled.
    fn of_shard(self, shard: ShardId) -> Result<String, Failure> {
        let address =
            if shard.0 == 0 { Some(self.address.to_owned()) } else { shard_address(self.address, shard) };
        address.ok_or_else(|| {
            Failure::usage(
                format!(
                    "the port of {} is too high: shard {shard} listens on that port plus {shard}",
                    self.address
                )
                .hint("choose a lower port"),
            )
        })
    }
}

/// The first port of a member of a shard, which is how users name a node.
fn first_port(row: &MemberRow, shard: ShardId) -> String {
    let address = row.member.address.as_str();
    node_address(address, shard).filter(|_| shard.0 > 0).unwrap_or_else(|| address.to_owned())
}

fn find(report: &ClusterReport, node: NodeId) -> Option<&MemberRow> {
    report.members.iter().find(|row| row.member.node == node)
}

fn is_voter(report: &ClusterReport, node: NodeId) -> bool {
    find(report, node).is_some_and(|row| row.member.suffrage != Suffrage::Learner)
}

fn refused(error: MembersError) -> Failure {
    connect::failure(&CallError::Refused(Refusal::Members(error)))
}

/// Writes into the log where a member is reached.
async fn relocate(chosen: &Chosen<'_>, place: Place<'_>, force: bool, why: &Why) -> Result<(), Failure> {
    let (node, began) = (place.node, palisade_os::clock::now());
    let relocate = async |shard| {
        let (address, report) = (place.of_shard(shard)?, chosen.report(shard).await?);
        let Some(row) = find(&report, node) else {
            return if chosen.may_skip { Ok(false) } else { Err(refused(MembersError::Unknown(node))) };
        };
        if row.member.address.as_str() == address {
            remark(chosen.label(shard, format!("node {node} already has the address {address}")));
            return Ok(true);
        }
        if !force {
            arrival::check(chosen, shard, place, began).await?;
        }
        let operator = operator_of(&chosen.client(shard), &why.by)?;
        let action = operator.add_member(node, row.member.incarnation, &address, &why.reason).await?;
        let json = Brief::Moved { action: action.0, node: node.0, address: &address };
        chosen
            .say(shard, json, format!("node {node} is reached at {address} (action {action})"))
            .map(|()| true)
    };
    let is_known = chosen.each(relocate).await?.contains(&true);
    if !is_known {
        return Err(refused(MembersError::Unknown(node)));
    }
    remind_of_http_clients(chosen.global, node);
    Ok(())
}

/// An HTTP client knows only the URLs that it was given. The reminder goes to stderr, because scripts read stdout.
fn remind_of_http_clients(global: &Global, node: NodeId) {
    if !global.json {
        remark("HTTP clients do not follow this change".hint(format!(
            "if they use the HTTP port of node {node}, update PALISADE_URL or their load balancer before \
             you change another node"
        )));
    }
}
