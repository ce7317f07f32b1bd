//! The overview of the cluster: the union of all members' problems, as the leader sees it if there is one.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::health::Health;
use palisade_types::overview::{Load, MemberState, Overview};
use palisade_types::problem::{Problem, Severity};
use palisade_types::workload::Workload;
use palisade_types::{MemberRecord, Suffrage, Time};

use super::cluster::unreachable;
use crate::replica::lag::MISSED_AFTER;
use crate::replica::reports::HealthReport;
use crate::shard::Shard;

impl Shard {
    /// Renews the overview, and returns the report for the other members. Call it at least twice a second. A leader also
    /// sends its [`Shard::overview`].
    ///
    /// `of_host` are the problems that only the driver knows.
    pub fn report_health(&mut self, now: Time, of_host: Vec<Problem>) -> HealthReport {
        let problems = self.health_with(now, of_host).problems;
        let is_broken = |peer| {
            problems.iter().any(|it| it.subject.peer() == Some(peer) && it.severity > Severity::Warning)
        };
        let heard = self.replica.reports.fresh(now).map(|(node, _)| node);
        let reaches = heard.filter(|peer| !is_broken(*peer)).collect();
        self.replica.reports.own = self.replica.health_report(now, reaches, problems);
        self.replica.reports.gaps.is_report_due = false;
        self.show_overview(now);
        self.replica.reports.own.clone()
    }

    /// Adds the driver's totals of command latencies to an overview that this node has made.
    pub fn set_timed(&mut self, totals: (u64, u64)) {
        let own = self.replica.config.node;
        if let Some(overview) = self.replica.reports.overview.as_mut().filter(|it| it.node == own) {
            (overview.load.timed, overview.load.timed_us) = totals;
        }
    }

    /// The overview that this node shows.
    pub fn overview(&self) -> Option<&Overview> {
        self.replica.reports.overview.as_deref()
    }

    pub(crate) fn show_overview(&mut self, now: Time) {
        let (reports, leader) = (&self.replica.reports, self.leader());
        let is_current = |(at, it): &&(Time, Box<Overview>)| {
            Some(it.node) == leader && now.since(*at) + reports.round_trip(leader) < MISSED_AFTER
        };
        let of_leader = reports.of_leader.as_ref().filter(is_current).map(|(_, it)| it.clone());
        let Some(mut overview) = of_leader.or_else(|| self.own_view(now).map(Box::new)) else { return };
        let heard = reports.fresh(now).map(|(node, it)| (node, &it.report));
        for (node, report) in [(self.replica.config.node, &self.replica.reports.own)].into_iter().chain(heard)
        {
            overview.add_report(node, report.reaches.clone(), &report.problems);
        }
        overview.sort_problems();
        self.replica.reports.overview = Some(overview);
    }

    /// The members as this node sees them. A follower, or a leader that is still new, knows only whom it hears.
    fn own_view(&self, now: Time) -> Option<Overview> {
        let (replica, own, raft) = (&self.replica, self.replica.config.node, self.replica.raft.status());
        let knows_all = replica.raft.leads() && replica.is_term_settled();
        let is_heard = |node| {
            let has_reported = || replica.reports.fresh(now).any(|(from, _)| from == node);
            node == own
                || !replica.misses_peer(node)
                || self.replica.reports.own.reaches.contains(&node)
                || has_reported()
        };
        let mut silent = Vec::new();
        let state = |it: &MemberRecord| {
            let absence = match knows_all {
                true => replica.absence(&raft, it.node),
                false => {
                    (!is_heard(it.node)).then(|| unreachable(it.node)).inspect(|it| silent.push(it.clone()))
                }
            };
            MemberState::new(
                it.node,
                it.address.clone(),
                it.suffrage != Suffrage::Learner,
                absence.map(|it| it.text),
            )
        };
        let members = replica.members()?.nodes().iter().map(state).collect();
        let name = replica.config.founding.as_ref()?.charter.name.clone();
        let mut overview = Overview::new(name, own, raft.leader, members);
        for it in &mut silent {
            let of_link =
                replica.reports.own.problems.iter().filter(|link| link.subject.peer() == it.subject.node());
            (it.seen_by, it.for_ms) = (Some(own), of_link.map(|link| link.for_ms).max().unwrap_or(0));
        }
        (overview.problems, overview.load) = (silent, self.load(now));
        overview.trouble = Health::of(self.replica.reports.own.problems.clone()).cluster.map(|it| it.text);
        Some(overview)
    }

    /// The date, by this node's wall clock unless the other voters contradict that clock.
    pub fn date_ms(&self, now: Time) -> Option<u64> {
        self.replica.clock.date_ms(now)
    }

    /// What this node's state holds.
    pub fn load(&self, now: Time) -> Load {
        let (machine, clock_ms) = (&self.replica.machine, self.replica.clock.now_ms(now));
        let mut load = machine.load(machine.stamp(clock_ms));
        load.clock_ms = clock_ms;
        load
    }

    /// What needs attention in this node's state, except what only a search can find. `None` if the state may be old.
    pub fn workload(&self, now: Time) -> Option<Workload> {
        let Load { quarantined, failed_jobs, .. } = self.load(now);
        let conflicts = self.replica.machine.counts().resource_conflicts;
        (self.replica.has_caught_up() && !self.replica.is_left_behind() && !self.replica.misses_leader())
            .then_some(Workload { quarantined, conflicts, failed_jobs, ..Workload::default() })
    }

    /// How much is out of service in this node's state.
    pub fn service_counts(&self, now: Time) -> palisade_machine::ServiceCounts {
        let machine = &self.replica.machine;
        machine.service_counts(machine.stamp(self.replica.clock.now_ms(now)))
    }
}
