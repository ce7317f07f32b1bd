//! What a run found, as named figures. Programs get them as one line of JSON, people get them in a layout, and
//! rounds are summed up by their medians.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::measure::Histogram;
use crate::process::said;

/// A round in which anything else on the machine used more cores than this does not count.
const OTHERS_CORES_MAX: f64 = 0.2;

/// A JSON object of figures. What is unknown is null.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report(Value);

/// Makes a [`Report`], written as the inside of an object of [`json!`].
macro_rules! report {
    ($($figures:tt)*) => { $crate::report::Report::new(serde_json::json!({ $($figures)* })) };
}
pub(crate) use report;

impl Report {
    pub(crate) fn new(mut figures: Value) -> Report {
        round(&mut figures);
        Report(figures)
    }

    /// The figures of both.
    pub(crate) fn and(mut self, more: Report) -> Report {
        for (name, figure) in more.0.as_object().into_iter().flatten() {
            self.0[name] = figure.clone();
        }
        self
    }

    pub(crate) fn only(&self, names: &[&str]) -> Report {
        Report(names.iter().map(|&name| (name, self.0[name].clone())).collect())
    }

    /// A figure by its name, or `outer.inner`.
    pub(crate) fn get(&self, path: &str) -> &Value {
        self.find(path).unwrap_or(&Value::Null)
    }

    fn find(&self, path: &str) -> Option<&Value> {
        path.split('.').try_fold(&self.0, |figures, name| figures.get(name))
    }

    pub(crate) fn number(&self, path: &str) -> Option<f64> {
        self.get(path).as_f64()
    }

    /// Whether the machine is known to have been quiet enough for the round to count.
    pub(crate) fn is_quiet(&self) -> bool {
        self.number("others_cores").is_some_and(|cores| cores <= OTHERS_CORES_MAX)
    }

    /// The median of each figure over the rounds.
    pub(crate) fn medians(rounds: &[Report]) -> Report {
        Report::new(medians(&rounds.iter().map(|round| &round.0).collect::<Vec<_>>()))
    }

    /// Puts the figures into a layout, in place of `{name}` or `{name:format}`. The format is a width, digits behind
    /// the point or both, as in `6.2`; or it is `ms`, for milliseconds with their unit.
    pub(crate) fn text(&self, layout: &str) -> String {
        let mut pieces = layout.split('{');
        let mut text = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (field, literal) = piece.split_once('}').unwrap_or((piece, ""));
            let (name, format) = field.split_once(':').unwrap_or((field, ""));
            debug_assert!(self.find(name).is_some(), "{name} is not in {self}");
            text += &show(self.get(name), format);
            text += literal;
        }
        text
    }
}

/// One line of JSON.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A layout for the figures inside another.
pub(crate) fn within(outer: &str, layout: &str) -> String {
    layout.replace('{', &format!("{{{outer}."))
}

/// Four digits behind the point are more than any of these figures is good for.
fn round(value: &mut Value) {
    match value {
        Value::Object(figures) => figures.values_mut().for_each(round),
        Value::Number(n) if n.is_f64() => *value = json!(n.as_f64().map(|n| (n * 1e4).round() / 1e4)),
        _ => {}
    }
}

fn medians(rounds: &[&Value]) -> Value {
    let Some(Value::Object(first)) = rounds.first() else {
        return json!(Spread::of(rounds.iter().filter_map(|round| round.as_f64())).map(|s| s.median));
    };
    let of = |name: &String| medians(&rounds.iter().map(|round| &round[name]).collect::<Vec<_>>());
    Value::Object(first.keys().map(|name| (name.clone(), of(name))).collect::<Map<_, _>>())
}

fn show(value: &Value, format: &str) -> String {
    let (width, digits) = format.split_once('.').unwrap_or((format, ""));
    let shown = match (value, value.as_f64(), digits.parse::<usize>()) {
        (_, Some(ms), _) if format == "ms" => format!("{ms:.*} ms", if ms < 100.0 { 2 } else { 0 }),
        (_, None, _) if format == "ms" => "none".to_owned(),
        (_, Some(n), Ok(digits)) => format!("{n:.digits$}"),
        (_, Some(n), _) if value.is_f64() => format!("{n:.*}", if n < 100.0 { 3 } else { 0 }),
        (Value::Null, ..) => "unknown".to_owned(),
        (Value::String(text), ..) => text.clone(),
        _ => value.to_string(),
    };
    format!("{shown:>0$}", width.parse().unwrap_or(0))
}

/// A quantile in milliseconds; there is none of no values.
pub(crate) fn quantile_ms(latency: &Histogram, quantile: f64) -> Option<f64> {
    (!latency.is_empty()).then(|| latency.value_at_quantile(quantile) as f64 / 1e3)
}

/// The usual figures of a latency.
pub(crate) fn latency_ms(latency: &Histogram) -> Report {
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|quantile| quantile_ms(latency, quantile));
    report! { "acquires": latency.len(), "p50_ms": p50, "p99_ms": p99, "max_ms": max }
}

/// This machine in one line, as `palisade doctor` sees it. The disk is not measured: a run has used it.
pub(crate) fn host() -> String {
    let options = palisade_tuning::Options { measure_disk: false, iterations: 1 };
    palisade_tuning::examine(std::path::Path::new("."), options).short()
}

/// The commit of the clone that this runs in, and whether its files differ from that. Unknown outside a clone.
pub(crate) fn commit() -> Report {
    report! {
        "commit": said("git", &["rev-parse", "--short=12", "HEAD"]),
        "committed": said("git", &["show", "-s", "--format=%cI", "HEAD"]),
        "changed": said("git", &["status", "--porcelain", "--untracked-files=no"]).map(|s| !s.is_empty()),
    }
}

/// A median with its extremes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// Of numbers in any order. The median of an even count lies between the two in the middle.
    pub(crate) fn of(numbers: impl IntoIterator<Item = f64>) -> Option<Spread> {
        let mut sorted: Vec<f64> = numbers.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        Some(Spread { median: sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2]), min, max })
    }

    /// Of one figure, over the rounds in which it is known.
    pub(crate) fn over<'a>(rounds: impl IntoIterator<Item = &'a Report>, name: &str) -> Option<Spread> {
        Spread::of(rounds.into_iter().filter_map(|round| round.number(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_count_lies_between() {
        assert_eq!(Spread::of([]), None);
        assert_eq!(Spread::of([3.0, 1.0, 2.0]), Some(Spread { median: 2.0, min: 1.0, max: 3.0 }));
        assert_eq!(Spread::of([4.0, 1.0]), Some(Spread { median: 2.5, min: 1.0, max: 4.0 }));
    }

    #[test]
    fn medians_are_of_each_figure() {
        let round = |(rate, p50)| report! { "rate": rate, "us": { "p50": p50 }, "cpu": null };
        let rounds = [(3, 7), (1, 8), (2, 9)].map(round);
        assert_eq!(Report::medians(&rounds), report! { "rate": 2.0, "us": { "p50": 8.0 }, "cpu": null });
    }

    #[test]
    fn json_is_one_line_with_four_digits_and_null_for_what_is_unknown() {
        let report = report! { "a": 2.0 / 3.0, "b": f64::NAN, "c": 7 }.and(report! { "d": "x" });
        assert_eq!(
            report.only(&["a", "b", "d", "e"]).to_string(),
            r#"{"a":0.6667,"b":null,"d":"x","e":null}"#
        );
    }

    #[test]
    fn a_layout_is_filled_with_figures_in_their_formats() {
        let report = report! { "n": 7, "x": 1.2346, "big": 123.4, "no": null, "in": { "text": "t" } };
        assert_eq!(report.text("<{n} {x} {big} {no} {in.text}>"), "<7 1.235 123 unknown t>");
        assert_eq!(report.text("{n:3}|{x:.1}|{x:6.2}"), "  7|1.2|  1.23");
        assert_eq!(report.text("{x:ms}, {big:ms}, {no:ms}"), "1.23 ms, 123 ms, none");
    }
}
