//! What the lines of a run say: medians, and ratios within a round.

use crate::report::{Report, Spread};

pub(super) const RATE: &str = "operations_per_s";

/// All lines of a run. The first is its setting.
#[derive(Default)]
pub(super) struct Lines(pub(super) Vec<Report>);

impl Lines {
    /// One field, of all lines in which it is a text.
    pub(super) fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(move |line| line.get(name).as_str())
    }

    /// The rounds that count, or all if none does. A peer is taken in the arrangement that it was last measured in
    /// alone, which is its better one, and before that in the faster.
    pub(super) fn of(&self, work: &str, system: &str) -> Rounds<'_> {
        let mut all = self.all(work, system);
        let rank = |line: &Report| ["round", RATE].map(|name| line.number(name).unwrap_or(0.0) as u64);
        let best = all.iter().copied().max_by_key(|line| rank(line));
        all.retain(|line| best.is_some_and(|best| line.get("connections_to") == best.get("connections_to")));
        Rounds::counted(all)
    }

    /// The same in one arrangement.
    pub(super) fn at(&self, work: &str, system: &str, arrangement: &str) -> Rounds<'_> {
        Rounds::counted(
            self.all(work, system)
                .into_iter()
                .filter(|line| line.get("connections_to") == arrangement)
                .collect(),
        )
    }

    fn all(&self, work: &str, system: &str) -> Vec<&Report> {
        self.0.iter().filter(|line| line.get("work") == work && line.get("system") == system).collect()
    }
}

fn is_noisy(line: &Report) -> bool {
    line.get("counted") == false
}

/// What one system did of one workload.
pub(super) struct Rounds<'a>(pub(super) Vec<&'a Report>);

impl Rounds<'_> {
    fn counted(mut all: Vec<&Report>) -> Rounds<'_> {
        if !all.iter().all(|line| is_noisy(line)) {
            all.retain(|line| !is_noisy(line));
        }
        Rounds(all)
    }

    pub(super) fn spread(&self, figure: &str) -> Option<Spread> {
        Spread::over(self.0.iter().copied(), figure)
    }

    pub(super) fn median(&self, figure: &str) -> Option<f64> {
        self.spread(figure).map(|spread| spread.median)
    }

    /// The median as tables have it: a figure whose name ends in `_us` is shown in milliseconds.
    pub(super) fn show(&self, figure: &str) -> String {
        let unit = if figure.ends_with("_us") { 1e3 } else { 1.0 };
        let mark = if self.0.first().is_some_and(|line| is_noisy(line)) { "†" } else { "" };
        number(self.median(figure).map(|median| median / unit)) + mark
    }

    /// This figure by the other's: the median of the rounds that both have, or else the ratio of their medians.
    pub(super) fn ratio(&self, other: &Rounds<'_>, figure: &str) -> Option<f64> {
        let in_round = |ours: &&Report| {
            let theirs = other.0.iter().find(|line| line.get("round") == ours.get("round"))?;
            Some(ours.number(figure)? / theirs.number(figure)?)
        };
        let paired = Spread::of(self.0.iter().filter_map(in_round)).map(|ratios| ratios.median);
        paired
            .or_else(|| Some(self.median(figure)? / other.median(figure)?))
            .filter(|ratio| ratio.is_finite())
    }
}

/// With as many digits as a reader can use, and commas between thousands.
pub(super) fn number(value: Option<f64>) -> String {
    let Some(value) = value else { return "–".to_owned() };
    if value != 0.0 && value.abs() < 99.95 {
        return format!("{value:.*}", if value.abs() < 2.0 { 2 } else { 1 });
    }
    let mut text = format!("{:.0}", value.abs());
    (1..text.len()).rev().skip(2).step_by(3).for_each(|at| text.insert(at, ','));
    format!("{}{text}", if value < 0.0 { "-" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::report;

    #[test]
    fn numbers_have_few_digits_and_commas() {
        let shown =
            [0.004, 1.254, 9.44, -3.0, 99.96, 999.6, 123_456.0, -1_234_567.0].map(|n| number(Some(n)));
        assert_eq!(shown, ["0.00", "1.25", "9.4", "-3.0", "100", "1,000", "123,456", "-1,234,567"]);
    }

    #[test]
    fn a_peer_is_taken_at_its_best_and_noisy_rounds_only_where_there_are_no_others() {
        let line = |(system, at, round, rate, counted): (&str, &str, u32, u32, bool)| {
            report! { "work": "w", "system": system, "connections_to": at, "round": round, RATE: rate, "counted": counted }
        };
        let lines = [
            ("peer", "leader", 1, 10, true),
            ("peer", "all", 1, 20, true),
            ("peer", "all", 2, 8, true),
            ("ours", "leader", 1, 100, true),
            ("ours", "leader", 2, 1, false),
            ("noisy", "leader", 2, 50, false),
        ];
        let lines = Lines(lines.map(line).to_vec());
        let [peer, ours, noisy, none] = ["peer", "ours", "noisy", "none"].map(|system| lines.of("w", system));
        assert_eq!(
            [&peer, &ours, &noisy, &none].map(|rounds| rounds.show(RATE)),
            ["14.0", "100", "50.0†", "–"]
        );
        assert_eq!([&peer, &noisy, &none].map(|other| ours.ratio(other, RATE)), [Some(5.0), Some(2.0), None]);
    }
}
