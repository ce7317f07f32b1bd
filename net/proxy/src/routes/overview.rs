//! The cluster at a glance: the report on its health, its members and its load.

use std::collections::BTreeMap;

use futures_util::future::{join, join_all};
use palisade_client::Answer;
use palisade_client::views::Source;
use palisade_types::access::AccessReport;
use palisade_types::overview::{self, HealthStatus, Load, MemberState};
use palisade_types::report::{Report, Sight};
use palisade_types::restart::RestartAdvice;
use palisade_types::shard_differences::named;
use palisade_types::shards::{all_shards, node_address};
use palisade_types::{NodeId, Reply, Revision, ShardId};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::timeout;

use crate::answer::Json;
use crate::fields::{Digits, Name};
use crate::objects::objects;
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::problem_row::ProblemRow;
use crate::reader::{Origin, PATIENCE, Reader};

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::read(
        "/v1/cluster/overview",
        "Get the cluster's health status, members and load.",
        overview,
    )]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Nothing {}

/// What a shard has answered.
struct Heard {
    shard: ShardId,
    overview: Result<Box<overview::Overview>, Problem>,
    revision: Option<Revision>,
}

/// A node, as a member of one shard.
type Seat<'a> = (ShardId, &'a overview::Overview, &'a MemberState);

objects! {
    /// The overview can be up to two seconds old.
    struct Overview(whole: Glance, shards: &[Heard]) {
        ..whole: Glance = whole,
        /// The overview of each shard, if the cluster has several. The top-level counts are totals over the shards that
        /// responded.
        shards: Option<Vec<OfShard>> = (shards.len() > 1).then(|| shards.iter().map(OfShard::new).collect()),
    }

    struct OfShard(heard: &Heard) {
        /// The number of the shard.
        shard: u32 = heard.shard.0,
        /// The overview of the shard.
        overview: Option<Glance> = heard.overview.as_deref().ok().map(|it| {
            let alone = Report { shards: 1, sights: vec![(ShardId(0), Sight::Whole(it))], host: None };
            Glance::new(&alone, it, heard.revision)
        }),
        /// Why `overview` is absent.
        unknown: Option<String> = heard.overview.as_ref().err().map(|problem| problem.detail.to_string()),
    }

    struct Glance(report: &Report<'_>, first: &overview::Overview, revision: Option<Revision>) {
        /// The name of the cluster.
        name: Name = Name(first.name.clone()),
        /// The health status.
        #[schemars(extend("enum" = ["healthy", "degraded", "down"]))]
        verdict: &'static str = report.status().word(),
        /// A one-line summary of the health status.
        summary: String = report.summary().join("; "),
        /// Whether the reporting node can tell how the cluster is. If not, the node may just be cut off, and `verdict`
        /// and `members` describe only what this node reaches.
        sees_cluster: bool = report.overviews().all(|(_, it)| it.sees_cluster()),
        /// The problems that any member sees, the worst first.
        problems: Vec<ProblemRow> = problems(report),
        /// Why no lock can be acquired, either in the whole cluster or in the shards that the text names.
        trouble: Option<String> = trouble(report),
        /// The ID of the node that reported this overview. This is the leader, if there is a leader.
        node: u32 = first.node.0,
        /// The members of the cluster.
        members: Vec<Member> = members(report),
        /// The cluster's clock, in milliseconds. Use it to calculate rates between two overviews.
        clock_ms: u64 = first.load.clock_ms,
        /// The number of commands that have been applied.
        commands: u64 = sum(report, |it| it.applied.0),
        /// The current revision, or the sum of several modulo 2^53. Absent if the node cannot serve reads.
        revision: Option<Digits> = revision.map(|it| Digits(it.0)),
        /// The number of sessions.
        sessions: u64 = sum(report, |it| it.sessions),
        /// The number of held locks, leaderships, jobs and places.
        held: u64 = sum(report, |it| it.held),
        /// The number of waiters, excluding election candidates.
        waiters: u64 = sum(report, |it| it.waiters),
        /// The longest current wait, in milliseconds.
        longest_wait_ms: u64 = report.overviews().map(|(_, it)| it.load.longest_wait_ms).max().unwrap_or(0),
        /// The number of grants in quarantine.
        quarantined: u64 = sum(report, |it| it.quarantined),
        /// The number of failed jobs.
        failed_jobs: u64 = sum(report, |it| it.failed_jobs),
        /// The number of commands whose latency `node` has measured as the leader.
        timed: u64 = sum(report, |it| it.timed),
        /// The total latency of the measured commands, from arrival to response, in microseconds.
        timed_us: u64 = sum(report, |it| it.timed_us),
    }

    struct Member(&(shard, _, first): &Seat<'_>, seats: &[Seat<'_>], advice: &RestartAdvice) {
        /// The node ID.
        node: u32 = first.node.0,
        /// The network address of the node.
        address: Name = Name(node_address(&first.address, shard).and_then(|it| palisade_types::Name::new(&it).ok())
            .unwrap_or_else(|| first.address.clone())),
        /// Whether the member is a voter.
        votes: bool = seats.iter().any(|(.., it)| it.votes),
        /// Whether the member is a leader.
        leads: bool = seats.iter().any(|(_, of, _)| of.leader == Some(first.node)),
        /// Why the member cannot help to commit commands now.
        trouble: Option<String> = absence(seats),
        /// Whether `restart` is `safe`.
        may_restart: bool = *advice == RestartAdvice::Safe,
        /// Whether the member, with all its shards, can be stopped now. `safe` means that the remaining voters are known
        /// to form a connected and able majority.
        #[schemars(extend("enum" = ["safe", "unsafe", "unknown"]))]
        restart: &'static str = advice.word(),
        /// Why a restart is not known to be safe.
        restart_why: Option<String> = advice.why().map(str::to_owned),
    }
}

fn sum(report: &Report<'_>, count: fn(&Load) -> u64) -> u64 {
    report.overviews().map(|(_, it)| count(&it.load)).sum()
}

/// A problem that all shards have is listed once, without a shard.
fn problems(report: &Report<'_>) -> Vec<ProblemRow> {
    let rows = report.problems().into_iter().flat_map(|(problem, of)| {
        let shards =
            if of.len() == report.shards as usize { vec![None] } else { of.into_iter().map(Some).collect() };
        shards.into_iter().map(move |shard| ProblemRow::new(shard, problem))
    });
    rows.collect()
}

fn trouble(report: &Report<'_>) -> Option<String> {
    let down = report.sights.iter().filter(|(_, sight)| report.status_of(sight) == HealthStatus::Down);
    let lines = down.filter_map(|(shard, sight)| match sight {
        Sight::Whole(it) if report.shards == 1 => it.trouble.as_ref().map(ToString::to_string),
        Sight::Whole(it) => {
            Some(format!("shard {shard}: {}", it.trouble.clone().unwrap_or_else(|| it.summary().into())))
        }
        Sight::Partial(summary, _) => Some(format!("shard {shard}: {summary}")),
    });
    lines.reduce(|all, next| format!("{all}; {next}"))
}

/// One for each host.
fn members(report: &Report<'_>) -> Vec<Member> {
    let mut hosts = BTreeMap::<NodeId, Vec<Seat<'_>>>::new();
    for (shard, of) in report.overviews() {
        of.members.iter().for_each(|member| hosts.entry(member.node).or_default().push((shard, of, member)));
    }
    hosts.iter().map(|(node, seats)| Member::new(&seats[0], seats, &report.restart_advice(*node))).collect()
}

fn absence(seats: &[Seat<'_>]) -> Option<String> {
    let why = seats.iter().find_map(|(.., it)| it.trouble.as_ref())?;
    let shards: Vec<_> =
        seats.iter().filter(|(.., it)| it.trouble.is_some()).map(|(shard, ..)| *shard).collect();
    Some(if shards.len() == seats.len() { why.to_string() } else { format!("{}: {why}", named(&shards)) })
}

/// One of several shards does not keep the answers of the others back.
async fn hear(reader: &Reader, shard: ShardId, shards: u32) -> Heard {
    let asked = reader.ask(Some(shard), Query::Overview);
    let silent = |_| Err(Problem::new(Code::Unavailable, format!("shard {shard}: the request timed out")));
    let reply = async {
        if shards == 1 { asked.await } else { timeout(PATIENCE, asked).await.unwrap_or_else(silent) }
    };
    // An overview has only the position in the log, but every read has a revision.
    let read = timeout(PATIENCE, reader.fetch_in::<Answer<AccessReport>>(Some(shard), Query::WhoAmI));
    let (reply, read) = join(reply, read).await;
    let overview =
        reply.and_then(|it| if let Reply::Overview(it) = it { Ok(it) } else { Err(Problem::unexpected()) });
    Heard { shard, overview, revision: read.ok().and_then(Result::ok).map(|it| it.read.revision) }
}

async fn overview(reader: Reader, _: Nothing) -> Result<Json<Overview>, Problem> {
    let reader = reader.stale();
    let (shards, reach) = (reader.shards().await?, reader.reach().await?);
    let heard = join_all(all_shards(shards).map(|shard| hear(&reader, shard, shards))).await;
    let asked = || heard.iter().filter(|it| reach.contains(&it.shard));
    let failures = || asked().filter_map(|it| it.overview.as_ref().err());
    // A refusal says nothing of how a shard is.
    if let Some(refusal) = failures().find(|problem| problem.code != Code::Unavailable) {
        return Err(refusal.clone());
    }
    let silent = || Sight::Partial("unknown: no node answers".into(), &[]);
    let sights = asked().map(|it| (it.shard, it.overview.as_deref().map_or_else(|_| silent(), Sight::Whole)));
    let host = if let Origin::Node(host, _) = &reader.origin { host.node } else { None };
    let report = Report { shards, sights: sights.collect(), host };
    let Some((_, first)) = report.overviews().next() else {
        return Err(failures().next().cloned().unwrap_or_else(Problem::unexpected));
    };
    let revision = heard.iter().filter_map(|it| it.revision).reduce(Revision::plus);
    Ok(Json(Overview::new(Glance::new(&report, first, revision), &heard)))
}
