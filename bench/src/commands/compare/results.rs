//! What the rounds found, and what may be said of it: medians over the rounds that count, and ratios
//! within a round, because the machine differs more between rounds than within one.

use super::presets::Arrangement;
use crate::measure::Measured;
use crate::measure::delivery::Deliveries;
use crate::report::{Report, Spread, report};

pub(crate) const PALISADE: &str = "Palisade";

/// A system in one arrangement.
pub(super) type Contender = (&'static str, Arrangement);

/// What one contender did of one workload in one round.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) contender: Contender,
    pub(super) workload: &'static str,
    pub(super) round: u32,
    pub(super) figures: Report,
}

impl Row {
    /// The figures with what they are of.
    pub(super) fn report(&self) -> Report {
        self.figures.clone().and(report! {
            "system": self.contender.0,
            "connections_to": self.contender.1.name(),
            "work": self.workload,
            "round": self.round,
            "counted": self.figures.is_quiet(),
        })
    }
}

/// The figures of any workload. With watchers an operation is an event, from when its change was due.
pub(super) fn figures(measured: &Measured) -> Report {
    report! {
        "operations_per_s": measured.per_second(),
        "p50_us": measured.quantile_us(0.5),
        "p99_us": measured.quantile_us(0.99),
        "server_cpu_us_per_op": measured.cpu_us(measured.usage.servers),
        "generator_cpu_us_per_op": measured.cpu_us(measured.usage.own),
        "node_cores": measured.usage.node_cores(),
        "node_mb_per_s": measured.usage.node_mb_per_s(),
        "others_cores": measured.usage.others_cores(),
        "steal_cores": measured.usage.steal_cores(),
    }
    .and(measured.allocations())
}

/// Those that only watchers have.
pub(super) fn delivery_figures(deliveries: &Deliveries) -> Report {
    report! {
        "changes": deliveries.changes(),
        "changes_told_to_all": deliveries.complete(),
        "to_last_p50_us": deliveries.to_last.value_at_quantile(0.5),
        "to_last_max_us": deliveries.to_last.max(),
    }
}

/// The rows of one workload.
pub(super) struct Results<'a>(Vec<&'a Row>);

impl<'a> Results<'a> {
    pub(super) fn of(workload: &str, rows: &'a [Row]) -> Results<'a> {
        Results(rows.iter().filter(|row| row.workload == workload).collect())
    }

    /// Palisade first, then by name.
    pub(super) fn contenders(&self) -> Vec<Contender> {
        let mut contenders: Vec<Contender> = self.0.iter().map(|row| row.contender).collect();
        contenders.sort_by_key(|(system, at)| (*system != PALISADE, *system, at.name()));
        contenders.dedup();
        contenders
    }

    pub(super) fn peers(&self) -> Vec<Contender> {
        self.contenders().into_iter().filter(|(system, _)| *system != PALISADE).collect()
    }

    /// Each peer in the arrangement that suits it better: the one with the higher median rate.
    pub(super) fn peers_at_their_best(&self) -> Vec<Contender> {
        let rate = |peer: &Contender| self.spread(*peer, "operations_per_s").map_or(0.0, |s| s.median);
        let best =
            |same: &[Contender]| same.iter().copied().reduce(|a, b| if rate(&b) > rate(&a) { b } else { a });
        self.peers().chunk_by(|a, b| a.0 == b.0).filter_map(best).collect()
    }

    /// Whether a peer was faster in another arrangement, in the first round.
    pub(super) fn has_lost(&self, peer: Contender) -> bool {
        let first = || self.0.iter().filter(|row| row.round == 1 && row.contender.0 == peer.0);
        let rate = |row: &Row| row.figures.number("operations_per_s");
        let own = first().find(|row| row.contender == peer).and_then(|row| rate(row));
        own.is_some() && first().any(|row| rate(row) > own)
    }

    /// How many rounds count, of how many.
    pub(super) fn rounds(&self, contender: Contender) -> (usize, usize) {
        (self.counted(contender).count(), self.0.iter().filter(|row| row.contender == contender).count())
    }

    pub(super) fn total(&self, contender: Contender, figure: &str) -> Option<f64> {
        self.counted(contender).filter_map(|row| row.figures.number(figure)).reduce(|a, b| a + b)
    }

    pub(super) fn spread(&self, contender: Contender, figure: &str) -> Option<Spread> {
        Spread::over(self.counted(contender).map(|row| &row.figures), figure)
    }

    /// Palisade's figure by the peer's, for each round that counts for both; Palisade in the peer's arrangement
    /// if it was measured in that.
    pub(super) fn ratios(&self, peer: Contender, figure: &str) -> Vec<(u32, f64)> {
        let ours = self.contenders().into_iter().filter(|(system, _)| *system == PALISADE);
        let at = ours.map(|(_, at)| at).min_by_key(|at| *at != peer.1).unwrap_or(peer.1);
        let ratio = |ours: &Row| {
            let theirs = self.counted(peer).find(|row| row.round == ours.round)?;
            let ratio = ours.figures.number(figure)? / theirs.figures.number(figure)?;
            ratio.is_finite().then_some((ours.round, ratio))
        };
        self.counted((PALISADE, at)).filter_map(ratio).collect()
    }

    fn counted(&self, contender: Contender) -> impl Iterator<Item = &Row> {
        self.0.iter().copied().filter(move |row| row.contender == contender && row.figures.is_quiet())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::Arrangement::{All, Leader};
    use super::*;

    const RATE: &str = "operations_per_s";

    /// A row of which only the rate and the noise matter.
    pub(crate) fn row(system: &'static str, at: Arrangement, round: u32, rate: f64, others: f64) -> Row {
        let figures = report! { RATE: rate, "others_cores": others };
        Row { contender: (system, at), workload: "solo", round, figures }
    }

    #[test]
    fn a_noisy_round_is_marked_and_left_out_of_medians_and_ratios() {
        let rows = [
            row(PALISADE, Leader, 1, 100.0, 0.0),
            row(PALISADE, Leader, 2, 300.0, 0.05),
            row(PALISADE, Leader, 3, 900.0, 0.21),
            row("etcd", Leader, 1, 50.0, 0.2),
            row("etcd", Leader, 2, 10.0, 0.9),
            row("etcd", Leader, 3, 60.0, 0.0),
        ];
        let results = Results::of("solo", &rows);
        let (ours, theirs) = ((PALISADE, Leader), ("etcd", Leader));
        assert_eq!(results.rounds(ours), (2, 3));
        assert_eq!(results.spread(ours, RATE).map(|s| s.median), Some(200.0));
        assert_eq!(results.spread(theirs, RATE).map(|s| (s.min, s.max)), Some((50.0, 60.0)));
        assert_eq!(results.ratios(theirs, RATE), [(1, 2.0)]);
        assert_eq!([2, 3].map(|n| rows[n].report().text("{counted}")), ["false", "true"]);
    }

    #[test]
    fn a_peer_is_compared_with_palisade_in_the_same_arrangement_if_there_is_one() {
        let rows = [
            row(PALISADE, Leader, 1, 100.0, 0.0),
            row(PALISADE, All, 1, 40.0, 0.0),
            row("etcd", Leader, 1, 50.0, 0.0),
            row("etcd", All, 1, 80.0, 0.0),
        ];
        let results = Results::of("solo", &rows);
        assert_eq!(results.ratios(("etcd", Leader), RATE), [(1, 2.0)]);
        assert_eq!(results.ratios(("etcd", All), RATE), [(1, 0.5)]);
    }

    #[test]
    fn a_peer_is_quoted_in_the_arrangement_that_suits_it() {
        let rows = [
            row("ZooKeeper", Leader, 1, 70.0, 0.0),
            row("ZooKeeper", All, 1, 80.0, 0.0),
            row("etcd", Leader, 1, 40.0, 0.0),
            row("etcd", All, 1, 90.0, 0.5),
            row(PALISADE, Leader, 1, 160.0, 0.0),
        ];
        let results = Results::of("solo", &rows);
        assert_eq!(results.contenders()[0], (PALISADE, Leader));
        assert_eq!(results.peers_at_their_best(), [("ZooKeeper", All), ("etcd", Leader)]);
        assert_eq!([Leader, All].map(|at| results.has_lost(("ZooKeeper", at))), [true, false]);
        assert_eq!(results.ratios(("ZooKeeper", All), RATE), [(1, 2.0)]);
    }
}
