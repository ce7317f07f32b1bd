//! The state of credential files. Nodes, proxies and gates export the same metrics, so that one alert covers all.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

use palisade_tls::{Certificate, FileError, unix_now};

/// The credentials of a process at one moment.
#[derive(Debug, Default)]
pub struct CredentialReport {
    /// Each set of files that is reloaded, and why it is refused.
    files: Vec<(&'static str, Option<FileError>)>,
    /// The start and end of each certificate, by its labels. A bundle may hold one twice.
    dates: BTreeMap<String, (i64, i64)>,
}

/// The warning for files that are refused. `what` is a plural, such as `tokens`.
pub fn refused_files(what: &str, error: &FileError) -> String {
    format!("the new {what} are refused, and the old ones stay in use: {error}")
}

impl CredentialReport {
    /// Adds a set of files. `what` is a plural, and the value of the label `files`.
    pub fn add_files(&mut self, what: &'static str, refusal: Option<FileError>) {
        self.files.push((what, refusal));
    }

    /// Adds a certificate that can be used until `end`.
    pub fn add_certificate(&mut self, role: &str, certificate: &Certificate, end: i64) {
        let name = certificate.label().replace('\\', r"\\").replace('"', "\\\"");
        let labels = format!(r#"role="{role}",name="{name}",serial="{}""#, certificate.serial());
        self.dates.insert(labels, (certificate.not_before(), end));
    }

    /// Names all files that are refused, if any are.
    pub fn warning(&self) -> Option<String> {
        let refused = self.files.iter().filter_map(|(what, why)| Some(refused_files(what, why.as_ref()?)));
        refused.reduce(|all, next| format!("{all}; {next}"))
    }

    /// Appends the metrics in the text format of Prometheus.
    pub fn render_metrics(&self, out: &mut String) {
        gauge(
            out,
            "palisade_credential_files_refused",
            "Whether changed credential files were rejected, so that the previous files are still in use.",
            self.files.iter().map(|(what, why)| (format!(r#"files="{what}""#), i64::from(why.is_some()))),
        );
        gauge(
            out,
            "palisade_certificate_expires_seconds",
            "Seconds until a certificate in use expires.",
            self.dates.iter().map(|(labels, (_, end))| (labels, end - unix_now())),
        );
        gauge(
            out,
            "palisade_certificate_lifetime_seconds",
            "Total validity period of a certificate in use, in seconds.",
            self.dates.iter().map(|(labels, (start, end))| (labels, end - start)),
        );
    }
}

fn gauge<L: Display>(out: &mut String, name: &str, help: &str, series: impl Iterator<Item = (L, i64)>) {
    for (number, (labels, value)) in series.enumerate() {
        // Writing to a String cannot fail.
        if number == 0 {
            let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        }
        let _ = writeln!(out, "{name}{{{labels}}} {value}");
    }
}
