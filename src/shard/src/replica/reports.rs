//! The reports on health that members send each other, with or without a leader.
//!
//! A report returns the time stamp of the last report from each peer. That gives the round trip through the queues of a
//! link, without comparing two clocks. A node behind a congested link thus knows how old its news is.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::layout::Blob;
use palisade_types::overview::Overview;
use palisade_types::problem::{Problem, Severity};
use palisade_types::time::millis;
use palisade_types::{NodeId, Time, layout};

use crate::replica::Replica;
use crate::replica::gaps::Gaps;
use crate::replica::lag::MISSED_AFTER;

/// Wall clocks that differ by no more than this agree.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 5_000;

/// The wall clock is read in every turn, but a reading that is no surprise is taken only this often.
const DATE_KEPT: Duration = Duration::from_millis(100);

/// A reading of one process's monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The number of the process's start.
    pub boot: u64,
    pub ms: u64,
}

/// What a member tells the other members about twice a second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthReport {
    pub sent: Stamp,
    /// For each peer, the stamp of its last report, plus the time since that report arrived.
    pub echoes: Vec<(NodeId, Stamp)>,
    /// The sender's wall clock, in milliseconds since 1970.
    pub date_ms: Option<u64>,
    /// The members with which the sender exchanges messages.
    pub reaches: Vec<NodeId>,
    pub problems: Vec<Problem>,
    /// Meaningless bytes, which test whether a link carries large packets.
    pub padding: Vec<u8>,
}

layout! {
    struct HealthReport { sent, echoes, date_ms, reaches, problems, padding as Blob("padding", u16::MAX.into()) }
    struct Stamp { boot, ms }
}

impl HealthReport {
    /// Whether both reports have the same links and problems, apart from figures and warnings.
    fn says_the_same(&self, other: &HealthReport) -> bool {
        let [own, others] = [self, other].map(|report| {
            report.problems.iter().filter(|it| it.severity > Severity::Warning).map(Problem::key)
        });
        self.reaches == other.reaches && own.eq(others)
    }
}

pub(crate) struct Received {
    pub(crate) at: Time,
    /// Zero until the peer has returned a stamp.
    pub(crate) round_trip: Duration,
    /// The report was made no earlier than this.
    pub(super) made_after: Time,
    pub(crate) report: HealthReport,
}

impl Received {
    /// What the sender's wall clock shows now.
    pub(super) fn date_ms(&self, now: Time) -> Option<u64> {
        Some(self.report.date_ms?.saturating_add(millis(now.since(self.at))))
    }

    fn is_fresh(&self, now: Time) -> bool {
        now.since(self.at) + self.round_trip < MISSED_AFTER
    }
}

#[derive(Default)]
pub(crate) struct Reports {
    /// The last report that this node has made.
    pub(crate) own: HealthReport,
    /// The last report of each peer, until its connection ends.
    pub(crate) received: BTreeMap<NodeId, Received>,
    /// When a peer last reported other links or problems than before.
    pub(crate) changed_at: Time,
    /// The last overview from a leader, and when it arrived.
    pub(crate) of_leader: Option<(Time, Box<Overview>)>,
    /// What this node shows to whoever asks.
    pub(crate) overview: Option<Box<Overview>>,
    /// When this node last read its wall clock, and the reading.
    wall: Option<(Time, u64)>,
    pub(crate) gaps: Gaps,
}

impl Reports {
    pub(crate) fn fresh(&self, now: Time) -> impl Iterator<Item = (NodeId, &Received)> {
        self.received.iter().filter(move |(_, it)| it.is_fresh(now)).map(|(node, it)| (*node, it))
    }

    pub(crate) fn round_trip(&self, node: Option<NodeId>) -> Duration {
        node.and_then(|node| self.received.get(&node)).map_or(Duration::ZERO, |it| it.round_trip)
    }

    /// What this node's own wall clock shows.
    pub(crate) fn own_date_ms(&self, now: Time) -> Option<u64> {
        self.wall.map(|(at, ms)| ms + millis(now.since(at)))
    }
}

impl Replica {
    fn stamp(&self, now: Time) -> Stamp {
        Stamp { boot: self.config.boot, ms: millis(now.since(Time::ZERO)) }
    }

    /// The current report of a member, which may be this node.
    pub(crate) fn report_of(&self, node: NodeId) -> Option<&HealthReport> {
        if node != self.config.node {
            return self.reports.received.get(&node).filter(|it| it.is_fresh(self.seen)).map(|it| &it.report);
        }
        let sent = self.reports.own.sent;
        (sent != Stamp::default() && self.seen < Time::from_millis(sent.ms) + MISSED_AFTER)
            .then_some(&self.reports.own)
    }

    pub(crate) fn health_report(
        &self,
        now: Time,
        reaches: Vec<NodeId>,
        problems: Vec<Problem>,
    ) -> HealthReport {
        let echo = |(node, it): (&NodeId, &Received)| {
            (
                *node,
                Stamp { ms: it.report.sent.ms.saturating_add(millis(now.since(it.at))), ..it.report.sent },
            )
        };
        let echoes = self.reports.received.iter().map(echo).collect();
        HealthReport {
            sent: self.stamp(now),
            echoes,
            date_ms: self.reports.own_date_ms(now),
            reaches,
            problems,
            padding: Vec::new(),
        }
    }

    pub(crate) fn on_health_report(&mut self, now: Time, from: NodeId, report: HealthReport) {
        let own = self.stamp(now);
        let echo = report.echoes.iter().find(|(node, it)| *node == self.config.node && it.boot == own.boot);
        let round_trip = Duration::from_millis(echo.map_or(0, |(_, it)| own.ms.saturating_sub(it.ms)));
        if self.reports.received.get(&from).is_none_or(|last| !last.report.says_the_same(&report)) {
            self.reports.changed_at = now;
        }
        self.restarts.on_report(now, from, report.sent.boot);
        let (made_after, date_ms) = (echo.map_or(now, |(_, it)| Time::from_millis(it.ms)), report.date_ms);
        let last = self.reports.received.insert(from, Received { at: now, round_trip, made_after, report });
        self.reports.gaps.on_report(last.and_then(|it| it.report.date_ms), date_ms);
        self.agree_on_date(now);
    }

    pub(crate) fn on_wall_clock(&mut self, now: Time, ms: u64) {
        let last = self.reports.wall;
        if last.is_some_and(|(at, last)| now < at + DATE_KEPT && ms.abs_diff(last) <= millis(DATE_KEPT)) {
            return;
        }
        self.reports.gaps.on_wall_clock(now, last.map(|(_, ms)| ms), ms);
        self.reports.wall = Some((now, ms));
        self.agree_on_date(now);
    }

    fn agree_on_date(&mut self, now: Time) {
        self.agreed_date_ms(now).into_iter().for_each(|ms| self.clock.note_date(now, ms));
    }

    /// The date by this node's wall clock, unless the median of the voters' clocks is far from it. Ages are
    /// differences of such dates, so one wrong clock at a leader would falsify them all.
    pub(crate) fn agreed_date_ms(&self, now: Time) -> Option<u64> {
        let own = self.reports.own_date_ms(now)?;
        let voters = self.reports.fresh(now).filter(|(node, _)| self.raft.is_voter(*node));
        let mut dates: Vec<u64> = voters.filter_map(|(_, it)| it.date_ms(now)).chain([own]).collect();
        dates.sort_unstable();
        // Of two in the middle, the one that continues the dates in the log is more likely to be right.
        let logged = self.machine.date(self.clock.now_ms(now)).unwrap_or(own);
        let (lower, upper) = (dates[(dates.len() - 1) / 2], dates[dates.len() / 2]);
        let median = if lower.abs_diff(logged) <= upper.abs_diff(logged) { lower } else { upper };
        Some(if own.abs_diff(median) > CLOCK_TOLERANCE_MS { median } else { own })
    }
}
