//! The state of credential files. Nodes, proxies and gates export the same metrics, so that one alert covers all.

use std::collections::BTreeMap;

use palisade_tls::{Certificate, FileError, unix_now};
use palisade_types::{Diagnostic, Explain};

use crate::families;
use crate::metrics::{Family, Reading, each_if_any, render};

/// The credentials of a process at one moment.
#[derive(Debug, Default)]
pub struct CredentialReport {
    /// Each set of files that is reloaded, and why it is refused.
    files: Vec<(&'static str, Option<FileError>)>,
    /// The start and end of each certificate, by its labels. A bundle may hold one twice.
    dates: BTreeMap<[String; 3], (i64, i64)>,
}

/// The warning for files that are refused. `what` is a plural, such as `tokens`.
pub fn refused_files(what: &str, error: &FileError) -> Diagnostic {
    match error.problem {
        palisade_tls::Problem::Ignored(_) => error.context(format!("not all {what} are in use")),
        _ => error.context(format!("the new {what} are refused, and the old ones stay in use")),
    }
}

impl CredentialReport {
    /// The metrics of credentials. A process without credentials exports none of them.
    pub const METRICS: &[Family<CredentialReport>] = families! {
        /// Whether changed credential files were rejected, in whole or in part.
        gauge "palisade_credential_files_refused" {files} in credentials =
            |it| each_if_any(it.files.iter().map(|(what, why)| ([what], u8::from(why.is_some()))));
        /// Seconds until a certificate in use expires.
        gauge "palisade_certificate_expires_seconds" {role, name, serial} in credentials =
            |it| it.per_certificate(|_, end| end - unix_now());
        /// Total validity period of a certificate in use, in seconds.
        gauge "palisade_certificate_lifetime_seconds" {role, name, serial} in credentials =
            |it| it.per_certificate(|start, end| end - start);
    };

    /// Adds a set of files. `what` is a plural, and the value of the label `files`.
    pub fn add_files(&mut self, what: &'static str, refusal: Option<FileError>) {
        self.files.push((what, refusal));
    }

    /// Adds a certificate that can be used until `end`.
    pub fn add_certificate(&mut self, role: &str, certificate: &Certificate, end: i64) {
        let labels = [role, certificate.label(), certificate.serial()].map(str::to_owned);
        self.dates.insert(labels, (certificate.not_before(), end));
    }

    /// Names all files that are refused, if any are.
    pub fn warning(&self) -> Option<Diagnostic> {
        let refused = self.files.iter().filter_map(|(what, why)| Some(refused_files(what, why.as_ref()?)));
        refused.reduce(|all, next| all.append("; ").append(next))
    }

    /// Appends the metrics in the text format of Prometheus.
    pub fn render_metrics(&self, out: &mut String) {
        render(Self::METRICS, self, out);
    }

    fn per_certificate(&self, value: fn(i64, i64) -> i64) -> Reading {
        each_if_any(self.dates.iter().map(|(labels, &(start, end))| (labels.each_ref(), value(start, end))))
    }
}
