//! The health of a whole cluster, from what one observer has learned about its shards. `palisade status`, the HTTP API,
//! the web UI, the probes and the metrics all render a [`Report`].

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::base::ids::{NodeId, ShardId};
use crate::cluster::health::Reason;
use crate::cluster::overview::{HealthStatus, Overview, reasons};
use crate::cluster::problem::{Problem, Subject};
use crate::cluster::restart::RestartAdvice;
use crate::cluster::shard_differences::{grouped, named};
use crate::cluster::shards::all_shards;

/// What an observer has learned about one shard.
#[derive(Clone, Debug)]
pub enum Sight<'a> {
    Whole(&'a Overview),
    /// There is no overview, but only this summary, and the problems that single nodes have reported.
    Partial(String, &'a [Problem]),
}

/// The status of a cluster, its problems, and the advice on restarts.
#[derive(Clone, Debug)]
pub struct Report<'a> {
    /// How many shards the cluster has.
    pub shards: u32,
    /// The shards that the observer has asked about, in order.
    pub sights: Vec<(ShardId, Sight<'a>)>,
    /// The observer, if it is a node. A node asks about exactly the shards that it hosts.
    pub host: Option<NodeId>,
}

impl<'a> Report<'a> {
    /// The shards that have given an overview.
    pub fn overviews(&self) -> impl Iterator<Item = (ShardId, &'a Overview)> {
        self.sights.iter().filter_map(|(shard, sight)| match sight {
            Sight::Whole(overview) => Some((*shard, *overview)),
            Sight::Partial(..) => None,
        })
    }

    /// The status of one shard. A shard that is silent at one node may still serve at the other nodes.
    pub fn status_of(&self, sight: &Sight<'_>) -> HealthStatus {
        match sight {
            Sight::Whole(overview) => overview.verdict(),
            Sight::Partial(..) if self.host.is_some() => HealthStatus::Degraded,
            Sight::Partial(..) => HealthStatus::Down,
        }
    }

    /// The status of the worst shard.
    pub fn status(&self) -> HealthStatus {
        self.sights.iter().map(|(_, sight)| self.status_of(sight)).max().unwrap_or(HealthStatus::Down)
    }

    /// A line for each state that shards are in, the worst first. Each shard has other keys, so with several shards
    /// the workload's warnings have a line of their own, and do not tell the shards apart.
    pub fn summary(&self) -> Vec<String> {
        let is_apart = |reason: Reason| self.shards > 1 && reason.is_of_workload();
        let mut states = grouped(self.sights.iter().map(|(shard, sight)| {
            let summary = match sight {
                Sight::Whole(overview) => overview.summary_naming(|reason| !is_apart(reason)),
                Sight::Partial(summary, _) => summary.clone(),
            };
            (*shard, (self.status_of(sight), summary))
        }));
        states.sort_by_key(|((status, _), _)| Reverse(*status));
        let line = |((_, summary), of): ((_, String), Vec<ShardId>)| match self.shards {
            1 => summary,
            all if of.len() == all as usize => format!("{summary} in all {all} shards"),
            _ => format!("{summary} in {}", named(&of)),
        };
        let lacking: Vec<_> = all_shards(self.shards).filter(|it| self.is_elsewhere(*it)).collect();
        let lacks = (!lacking.is_empty()).then(|| format!("this node lacks {}", named(&lacking)));
        let apart = reasons(self.problems().into_iter().map(|(it, _)| it).filter(|it| is_apart(it.reason)));
        let workload = (!apart.is_empty()).then(|| format!("locks or jobs need attention ({apart})"));
        states.into_iter().map(line).chain(workload).chain(lacks).collect()
    }

    fn is_elsewhere(&self, shard: ShardId) -> bool {
        self.host.is_some() && self.sights.iter().all(|(asked, _)| *asked != shard)
    }

    /// Each problem with the shards that have it, the worst first. Shards share their hosts, and so most problems.
    pub fn problems(&self) -> Vec<(&'a Problem, Vec<ShardId>)> {
        let mut all: Vec<(&Problem, Vec<ShardId>)> = Vec::new();
        for (shard, sight) in &self.sights {
            let problems: &[Problem] = match sight {
                Sight::Whole(overview) => &overview.problems,
                Sight::Partial(_, problems) => problems,
            };
            for problem in problems {
                // Each shard has keys of its own, whose counts add up, and may be at another limit.
                let is_same = |it: &Problem| {
                    it.key() == problem.key()
                        && !it.reason.is_of_workload()
                        && (it.subject != Subject::Cluster || it.text == problem.text)
                };
                match all.iter_mut().find(|(it, shards)| is_same(it) && !shards.contains(shard)) {
                    Some((_, shards)) => shards.push(*shard),
                    None => all.push((problem, [*shard].into())),
                }
            }
        }
        all.sort_by_key(|(it, _)| Reverse(it.severity));
        all
    }

    /// The advice for a node's process. A shard without an overview may need any node, except one that is known to
    /// lack the shard.
    pub fn restart_advice(&self, node: NodeId) -> RestartAdvice {
        let shards = all_shards(self.shards).filter(|it| self.host != Some(node) || !self.is_elsewhere(*it));
        let overview = |shard| self.overviews().find(|(of, _)| *of == shard).map(|(_, it)| it);
        let advice = RestartAdvice::for_process(node, shards.map(overview));
        match self.overviews().find_map(|(_, it)| it.observer_failure()) {
            Some(failure) if advice == RestartAdvice::Safe => {
                RestartAdvice::Unknown(failure.text.to_string())
            }
            _ => advice,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::Name;
    use crate::cluster::health::Health;
    use crate::cluster::overview::MemberState;
    use crate::cluster::problem::Severity;
    use crate::cluster::workload::Workload;

    /// A letter for each node: `v` is a voter that is up, `x` one that is not, and `-` no member.
    fn overview(letters: &str) -> Option<Overview> {
        let name = Name::new("c").unwrap();
        let member = |(node, letter)| {
            let mut member =
                MemberState::new(NodeId(node), name.clone(), true, (letter == 'x').then(|| "silent".into()));
            member.reaches = Some((1..=6).map(NodeId).collect());
            member
        };
        let members: Vec<_> = (1..).zip(letters.chars()).filter(|it| it.1 != '-').map(member).collect();
        let first = members.first()?.node;
        Some(Overview::new(name.clone(), first, Some(first), members))
    }

    fn report(overviews: &[Option<Overview>]) -> Report<'_> {
        let sights =
            overviews.iter().map(|it| it.as_ref().map_or(Sight::Partial("gone".into(), &[]), Sight::Whole));
        Report {
            shards: overviews.len() as u32,
            sights: (0..).map(ShardId).zip(sights).collect(),
            host: None,
        }
    }

    fn may_restart(report: &Report<'_>) -> String {
        let letter =
            |node| if report.restart_advice(NodeId(node)) == RestartAdvice::Safe { 'y' } else { 'n' };
        (1..=4).map(letter).collect()
    }

    #[test]
    fn the_worst_shard_comes_first_and_a_node_may_restart_only_if_all_its_shards_can_spare_it() {
        for (shards, first, restarts) in [
            (["vvv", "vvv", "---vvv"], "healthy: 3 of 3 voters are up in all 3 shards", "yyyy"),
            (["vvv", "vvx", "---vvv"], "degraded: 2 of 3 voters are up in shard 1", "nnyy"),
            (["vvx", "vxv", "vvv"], "degraded: 2 of 3 voters are up in shards 0,1", "nnnn"),
            (["vvx", "vvv", "vxx"], "down: 1 of 3 voters is up in shard 2", "nnnn"),
            (["vvv", "vvx", ""], "gone in shard 2", "nnnn"),
        ] {
            let overviews = shards.map(overview);
            let report = report(&overviews);
            assert_eq!((&*report.summary()[0], &*may_restart(&report)), (first, restarts));
            assert!(first.replace("gone", "down").starts_with(report.status().word()));
        }
    }

    #[test]
    fn a_node_says_nothing_of_a_shard_that_it_lacks_and_does_not_call_one_down_that_only_it_misses() {
        for (last, status, restarts) in
            [("vvv", HealthStatus::Healthy, "nynn"), ("", HealthStatus::Degraded, "nnnn")]
        {
            let overviews = ["", "vvv", last].map(overview);
            let mut report = Report { host: Some(NodeId(2)), ..report(&overviews) };
            report.sights.remove(0);
            assert_eq!((report.status(), &*may_restart(&report)), (status, restarts));
            assert_eq!(report.summary().last().unwrap(), "this node lacks shard 0");
        }
    }

    #[test]
    fn an_observer_that_cannot_take_a_lock_calls_no_restart_safe() {
        let mut seen = overview("vvv").unwrap();
        seen.problems.push(Problem::new(
            Reason::Unreachable,
            Severity::Degraded,
            Subject::Cluster,
            "cut off",
        ));
        let overviews = [Some(seen), overview("vvv")];
        assert_eq!(report(&overviews).restart_advice(NodeId(1)), RestartAdvice::Unknown("cut off".into()));
        assert!(report(&overviews).summary()[0].starts_with("unknown: this client"));
    }

    #[test]
    fn shards_whose_workloads_differ_share_one_line() {
        let none = Workload::default();
        let workloads =
            [Workload { missed_jobs: 1, ..none }, Workload { deadlocks: 1, missed_jobs: 2, ..none }, none];
        let overviews = workloads.map(|workload| {
            let mut seen = overview("vvv")?;
            seen.problems.extend(workload.problems());
            Some(seen)
        });
        assert_eq!(
            report(&overviews).summary(),
            [
                "healthy: 3 of 3 voters are up in all 3 shards",
                "locks or jobs need attention (deadlock, job_missed)"
            ]
        );
        assert_eq!(
            report(&overviews[..1]).summary(),
            ["healthy: 3 of 3 voters are up, with warnings (job_missed)"]
        );
    }

    #[test]
    fn the_workload_is_listed_for_each_shard_and_changes_no_status_and_no_advice() {
        let workload = Workload {
            deadlocks: 1,
            suspected_deadlocks: 2,
            quarantined: 3,
            conflicts: 4,
            failed_jobs: 5,
            missed_jobs: 6,
            unmonitored_jobs: 7,
        };
        let mut seen = overview("vvv").unwrap();
        seen.problems.extend(workload.problems());
        let counted = seen.problems.iter().map(|it| (it.reason, it.text.message()[..1].parse().unwrap()));
        assert!(counted.eq(Reason::ALL.iter().copied().filter(|it| it.is_of_workload()).zip(1_u8..)));
        let health = Health::of(seen.problems.clone());
        assert_eq!((health.trouble(), &health.warning, health.problems.len()), (None, &None, 7));

        seen.problems.push(Problem::new(Reason::Clock, Severity::Warning, Subject::Node(NodeId(1)), "wrong"));
        let overviews = vec![Some(seen); 2];
        let report = report(&overviews);
        assert_eq!((report.status(), &*may_restart(&report)), (HealthStatus::Healthy, "yyyn"));
        assert_eq!(report.problems().len(), 2 * 7 + 1);
        assert_eq!(Workload::default().problems().count(), 0);
    }
}
