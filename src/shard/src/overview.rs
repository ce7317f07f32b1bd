//! The cluster at a glance. The server makes this node's overview twice a second, and a leader sends its own to all.

use alloc::boxed::Box;
use alloc::format;
use core::time::Duration;

use palisade_types::overview::{Load, MemberState, Overview};
use palisade_types::reply::{LinkStatus, MemberRow};
use palisade_types::{Refusal, Reply, Suffrage, Time};

use crate::replica::Replica;
use crate::shard::Shard;

/// A leader's word that is older is not passed on.
const FRESH: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Overviews {
    own: Option<Box<Overview>>,
    /// The last of another node, and when it came.
    heard: Option<(Time, Box<Overview>)>,
}

impl Replica {
    pub(crate) fn note_overview(&mut self, now: Time, overview: Box<Overview>) {
        if overview.node == self.config.node {
            self.overviews.own = Some(overview);
        } else {
            self.overviews.heard = Some((now, overview));
        }
    }

    fn overview(&self, now: Time) -> Option<&Overview> {
        let is_good =
            |(at, it): &&(Time, Box<Overview>)| now < *at + FRESH && Some(it.node) == self.raft.leader();
        self.overviews
            .heard
            .as_ref()
            .filter(is_good)
            .map(|(_, it)| it)
            .or(self.overviews.own.as_ref())
            .map(|it| &**it)
    }

    pub(crate) fn overview_reply(&self, now: Time) -> Reply {
        match self.overview(now) {
            Some(overview) => Reply::Overview(Box::new(overview.clone())),
            None => Reply::Refused(Refusal::NotLeader { leader: self.raft.leader() }),
        }
    }
}

impl Shard {
    /// What this node's state holds.
    pub fn load(&self, now: Time) -> Load {
        let (machine, clock_ms) = (&self.replica.machine, self.replica.clock.now_ms(now));
        let mut load = machine.load(machine.stamp(clock_ms));
        load.clock_ms = clock_ms;
        load
    }

    /// How much is out of service in this node's state.
    pub fn service_counts(&self, now: Time) -> palisade_machine::ServiceCounts {
        let machine = &self.replica.machine;
        machine.service_counts(machine.stamp(self.replica.clock.now_ms(now)))
    }

    /// The leader's overview, or else this node's.
    pub fn overview(&self, now: Time) -> Option<&Overview> {
        self.replica.overview(now)
    }

    /// The members as this node sees them, and its load. A node that does not lead knows only its links.
    pub fn own_overview(&self, now: Time, links: &[LinkStatus]) -> Option<Overview> {
        let (replica, report) = (&self.replica, self.replica.cluster_report()?);
        let absent =
            if replica.is_term_settled() { replica.absent_voters(&replica.raft.status()) } else { [].into() };
        let state = |MemberRow { member, answers, .. }: MemberRow| {
            let (node, votes) = (member.node, member.suffrage != Suffrage::Learner);
            let is_cut_off = links.iter().any(|link| link.node == node && link.down.is_some());
            let is_silent = is_cut_off || (!votes && !answers && self.is_leading());
            let known = absent.iter().find(|(absent, _)| *absent == node).map(|(_, why)| why.clone());
            let trouble = known.or_else(|| is_silent.then(|| format!("node {node} does not answer")));
            MemberState::new(node, member.address, votes, trouble)
        };
        let members = report.members.into_iter().map(state).collect();
        let mut overview = Overview::new(report.charter.name, replica.config.node, report.leader, members);
        overview.load = self.load(now);
        Some(overview)
    }
}
