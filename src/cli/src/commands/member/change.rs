//! `member promote`, `remove` and `replace`: changes of who votes.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use palisade_client::{CallError, ClusterReport, MembersError, NodeId, Refusal, Revision};
use palisade_os::clock;
use palisade_types::time::Span;
use palisade_types::{Explain, ShardId};

use super::history::HistoryWait;
use super::learner::why_behind;
use super::{find, first_port, is_voter, refused, remind_of_http_clients};
use crate::args::Why;
use crate::commands::each_shard::{Chosen, named};
use crate::commands::operator::operator_of;
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::progress::Progress;
use crate::output::row::Brief;
use crate::output::{self, remark};

/// How often a learner that is behind is looked at …
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// … and after how many looks it is said again.
const SAY_EVERY: u32 = 10;
/// How long a request may take that is sent as the time runs out.
const LAST_CALL: Duration = Duration::from_secs(2);

/// Who is to vote, and who is to leave.
#[derive(Clone, Copy)]
pub(super) struct Change {
    pub(super) come: Option<NodeId>,
    pub(super) go: Option<NodeId>,
    pub(super) is_forced: bool,
}

/// The action of a shard, or the node that it does not know, for which it was left out.
type Outcome = Result<Revision, NodeId>;

impl Change {
    /// Only a `--timeout` that was given limits the wait for a learner: a large state takes longer than the default.
    pub(super) async fn run(self, chosen: &Chosen<'_>, why: &Why) -> Result<(), Failure> {
        let (global, began) = (chosen.global, clock::now());
        let left = || match global.timeout_given {
            true => global.timeout.saturating_sub(clock::now().since(began)),
            false => Duration::MAX,
        };
        if let Some(go) = self.go.filter(|_| !self.is_forced) {
            super::precheck::check(chosen, self.come, go).await?;
        }
        let (come, go) = (self.come.map(|node| node.0), self.go.map(|node| node.0));
        let change = async |shard| {
            self.check_old_votes(chosen, shard).await?;
            let outcome = self.order(chosen, shard, why, &left).await?;
            self.check_outcome(shard, outcome)?;
            if let (Ok(action), 2..) = (outcome, chosen.count) {
                let json = Brief::VotersOfShard { action: action.0, come, go };
                chosen.say(shard, json, format!("{} (action {action})", self.in_a_shard()))?;
            }
            Ok(outcome)
        };
        let outcomes = chosen.each(change).await?;
        let first = outcomes.into_iter().reduce(Result::or).unwrap_or(Err(NodeId(0)));
        let action = first.map_err(|node| refused(MembersError::Unknown(node)))?;
        // The client has followed the change; one that starts later knows only what it is told. Without an answer that
        // is left out: what was asked for is done.
        let reports = tokio::time::timeout(left().max(LAST_CALL), chosen.all_reports()).await;
        let reports = reports.ok().and_then(Result::ok).unwrap_or_default();
        let endpoints = endpoints(&reports);
        let later = match endpoints.is_empty() {
            true => String::new(),
            false => format!("\nclients that start from now on: PALISADE_ENDPOINTS={}", endpoints.join(",")),
        };
        if let Some(go) = self.go.filter(|go| shards_of(*go, &reports).is_empty()) {
            remind_of_http_clients(global, go);
        }
        if chosen.count == 1 {
            let json = Brief::Voters { action: action.0, come, go, endpoints: &endpoints };
            return output::print(global, json, format!("{} (action {action}){later}", self.for_good()));
        }
        let stays = self.go.filter(|_| !reports.is_empty()).map(|go| shards_of(go, &reports));
        let text = match (self.go, stays.as_deref()) {
            (None, _) => "done".to_owned(),
            (Some(go), Some([])) => {
                format!("node {go} has left all shards permanently: stop it, and delete its data directory")
            }
            (Some(go), Some(stays)) => {
                format!("node {go} is still a member of {}: keep it running", named(stays))
            }
            (Some(go), None) => {
                format!("node {go} may still be a member of other shards: check with `palisade member list`")
            }
        };
        let stays_in = stays.map(|stays| Vec::from_iter(stays.iter().map(|shard| shard.0)));
        output::print(global, Brief::VotersOfAll { come, go, stays_in, endpoints: &endpoints }, text + &later)
    }

    /// Replacing a learner would add a voter, and so change the size of the quorum.
    async fn check_old_votes(self, chosen: &Chosen<'_>, shard: ShardId) -> Result<(), Failure> {
        let (Some(new), Some(old)) = (self.come, self.go) else { return Ok(()) };
        let report = match chosen.client(shard).members().await {
            Err(error) if error.is_not_allowed() => return Ok(()),
            answer => answer?.value,
        };
        if is_voter(&report, old) || find(&report, old).is_none() || find(&report, new).is_none() {
            return Ok(());
        }
        let why = format!("cannot replace node {old}: it is a learner, not a voter").hint(format!(
            "name the old voter first. To remove the learner, run `palisade member remove {old}`"
        ));
        Err(Failure::new(exit::REFUSED, why))
    }

    /// Fails if the command would report success although the new node does not vote in this shard.
    fn check_outcome(self, shard: ShardId, outcome: Outcome) -> Result<(), Failure> {
        let Some(new) = self.come else { return Ok(()) };
        match outcome {
            Err(unknown) if unknown == new => Ok(()),
            // The learner is not promoted unasked, because the old node's ID may be mistyped.
            Err(old) => Err(Failure::new(
                exit::REFUSED,
                format!("node {old} is not a member, so node {new} is still a learner")
                    .hint(format!("to make it a voter, run `palisade member promote {new} --shard {shard}`")),
            )),
            Ok(_) => Ok(()),
        }
    }

    fn in_a_shard(self) -> String {
        match (self.come, self.go) {
            (Some(new), Some(old)) => format!("node {new} votes instead of node {old}"),
            (Some(node), None) => format!("node {node} votes"),
            (None, go) => format!("node {} has left", go.unwrap_or_default()),
        }
    }

    /// The same where the node has no other shard.
    fn for_good(self) -> String {
        self.in_a_shard()
            + match (self.come, self.go) {
                (_, None) => "",
                (None, _) => " permanently: stop it, and delete its data directory",
                _ => ", which has left permanently: stop the old node, and delete its data directory",
            }
    }

    /// Waits for whoever is to vote until it has nearly all of the log; until then nothing is on record.
    async fn order(
        self,
        chosen: &Chosen<'_>,
        shard: ShardId,
        why: &Why,
        left: &impl Fn() -> Duration,
    ) -> Result<Outcome, Failure> {
        let operator = operator_of(&chosen.client(shard), &why.by)?.force(self.is_forced);
        let timeout = chosen.global.timeout;
        let there = if chosen.count == 1 { "" } else { " in this shard" };
        let mut looks = 0;
        let state = Arc::new(Mutex::new(chosen.label(shard, "contacting the leader")));
        let shown = Arc::clone(&state);
        let progress =
            Progress::show(move || shown.lock().unwrap_or_else(PoisonError::into_inner).to_string());
        let mut history = HistoryWait::new(chosen, shard, left());
        loop {
            if let Some(go) = self.go
                && let Some(text) = history.reason_to_wait(go).await
            {
                let text = format!("{text}; waiting (Ctrl-C cancels, and changes nothing{there})");
                let text = chosen.label(shard, text);
                if looks % SAY_EVERY == 0 && !progress.is_shown() {
                    remark(&text);
                }
                *state.lock().unwrap_or_else(PoisonError::into_inner) = text;
                looks += 1;
                tokio::time::sleep(LOOK_EVERY.min(left() / 2)).await;
                continue;
            }
            let asked = operator.change_voters(self.come, self.go, &why.reason);
            let answer = tokio::time::timeout(left().max(LAST_CALL), asked).await;
            match answer.map_err(|_| connect::outage(timeout))? {
                Ok(action) => return Ok(Ok(action)),
                Err(CallError::Refused(Refusal::Members(MembersError::Unknown(node)))) if chosen.may_skip => {
                    return Ok(Err(node));
                }
                Err(CallError::Refused(refusal @ Refusal::NotCaughtUp { node, .. })) => {
                    let behind = why_behind(&chosen.client(shard), node, &refusal).await;
                    if left().is_zero() {
                        let waited = Span::from(timeout);
                        let end =
                            format!("; gave up after {waited} (--timeout), and nothing has changed{there}");
                        return Err(Failure::new(exit::REFUSED, behind.append(end)));
                    }
                    let text = format!("{}; Ctrl-C cancels, and changes nothing{there}", behind.message());
                    *state.lock().unwrap_or_else(PoisonError::into_inner) = chosen.label(shard, text);
                    if looks % SAY_EVERY == 0 && !progress.is_shown() {
                        let waiting = format!("; waiting (Ctrl-C cancels, and changes nothing{there})");
                        remark(chosen.label(shard, behind.append(waiting)));
                    }
                    looks += 1;
                    tokio::time::sleep(LOOK_EVERY.min(left())).await;
                }
                Err(error) => return Err(connect::failure(&error)),
            }
        }
    }
}

fn shards_of(node: NodeId, reports: &[ClusterReport]) -> Vec<ShardId> {
    (0..)
        .map(ShardId)
        .zip(reports)
        .filter(|(_, report)| find(report, node).is_some())
        .map(|(shard, _)| shard)
        .collect()
}

/// The first ports of all hosts, by their numbers.
fn endpoints(reports: &[ClusterReport]) -> Vec<String> {
    let rows = (0..).map(ShardId).zip(reports).flat_map(|(shard, report)| {
        report.members.iter().map(move |row| (row.member.node, first_port(row, shard)))
    });
    rows.collect::<std::collections::BTreeSet<_>>().into_iter().map(|(_, address)| address).collect()
}
