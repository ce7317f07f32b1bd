//! Line plots as SVG: panels above each other, with one horizontal scale. The colours can be read on white and on black.

use std::fs;
use std::path::Path;

use crate::error::{BenchError, Result};

pub(crate) const TEXT: &str = "#777c85";
pub(crate) const COLOURS: [&str; 5] = ["#2f7de1", "#d9822b", "#b45bcf", "#9aa0a8", "#2e9e6b"];
/// Of a plot in the terminal.
const COLUMNS: usize = 60;
const PANEL_HEIGHT: usize = 220;
/// The edges of the lines' area in a panel. The legend is to the right of that area.
const LEFT: f64 = 50.0;
const RIGHT: f64 = 640.0;
const TOP: f64 = 30.0;
const BOTTOM: f64 = 190.0;

#[derive(Clone, Copy)]
pub(crate) enum Scale {
    /// Begins at zero.
    Linear,
    Log,
}

pub(crate) struct Panel {
    pub(crate) title: &'static str,
    pub(crate) scale: Scale,
    /// Each has a name and points.
    pub(crate) lines: Vec<(&'static str, Vec<(f64, f64)>)>,
    /// Stretches of the horizontal axis that get a grey background.
    pub(crate) shaded: Vec<(f64, f64)>,
}

impl Panel {
    fn points(&self) -> impl Iterator<Item = &(f64, f64)> {
        self.lines.iter().flat_map(|(_, points)| points)
    }
}

/// Two or more round numbers that enclose all values.
struct Axis {
    scale: Scale,
    ticks: Vec<f64>,
}

impl Axis {
    fn new(scale: Scale, values: impl Iterator<Item = f64>) -> Axis {
        let (min, max) = values.fold((f64::MAX, 1.0_f64), |(min, max), v| (min.min(v), max.max(v)));
        let round: Vec<f64> =
            (0..15).flat_map(|n| [1.0, 2.0, 5.0].map(|m| m * 10_f64.powi(n) / 1e3)).collect();
        let above = |value: f64| round.partition_point(|tick| *tick < value);
        let ticks = match scale {
            Scale::Linear => {
                let step = round[above(max / 6.0)].max(1.0);
                (0..=(max / step).ceil() as u32).map(|n| f64::from(n) * step).collect()
            }
            Scale::Log => {
                let below = round.iter().rposition(|tick| *tick <= min && *tick < max);
                round[below.unwrap_or(0)..=above(max)].to_vec()
            }
        };
        Axis { scale, ticks }
    }

    /// Where a value lies between the positions of the first tick and the last.
    fn position(&self, value: f64, from: f64, to: f64) -> f64 {
        let (first, last) = (self.ticks[0], self.ticks[self.ticks.len() - 1]);
        let share = match self.scale {
            Scale::Linear => value / last,
            Scale::Log => (value / first).log(last / first).max(0.0),
        };
        (from + share * (to - from)).round()
    }
}

/// Writes the plot, if a file is named. The label and the scale are those of the horizontal axis.
pub(crate) fn write(path: Option<&Path>, label: &str, scale: Scale, panels: &[Panel]) -> Result<()> {
    let Some(path) = path else { return Ok(()) };
    let across = Axis::new(scale, panels.iter().flat_map(Panel::points).map(|point| point.0));
    let (height, title) = (PANEL_HEIGHT * panels.len() + 12, panels.first().map_or("", |panel| panel.title));
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='760' height='{height}' viewBox='0 0 760 {height}' role='img' \
         font-family='sans-serif' font-size='11' fill='{TEXT}'>\n<title>{title}</title>\n"
    );
    for (n, panel) in panels.iter().enumerate() {
        svg += &format!("<g transform='translate(0 {})'>\n{}</g>\n", n * PANEL_HEIGHT, draw(panel, &across));
    }
    svg += &format!("<text x='{RIGHT}' y='{}' text-anchor='end'>{label}</text>\n</svg>\n", height - 6);
    fs::write(path, svg).map_err(|e| BenchError::io(path.display(), e))
}

/// A plot for the terminal, with a logarithmic scale. A column shows the highest of its values, or `?` if one is missing.
pub(crate) fn bars(values: &[Option<f64>]) -> String {
    let highest =
        |chunk: &[Option<f64>]| chunk.iter().try_fold(0.0, |max, value| value.map(|it| it.max(max)));
    let columns = Vec::from_iter(values.chunks(values.len().div_ceil(COLUMNS).max(1)).map(highest));
    let width = COLUMNS / columns.len().max(1);
    let mut text = String::new();
    for tick in Axis::new(Scale::Log, columns.iter().flatten().copied()).ticks.into_iter().rev() {
        let cell =
            |value: &Option<f64>| value.map_or("?", |it| if it >= tick { "#" } else { " " }).repeat(width);
        text += &format!("{tick:>14} |{}\n", columns.iter().map(cell).collect::<String>().trim_end());
    }
    format!("{text}{:>16}{} {}", "+", "-".repeat(width * columns.len()), values.len())
}

fn draw(panel: &Panel, across: &Axis) -> String {
    let up = Axis::new(panel.scale, panel.points().map(|point| point.1));
    let (x, y) = (|value| across.position(value, LEFT, RIGHT), |value| up.position(value, BOTTOM, TOP));
    let mut svg = format!("<text y='14' font-size='12' font-weight='bold'>{}</text>\n", panel.title);
    for &(from, to) in &panel.shaded {
        svg += &format!("<path d='M{0} {TOP}H{1}V{BOTTOM}H{0}' opacity='.15'/>\n", x(from), x(to));
    }
    for &tick in &across.ticks {
        svg += &format!("<text x='{}' y='{BOTTOM}' dy='16' text-anchor='middle'>{tick}</text>\n", x(tick));
    }
    for &tick in &up.ticks {
        svg += &format!(
            "<path d='M{LEFT} {0}H{RIGHT}' stroke='{TEXT}' opacity='.25'/>\
             <text x='{1}' y='{0}' dy='4' text-anchor='end'>{tick}</text>\n",
            y(tick),
            LEFT - 6.0
        );
    }
    for (n, ((name, points), colour)) in panel.lines.iter().zip(COLOURS).enumerate() {
        let points: String = points.iter().map(|point| format!("{},{} ", x(point.0), y(point.1))).collect();
        svg += &format!(
            "<polyline points='{points}' fill='none' stroke='{colour}' stroke-width='1.5' stroke-linejoin='round'/>\
             <text x='{RIGHT}' y='{TOP}' dx='12' dy='{}' fill='{colour}' font-weight='bold'>{name}</text>\n",
            4 + 16 * n
        );
    }
    svg
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_encloses_its_values_with_round_numbers() {
        let log = Axis::new(Scale::Log, [0.3, 17.0].into_iter());
        assert_eq!(log.ticks, [0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0]);
        assert_eq!([0.0, 2.0, 20.0].map(|value| log.position(value, 100.0, 0.0)), [100.0, 50.0, 0.0]);
        assert_eq!(Axis::new(Scale::Linear, [130.0].into_iter()).ticks, [0.0, 50.0, 100.0, 150.0]);
    }

    #[test]
    fn an_axis_has_a_length_with_one_value_or_none() {
        for values in [&[][..], &[0.0], &[1000.0]] {
            for scale in [Scale::Linear, Scale::Log] {
                assert!(Axis::new(scale, values.iter().copied()).ticks.len() >= 2);
            }
        }
    }
}
