//! Whom a file of authorities makes trusted.
//!
//! rustls lets whatever is among its roots sign anybody. So a certificate that is no authority is kept out of them,
//! except while that very certificate is verified. rustls checks all chains, signatures, dates and purposes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};

use crate::certificate::Kind;
use crate::verifier::{check_client, check_server};
use crate::{Certificate, FileError, Files, Identity, Problem, unix_now};

/// What one side trusts: at least one certificate.
#[derive(Clone, Debug)]
pub struct Authorities {
    roots: Arc<RootCertStore>,
    /// Those that stand only for themselves.
    pinned: Vec<(CertificateDer<'static>, TrustAnchor<'static>)>,
    certificates: Vec<Certificate>,
    warnings: Vec<String>,
}

impl Authorities {
    pub fn certificates(&self) -> &[Certificate] {
        &self.certificates
    }

    /// For the log: a line for each certificate that does not say that it is an authority, with the next step.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// These and the others together.
    #[must_use]
    pub fn and(&self, others: &Authorities) -> Authorities {
        Authorities {
            roots: Arc::new(self.roots.roots.iter().chain(&others.roots.roots).cloned().collect()),
            pinned: [&self.pinned[..], &others.pinned].concat(),
            certificates: [&self.certificates[..], &others.certificates].concat(),
            warnings: [&self.warnings[..], &others.warnings].concat(),
        }
    }

    /// Whether all of the others are among these.
    pub fn include(&self, others: &Authorities) -> bool {
        others.roots.roots.iter().all(|root| self.roots.roots.contains(root))
            && others.pinned.iter().all(|one| self.pinned.contains(one))
    }

    /// Checks a client's chain as a handshake would at this second since 1970.
    ///
    /// # Errors
    /// What the handshake would fail with.
    pub fn verify_client(&self, chain: &[Certificate], at: i64) -> Result<(), rustls::Error> {
        let (own, others) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        check_client(self.roots_for(own.der()), own.der(), &ders(others), unix_time(at)).map(drop)
    }

    /// The roots by which this certificate is verified.
    pub(crate) fn roots_for(&self, shown: &CertificateDer<'_>) -> Arc<RootCertStore> {
        match self.pinned.iter().find(|(der, _)| der[..] == shown[..]) {
            Some((_, itself)) => Arc::new(self.roots.roots.iter().chain([itself]).cloned().collect()),
            None => Arc::clone(&self.roots),
        }
    }
}

impl Files {
    /// Reads a bundle of authorities. A certificate in it that is no authority signs nothing. If it is self-signed,
    /// its own holder is trusted.
    ///
    /// # Errors
    /// When it is empty, or any certificate in it is damaged.
    pub fn authorities(&mut self, file: &Path) -> Result<Authorities, FileError> {
        self.authorities_for(file, None)
    }

    /// As [`Files::authorities`], for a side with this certificate. Its issuer counts as an authority whatever it says
    /// of itself: it is in use as one, and without it this side would refuse its own kind.
    ///
    /// # Errors
    /// As there.
    pub fn authorities_for(&mut self, file: &Path, own: Option<&Identity>) -> Result<Authorities, FileError> {
        let certificates = self.certificates(file)?;
        let (mut roots, mut pinned, mut warnings) = (RootCertStore::empty(), Vec::new(), Vec::new());
        for (place, one) in (1..).zip(&certificates) {
            let anchor = anchor(one).ok_or_else(|| Problem::BadCertificate(place).of(file))?;
            let mut warn = |text: &str| {
                let (file, name, serial) = (file.display(), one.label(), one.serial());
                warnings.push(format!("{file}: certificate {place} ({name}, serial {serial}) {text}"));
            };
            match one.kind {
                Kind::Authority => {}
                Kind::OldRoot => warn(&format!(
                    "is of version 1, and can sign any name: {ISSUE_AGAIN} if it is an authority, or else remove it"
                )),
                Kind::Leaf(mark) if own.is_some_and(|own| has_issued(&anchor, own)) => warn(&format!(
                    "lacks {mark}, and can sign any name only because it has issued the certificate in use here: \
                     {ISSUE_AGAIN}"
                )),
                Kind::Leaf(mark) => {
                    warn(&format!(
                        "lacks {mark}, so it is no authority and what it has signed is refused: {ISSUE_AGAIN} if it \
                         is meant as one, or else remove it once its holder has a certificate from an authority"
                    ));
                    pinned.push((one.der().clone(), anchor));
                    continue;
                }
            }
            roots.roots.push(anchor);
        }
        Ok(Authorities { roots: Arc::new(roots), pinned, certificates, warnings })
    }
}

const ISSUE_AGAIN: &str = "issue it again with the same key and subject, CA:TRUE and keyCertSign";

fn anchor(certificate: &Certificate) -> Option<TrustAnchor<'static>> {
    let mut store = RootCertStore::empty();
    store.add(certificate.der().clone()).ok()?;
    store.roots.pop()
}

/// Whether the chain leads to this issuer, from another key.
fn has_issued(issuer: &TrustAnchor<'static>, identity: &Identity) -> bool {
    let (own, others) = (identity.certificate(), ders(&identity.chain()[1..]));
    let roots = Arc::new(RootCertStore { roots: vec![issuer.clone()] });
    // The answer must not depend on a wrong clock, or on a renewal that is late.
    let at = unix_time(unix_now().min(own.not_after()).max(own.not_before()));
    anchor(own).is_some_and(|own| own.subject_public_key_info != issuer.subject_public_key_info)
        && (check_server(&roots, own.der(), &others, at).is_ok()
            || check_client(roots, own.der(), &others, at).is_ok())
}

fn ders(chain: &[Certificate]) -> Vec<CertificateDer<'static>> {
    chain.iter().map(|one| one.der().clone()).collect()
}

fn unix_time(at: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(at.try_into().unwrap_or(0)))
}

#[cfg(test)]
mod tests;
