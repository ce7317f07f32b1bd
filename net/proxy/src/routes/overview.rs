//! The cluster at a glance. Each shard has a word of its own, and the cluster is as well as the worst of them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, join_all};
use palisade_types::overview::{HealthStatus, MemberState, Overview as Word, headline};
use palisade_types::problem::Severity;
use palisade_types::reply::Consistency::Stale;
use palisade_types::restart::RestartAdvice;
use palisade_types::shards::all_shards;
use palisade_types::shards::node_address;
use palisade_types::{NodeId, Reply, Revision, ShardId};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::answer::Json;
use crate::fields::{Digits, Name};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::problem_row::ProblemRow;
use crate::reader::{Host, Reader};

/// How long one of several shards may keep the word of the others back.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);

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

/// The overview can be up to two seconds old.
#[derive(Serialize, JsonSchema)]
struct Overview {
    #[serde(flatten)]
    whole: Glance,
    /// The overview of each shard, if the cluster has several. The top-level counts are totals over the shards that
    /// responded.
    #[serde(skip_serializing_if = "Option::is_none")]
    shards: Option<Vec<OfShard>>,
}

#[derive(Serialize, JsonSchema)]
struct OfShard {
    /// The number of the shard.
    shard: u32,
    /// The overview of the shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    overview: Option<Glance>,
    /// Why `overview` is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    unknown: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct Glance {
    /// The name of the cluster.
    name: Name,
    /// The health status.
    #[schemars(extend("enum" = ["healthy", "degraded", "down"]))]
    verdict: &'static str,
    /// A one-line summary of the health status.
    summary: String,
    /// Whether the reporting node can tell how the cluster is. If not, the node may just be cut off, and `verdict` and
    /// `members` describe only what this node reaches.
    sees_cluster: bool,
    /// The problems that any member sees, the worst first.
    problems: Vec<ProblemRow>,
    /// Why no lock can be acquired, either in the whole cluster or in the shards that the text names.
    #[serde(skip_serializing_if = "Option::is_none")]
    trouble: Option<String>,
    /// The ID of the node that reported this overview. This is the leader, if there is a leader.
    node: u32,
    /// The members of the cluster.
    members: Vec<Member>,
    /// The cluster's clock, in milliseconds. Use it to calculate rates between two overviews.
    clock_ms: u64,
    /// The number of commands that have been applied.
    commands: u64,
    /// The current revision, or the sum of several modulo 2^53. Absent if the node cannot serve reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<Digits>,
    /// The number of sessions.
    sessions: u64,
    /// The number of held locks, leaderships, jobs and places.
    held: u64,
    /// The number of waiters, excluding election candidates.
    waiters: u64,
    /// The longest current wait, in milliseconds.
    longest_wait_ms: u64,
    /// The number of grants in quarantine.
    quarantined: u64,
    /// The number of failed jobs.
    failed_jobs: u64,
    /// The number of commands whose latency `node` has measured as the leader.
    timed: u64,
    /// The total latency of the measured commands, from arrival to response, in microseconds.
    timed_us: u64,
}

#[derive(Serialize, JsonSchema)]
struct Member {
    /// The node ID.
    node: u32,
    /// The network address of the node.
    address: Name,
    /// Whether the member is a voter.
    votes: bool,
    /// Whether the member is a leader.
    leads: bool,
    /// Why the member cannot help to commit commands now.
    #[serde(skip_serializing_if = "Option::is_none")]
    trouble: Option<String>,
    /// Whether `restart` is `safe`.
    may_restart: bool,
    /// Whether the member, with all its shards, can be stopped now. `safe` means that the remaining voters are known to
    /// form a connected and able majority.
    #[schemars(extend("enum" = ["safe", "unsafe", "unknown"]))]
    restart: &'static str,
    /// Why a restart is not known to be safe.
    #[serde(skip_serializing_if = "Option::is_none")]
    restart_why: Option<String>,
}

impl Member {
    fn of(word: &Word, member: &MemberState) -> Member {
        let advice = word.restart_advice(member.node);
        Member {
            node: member.node.0,
            address: Name(member.address.clone()),
            votes: member.votes,
            leads: word.leader == Some(member.node),
            trouble: member.trouble.as_ref().map(ToString::to_string),
            may_restart: advice == RestartAdvice::Safe,
            restart: advice.word(),
            restart_why: advice.why().map(str::to_owned),
        }
    }
}

impl Glance {
    fn of(word: &Word) -> Glance {
        Glance {
            name: Name(word.name.clone()),
            verdict: word.verdict().word(),
            summary: word.summary(),
            sees_cluster: word.sees_cluster(),
            problems: word.problems.iter().map(|it| ProblemRow::new(None, it)).collect(),
            trouble: word.trouble.as_ref().map(ToString::to_string),
            node: word.node.0,
            members: word.members.iter().map(|member| Member::of(word, member)).collect(),
            clock_ms: word.load.clock_ms,
            commands: word.load.applied.0,
            revision: None,
            sessions: word.load.sessions,
            held: word.load.held,
            waiters: word.load.waiters,
            longest_wait_ms: word.load.longest_wait_ms,
            quarantined: word.load.quarantined,
            failed_jobs: word.load.failed_jobs,
            timed: word.load.timed,
            timed_us: word.load.timed_us,
        }
    }

    fn add_load(mut self, other: Glance) -> Glance {
        self.commands += other.commands;
        self.sessions += other.sessions;
        self.held += other.held;
        self.waiters += other.waiters;
        self.longest_wait_ms = self.longest_wait_ms.max(other.longest_wait_ms);
        self.quarantined += other.quarantined;
        self.failed_jobs += other.failed_jobs;
        self.timed += other.timed;
        self.timed_us += other.timed_us;
        self
    }
}

/// What each shard has said, or why it has not. A node's administration port asks only its own.
struct Words<'a> {
    each: Vec<(ShardId, Result<Box<Word>, Problem>)>,
    host: Option<&'a Host>,
}

impl Words<'_> {
    fn known(&self) -> impl Iterator<Item = (ShardId, &Word)> {
        self.each.iter().filter_map(|(shard, word)| Some((*shard, &**word.as_ref().ok()?)))
    }

    fn is_elsewhere(&self, shard: ShardId) -> bool {
        self.host.is_some_and(|host| !host.own.contains(&shard))
    }

    /// How a shard is, unless that cannot be known here. One that is silent at a node may go on at the others.
    fn verdict(&self, shard: ShardId, word: &Result<Box<Word>, Problem>) -> Option<HealthStatus> {
        match word {
            Ok(word) => Some(word.verdict()),
            Err(_) if self.is_elsewhere(shard) => None,
            Err(_) => Some(if self.host.is_some() { HealthStatus::Degraded } else { HealthStatus::Down }),
        }
    }

    fn shards_that_are(&self, verdict: Option<HealthStatus>) -> Vec<ShardId> {
        let such = self.each.iter().filter(|(shard, word)| self.verdict(*shard, word) == verdict);
        such.map(|(shard, _)| *shard).collect()
    }

    fn summary(&self) -> (HealthStatus, String) {
        let (all, elsewhere) = (self.each.len(), self.shards_that_are(None));
        let in_state = |verdict| Some((verdict, self.shards_that_are(Some(verdict))));
        let mut states = [HealthStatus::Down, HealthStatus::Degraded].into_iter().filter_map(in_state);
        let (verdict, line) = match states.find(|(_, shards)| !shards.is_empty()) {
            Some((verdict, shards)) if shards.len() == all => (verdict, format!("all {all} shards")),
            Some((verdict, shards)) => (verdict, format!("{} of {all}", named(&shards))),
            None if elsewhere.is_empty() => {
                (HealthStatus::Healthy, format!("all voters of {all} shards are up"))
            }
            None => (
                HealthStatus::Healthy,
                format!("{} of {all}", named(&self.shards_that_are(Some(HealthStatus::Healthy)))),
            ),
        };
        let rest = if elsewhere.is_empty() {
            String::new()
        } else {
            format!("; this node lacks {}", named(&elsewhere))
        };
        let blind = self.blind();
        if !blind.is_empty() {
            return (
                verdict,
                format!("unknown: the node that answers cannot see {} of {all}{rest}", named(&blind)),
            );
        }
        let problems: Vec<_> = self.known().flat_map(|(_, word)| word.problems.clone()).collect();
        // "Degraded" already tells of fewer nodes.
        let is_news =
            verdict == HealthStatus::Healthy || problems.iter().any(|it| it.severity >= Severity::Refusing);
        let meaning = if is_news { headline(&problems) } else { String::new() };
        (verdict, format!("{}: {line}{meaning}{rest}", verdict.word()))
    }

    /// The shards whose overview comes from a node that may be cut off.
    fn blind(&self) -> Vec<ShardId> {
        self.known().filter(|(_, word)| !word.sees_cluster()).map(|(shard, _)| shard).collect()
    }

    /// A problem that all shards have is listed once, without a shard.
    fn problems(&self) -> Vec<ProblemRow> {
        let shards = self.known().map(|(shard, word)| (shard, &word.problems[..]));
        let rows = palisade_types::problem::across_shards(shards).into_iter().flat_map(|(problem, of)| {
            let shards =
                if of.len() == self.each.len() { vec![None] } else { of.into_iter().map(Some).collect() };
            shards.into_iter().map(move |shard| ProblemRow::new(shard, problem))
        });
        rows.collect()
    }

    fn trouble(&self) -> Option<String> {
        let down =
            self.each.iter().filter(|(shard, word)| self.verdict(*shard, word) == Some(HealthStatus::Down));
        let line = |(shard, word): &(ShardId, Result<Box<Word>, Problem>)| match word {
            Ok(word) => {
                format!("shard {shard}: {}", word.trouble.clone().unwrap_or_else(|| word.summary().into()))
            }
            Err(problem) => problem.detail.to_string(),
        };
        Some(down.map(line).collect::<Vec<_>>().join("; ")).filter(|lines| !lines.is_empty())
    }

    /// One for each host. A shard that is not known may need any of them, but for the node that knows that it lacks it.
    fn members(&self) -> Vec<Member> {
        let mut hosts = BTreeMap::<NodeId, Vec<(ShardId, Member)>>::new();
        for (shard, word) in self.known() {
            for member in &word.members {
                hosts.entry(member.node).or_default().push((shard, Member::of(word, member)));
            }
        }
        let host = |(node, parts): (NodeId, Vec<(ShardId, Member)>)| {
            let is_asked = self.host.is_some_and(|host| host.node == Some(node));
            let troubled: Vec<_> =
                parts.iter().filter(|(_, it)| it.trouble.is_some()).map(|(shard, _)| *shard).collect();
            let trouble = parts.iter().find_map(|(_, it)| it.trouble.clone()).map(|why| {
                if troubled.len() == parts.len() { why } else { format!("{}: {why}", named(&troubled)) }
            });
            let (shard, first) = parts.first()?;
            let shards = self.each.iter().filter(|(shard, _)| !(is_asked && self.is_elsewhere(*shard)));
            let advice = RestartAdvice::for_process(node, shards.map(|(_, word)| word.as_deref().ok()));
            let address =
                node_address(&first.address.0, *shard).and_then(|it| palisade_types::Name::new(&it).ok());
            Some(Member {
                node: node.0,
                address: address.map_or_else(|| first.address.clone(), Name),
                votes: parts.iter().any(|(_, it)| it.votes),
                leads: parts.iter().any(|(_, it)| it.leads),
                trouble,
                may_restart: advice == RestartAdvice::Safe,
                restart: advice.word(),
                restart_why: advice.why().map(str::to_owned),
            })
        };
        hosts.into_iter().filter_map(host).collect()
    }

    fn overview(self) -> Result<Overview, Problem> {
        let problems = || {
            self.each
                .iter()
                .filter(|(shard, _)| !self.is_elsewhere(*shard))
                .filter_map(|(_, word)| word.as_ref().err())
        };
        let Some(sum) = self.known().map(|(_, word)| Glance::of(word)).reduce(Glance::add_load) else {
            return Err(problems().next().cloned().unwrap_or_else(Problem::unexpected));
        };
        // A refusal says nothing of how a shard is.
        if let Some(refusal) = problems().find(|problem| problem.code != Code::Unavailable) {
            return Err(refusal.clone());
        }
        let (verdict, summary) = self.summary();
        let whole = Glance {
            verdict: verdict.word(),
            summary,
            sees_cluster: self.blind().is_empty(),
            problems: self.problems(),
            trouble: self.trouble(),
            members: self.members(),
            ..sum
        };
        let of_shard = |(shard, word): (ShardId, Result<Box<Word>, Problem>)| OfShard {
            shard: shard.0,
            overview: word.as_deref().ok().map(Glance::of),
            unknown: word.err().map(|problem| problem.detail.to_string()),
        };
        Ok(Overview { whole, shards: Some(self.each.into_iter().map(of_shard).collect()) })
    }
}

/// `shard 2`, or `shards 1, 3`.
fn named(shards: &[ShardId]) -> String {
    let numbers: Vec<_> = shards.iter().map(ShardId::to_string).collect();
    format!("shard{} {}", if shards.len() == 1 { "" } else { "s" }, numbers.join(", "))
}

/// The answer of one of several shards, unless it would keep those of the others back.
pub(super) async fn within_patience<T>(
    shard: ShardId,
    answer: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    let silent = |_| Err(Problem::new(Code::Unavailable, format!("shard {shard}: the request timed out")));
    timeout(ANSWER_WITHIN, answer).await.unwrap_or_else(silent)
}

async fn word_of(reader: &Reader, shard: ShardId) -> Result<Box<Word>, Problem> {
    match reader.ask(shard, Stale, Query::Overview).await? {
        Reply::Overview(word) => Ok(word),
        _ => Err(Problem::unexpected()),
    }
}

/// A node's overview has only the position in the log, but every read has a revision.
async fn revision_of(reader: &Reader, shard: ShardId) -> Option<Revision> {
    match within_patience(shard, reader.ask(shard, Stale, Query::WhoAmI)).await {
        Ok(Reply::Access { read, .. }) => Some(read.revision),
        _ => None,
    }
}

async fn overview(reader: Reader, _: Nothing) -> Result<Json<Overview>, Problem> {
    let (shards, reader) = (reader.shards().await?, &reader);
    let revisions = join_all(all_shards(shards).map(|shard| revision_of(reader, shard)));
    let (overview, revisions) = join(of_shards(reader, shards), revisions).await;
    let mut overview = overview?;
    overview.whole.revision =
        revisions.iter().flatten().copied().reduce(Revision::plus).map(|it| Digits(it.0));
    for (shard, revision) in overview.shards.iter_mut().flatten().zip(revisions) {
        shard.overview.iter_mut().for_each(|it| it.revision = revision.map(|it| Digits(it.0)));
    }
    Ok(Json(overview))
}

async fn of_shards(reader: &Reader, shards: u32) -> Result<Overview, Problem> {
    if shards == 1 {
        return Ok(Overview { whole: Glance::of(&*word_of(reader, ShardId(0)).await?), shards: None });
    }
    let ask = |shard| within_patience(shard, word_of(reader, shard));
    let host = if let Reader::Node(host, _) = reader { Some(host) } else { None };
    let words = join_all(all_shards(shards).map(ask)).await;
    Words { each: all_shards(shards).zip(words).collect(), host }.overview()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of each shard a letter for each node: `v` is a voter that is up, `x` one that is not, and `-` no member. A shard
    /// without letters does not answer.
    fn glance(shards: &[&str], host: Option<&Host>) -> Glance {
        let name = |text: String| palisade_types::Name::new(&text).unwrap();
        let word = |(shard, letters): (u32, &&str)| {
            let member = |(node, letter): (u32, char)| {
                let trouble = (letter == 'x').then(|| "it is silent".into());
                MemberState::new(NodeId(node), name(format!("h{node}:{}", 7400 + shard)), true, trouble)
            };
            let members: Vec<_> = (1..).zip(letters.chars()).filter(|it| it.1 != '-').map(member).collect();
            let word = members.first().map(|first| first.node).map(|first| {
                let mut word = Word::new(name("c".into()), first, Some(first), members);
                word.load.held = 2;
                word.members.iter_mut().for_each(|it| it.reaches = Some((1..=6).map(NodeId).collect()));
                Box::new(word)
            });
            (
                ShardId(shard),
                word.ok_or_else(|| Problem::new(Code::Unavailable, format!("shard {shard}: gone"))),
            )
        };
        Words { each: (0..).zip(shards).map(word).collect(), host }.overview().unwrap().whole
    }

    fn may_restart(glance: &Glance) -> String {
        glance.members.iter().map(|member| if member.may_restart { 'y' } else { 'n' }).collect()
    }

    #[test]
    fn the_worst_shard_is_named_and_a_host_may_restart_only_if_all_its_shards_can_spare_it() {
        for (shards, summary, restarts) in [
            (["vvv", "vvv", "---vvv"], "healthy: all voters of 3 shards are up", "yyyyyy"),
            (["vvv", "vvx", "---vvv"], "degraded: shard 1 of 3", "nnyyyy"),
            (["vvx", "vxv", "vvv"], "degraded: shards 0, 1 of 3", "nnn"),
            (["vvx", "vvx", "vvx"], "degraded: all 3 shards", "nny"),
            (["vvx", "vvv", "vxx"], "down: shard 2 of 3", "nnn"),
            (["", "vvv", "vvv"], "down: shard 0 of 3", "nnn"),
        ] {
            let whole = glance(&shards, None);
            assert_eq!((&*whole.summary, &*may_restart(&whole)), (summary, restarts));
            assert_eq!(whole.members[0].address.0.as_str(), "h1:7400");
        }
        let whole = glance(&["vvv", "vvx", ""], None);
        assert_eq!((whole.held, whole.trouble.as_deref()), (4, Some("shard 2: gone")));
        assert_eq!(whole.members[2].trouble.as_deref(), Some("shard 1: it is silent"));
    }

    #[test]
    fn a_node_says_nothing_of_a_shard_that_it_lacks_and_does_not_call_one_down_that_only_it_misses() {
        let host = Host { node: Some(NodeId(2)), shards: 3, own: vec![ShardId(1), ShardId(2)] };
        let whole = glance(&["", "vvv", "vvv"], Some(&host));
        assert_eq!(whole.summary, "healthy: shards 1, 2 of 3; this node lacks shard 0");
        assert_eq!(may_restart(&whole), "nyn");
        let whole = glance(&["", "vvv", ""], Some(&host));
        assert_eq!(whole.summary, "degraded: shard 2 of 3; this node lacks shard 0");
        assert_eq!((&*may_restart(&whole), whole.trouble), ("nnn", None));
    }
}
