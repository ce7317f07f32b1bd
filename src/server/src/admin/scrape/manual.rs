//! Checks the tables of docs/reference/metrics.md against the declarations. `UPDATE=1` rewrites the tables.

use palisade_listener::CredentialReport;
use palisade_listener::metrics::{Description, Family};

use super::{ACTIVITY, DERIVED, HEALTH, PROCESS, STORED};

const PAGE: &str = "docs/reference/metrics.md";

/// `<!-- generated: jobs -->` stands before the table of the metrics that are declared `in jobs`.
const MARKER: &str = "<!-- generated: ";

/// The metrics of a node, a proxy and a gate.
fn declared() -> Vec<Description> {
    fn of<S: ?Sized>(table: &[Family<S>]) -> Vec<Description> {
        table.iter().map(|family| family.description).collect()
    }
    let node =
        [of(HEALTH), of(STORED), of(DERIVED), of(ACTIVITY), of(CredentialReport::METRICS), of(PROCESS)];
    [node.concat(), palisade_proxy::metric_descriptions().collect(), of(palisade_gate::Metrics::METRICS)]
        .concat()
}

fn row(Description { name, kind, labels, doc, .. }: &Description) -> String {
    let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
    format!("| `{name}` | {kind} | {} | {} |\n", labels.join(", "), doc.concat().trim().trim_end_matches('.'))
}

/// The page with a new table after each marker.
fn regenerated(page: &str, metrics: &[Description]) -> String {
    let mut parts = page.split(MARKER);
    let mut page = parts.next().unwrap().to_owned();
    for part in parts {
        let (section, rest) = part.split_once(" -->\n\n").expect("an empty line follows a marker");
        page +=
            &format!("{MARKER}{section} -->\n\n| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n");
        page.extend(metrics.iter().filter(|metric| metric.section == section).map(row));
        page.extend(rest.split_inclusive('\n').skip_while(|line| line.starts_with('|')));
    }
    page
}

#[test]
fn every_metric_has_its_row_in_the_manual() {
    let path = format!("{}/../../{PAGE}", env!("CARGO_MANIFEST_DIR"));
    let (written, metrics) = (std::fs::read_to_string(&path).unwrap(), declared());
    let generated = regenerated(&written, &metrics);
    for Description { name, section, .. } in metrics {
        let rows = generated.matches(&format!("\n| `{name}` |")).count();
        assert_eq!(rows, 1, "{name} needs one declaration, and {PAGE} one `{MARKER}{section} -->`");
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, generated).unwrap();
        return;
    }
    let missing: Vec<&str> = generated.lines().filter(|row| !written.contains(row)).collect();
    assert!(
        written == generated,
        "{PAGE} is out of date: run this test with UPDATE=1. It lacks {missing:#?}"
    );
}

#[test]
fn every_metric_has_a_type_of_prometheus_and_only_counters_end_in_total() {
    for Description { name, kind, .. } in declared() {
        assert!(["counter", "gauge", "histogram", "summary"].contains(&kind), "{name}");
        assert_eq!(name.ends_with("_total"), kind == "counter", "{name}");
    }
}
