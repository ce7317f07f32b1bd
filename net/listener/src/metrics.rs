//! How a node, a proxy and a gate declare their metrics, and the writer of the Prometheus text format.

use std::fmt::{Display, Write};
use std::sync::atomic::{AtomicU64, Ordering};

/// Declares a table of [`Family`](crate::metrics::Family), in the order of a scrape. A row looks like this:
///
/// ```text
/// /// The help text.
/// ///
/// /// An optional note, which only the manual shows.
/// counter "palisade_name_total" {label, other_label} in section = |source| each(...);
/// ```
///
/// `section` names a table of docs/reference/metrics.md. `UPDATE=1 cargo test --lib manual` rewrites them.
#[macro_export]
macro_rules! families {
    ($(
        $(#[doc = $doc:literal])+
        $kind:ident $name:literal $({$($label:ident),+})? in $section:ident = $read:expr;
    )+) => {
        &[$($crate::metrics::Family {
            description: $crate::metrics::Description {
                name: $name,
                kind: stringify!($kind),
                labels: &[$($(stringify!($label)),+)?],
                section: stringify!($section),
                doc: &[$($doc),+],
            },
            read: $read,
        }),+]
    };
}

/// The declaration of a metric whose values are read from an `S`.
pub struct Family<S: ?Sized> {
    pub description: Description,
    pub read: fn(&S) -> Reading,
}

/// What a scrape and the manual say about a metric.
#[derive(Clone, Copy, Debug)]
pub struct Description {
    pub name: &'static str,
    /// `counter`, `gauge` or `summary`.
    pub kind: &'static str,
    pub labels: &'static [&'static str],
    pub section: &'static str,
    /// The lines of the row's comment. The first paragraph is the help text.
    pub doc: &'static [&'static str],
}

/// The current series of a metric. `None` leaves the metric out of the scrape, including its help text.
pub type Reading = Option<Vec<Series>>;

/// One line of a scrape.
pub struct Series {
    /// Follows the metric's name, as `_sum` does in a summary.
    suffix: &'static str,
    /// The values of the labels, in the declared order. The sum and the count of a summary lack the last label.
    labels: Vec<String>,
    value: String,
}

impl Series {
    pub fn new(suffix: &'static str, labels: &[impl Display], value: impl Display) -> Series {
        Series { suffix, labels: labels.iter().map(ToString::to_string).collect(), value: value.to_string() }
    }
}

/// The reading of a metric without labels.
pub fn one(value: impl Display) -> Reading {
    each([([""; 0], value)])
}

/// The reading of a metric with labels, from the label values and the value of each series.
pub fn each<const N: usize>(series: impl IntoIterator<Item = ([impl Display; N], impl Display)>) -> Reading {
    Some(series.into_iter().map(|(labels, value)| Series::new("", &labels, value)).collect())
}

/// Like [`each`], but leaves the metric out if there is no series.
pub fn each_if_any<const N: usize>(
    series: impl Iterator<Item = ([impl Display; N], impl Display)>,
) -> Reading {
    each(series).filter(|series| !series.is_empty())
}

/// Reads the metrics of a table, and appends them in the Prometheus text format.
pub fn render<S: ?Sized>(table: &[Family<S>], source: &S, out: &mut String) {
    for Family { description: Description { name, kind, labels: keys, doc, .. }, read } in table {
        let Some(series) = read(source) else { continue };
        let help: String = doc.iter().copied().take_while(|line| !line.is_empty()).collect();
        // Writing to a String cannot fail.
        let _ = writeln!(out, "# HELP {name} {}\n# TYPE {name} {kind}", help.trim());
        for Series { suffix, labels, value } in series {
            let pairs = keys.iter().zip(&labels).map(|(key, label)| format!("{key}=\"{}\"", escaped(label)));
            let _ = match pairs.collect::<Vec<_>>().join(",").as_str() {
                "" => writeln!(out, "{name}{suffix} {value}"),
                pairs => writeln!(out, "{name}{suffix}{{{pairs}}} {value}"),
            };
        }
    }
}

fn escaped(label: &str) -> String {
    label.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

/// The stored value of a counter or a gauge. Accesses are relaxed, because no value depends on another.
#[derive(Debug, Default)]
pub struct Metric(AtomicU64);

impl Metric {
    /// Adds 1.
    #[inline]
    pub fn one(&self) {
        self.add(1);
    }

    #[inline]
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    #[inline]
    pub fn set(&self, n: u64) {
        self.0.store(n, Ordering::Relaxed);
    }

    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &[Family<[&str]>] = families! {
        /// Help in
        /// two lines.
        ///
        /// A note.
        gauge "names" in test = |names| one(names.len());
        /// Bytes.
        counter "bytes_total" {name, unit} in test = |names| each(names.iter().map(|it| ([*it, "B"], it.len())));
        /// The first.
        gauge "first" in test = |names| one(names.first()?.len());
    };

    fn scrape(names: &[&'static str]) -> String {
        let mut text = String::new();
        render(TABLE, names, &mut text);
        text
    }

    #[test]
    fn a_metric_without_series_keeps_its_help_and_one_without_a_reading_is_left_out() {
        assert_eq!(
            scrape(&[]),
            "# HELP names Help in two lines.\n# TYPE names gauge\nnames 0\n\
             # HELP bytes_total Bytes.\n# TYPE bytes_total counter\n"
        );
    }

    #[test]
    fn label_values_are_escaped() {
        let text = scrape(&["a\\\"\n"]);
        assert!(text.lines().any(|line| line == r#"bytes_total{name="a\\\"\n",unit="B"} 4"#), "{text}");
    }
}
