//! The rates on new keys, as SVG: a panel of bars for each workload, with a scale of its own. It has no
//! background, and its colours can be read on white and on black.

use super::rounds::{Lines, RATE, Rounds};
use super::tables::{SYSTEMS, WORKS, Work};
use crate::commands::compare::PALISADE;
use crate::plot::{COLOURS, TEXT};

const OURS: &str = COLOURS[0];
const THEIRS: &str = COLOURS[3];
const COLUMNS: usize = 2;
const PANEL_WIDTH: usize = 380;
const LINE: usize = 18;
/// Where the bars begin, and the length of a panel's longest.
const BARS_AT: usize = 80;
const BAR_MAX: f64 = 220.0;

/// A system with its rounds.
type Bar<'a> = (&'static str, Rounds<'a>);

pub(super) fn render(lines: &Lines) -> String {
    let bars = |work: &'static Work| {
        let all = SYSTEMS.into_iter().map(|system| (system, lines.of(work.name, system)));
        let bars: Vec<Bar<'_>> = all.filter(|(_, rounds)| rounds.median(RATE).is_some()).collect();
        (!bars.is_empty()).then_some((work.label, bars))
    };
    let panels: Vec<_> = WORKS.iter().take(COLUMNS).filter_map(bars).collect();
    let mut body = String::new();
    for (column, (label, bars)) in panels.iter().enumerate() {
        body +=
            &format!("<g transform='translate({} 0)'>\n{}</g>\n", column * PANEL_WIDTH, panel(label, bars));
    }
    let top = LINE * (2 + panels.iter().map(|(_, bars)| bars.len()).max().unwrap_or(0));
    let (width, height) = (COLUMNS * PANEL_WIDTH, top + LINE);
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' viewBox='0 0 {width} {height}' \
         role='img' font-family='sans-serif' font-size='12' fill='{TEXT}'>\n\
         <title>Operations a second of Palisade and its peers</title>\n{body}\
         <text y='{}'>A cycle is one lock and unlock. Each panel has its own scale. \
         Redis is one node, and the others are three.</text>\n</svg>\n",
        top + LINE / 2
    )
}

fn panel(label: &str, bars: &[Bar<'_>]) -> String {
    let rate = |rounds: &Rounds<'_>| rounds.median(RATE).unwrap_or_default();
    let most = bars.iter().map(|(_, rounds)| rate(rounds)).fold(1.0, f64::max);
    let mut text = format!("<text y='13' font-weight='bold'>{label}</text>\n");
    for (n, (system, rounds)) in bars.iter().enumerate() {
        let (y, length) = (LINE * (n + 1) + 2, (rate(rounds) / most * BAR_MAX).ceil() as usize);
        let (colour, base) = (if *system == PALISADE { OURS } else { THEIRS }, y + 11);
        text += &format!(
            "<text y='{base}'>{system}</text><rect x='{BARS_AT}' y='{y}' width='{length}' height='13' fill='{colour}'/>\
             <text x='{}' y='{base}'>{}</text>\n",
            BARS_AT + length + 6,
            rounds.show(RATE)
        );
    }
    text
}
