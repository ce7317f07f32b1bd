//! Whom a file of authorities makes trusted.
//!
//! rustls lets whatever is among its roots sign anybody. So a certificate that is no authority is kept out of them,
//! except while that very certificate is verified. rustls checks all chains, signatures, dates and purposes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_types::{Diagnostic, Explain};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, Error, RootCertStore};

use crate::certificate::Kind;
use crate::explain::{Described, flaw};
use crate::obstacles::{missing_link, obstacle};
use crate::verifier::{check_client, check_server};
use crate::{Certificate, FileError, Files, Identity, Problem, span, unix_now};

/// What one side trusts: at least one certificate.
#[derive(Clone, Debug)]
pub struct Authorities {
    roots: Arc<RootCertStore>,
    /// Until when each of the roots lets anybody in. rustls looks at no date of a root.
    ends: Vec<i64>,
    /// The root of this side's own certificate. It has no end, so that a cluster which runs on it goes on.
    own_roots: Vec<Certificate>,
    /// Those that stand only for themselves.
    pinned: Vec<(CertificateDer<'static>, TrustAnchor<'static>)>,
    certificates: Vec<Certificate>,
    warnings: Vec<Diagnostic>,
}

impl Authorities {
    pub fn certificates(&self) -> &[Certificate] {
        &self.certificates
    }

    /// For the log: a line for each certificate that is skipped, has expired or is not marked as an authority, with the next step.
    pub fn warnings(&self) -> &[Diagnostic] {
        &self.warnings
    }

    /// These and the others together.
    #[must_use]
    pub fn and(&self, others: &Authorities) -> Authorities {
        Authorities {
            roots: Arc::new(self.roots.roots.iter().chain(&others.roots.roots).cloned().collect()),
            ends: [&self.ends[..], &others.ends].concat(),
            own_roots: [&self.own_roots[..], &others.own_roots].concat(),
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
        self.admit(own.der(), &ders(others), unix_time(at))
    }

    /// The same for a server's chain, whatever its host.
    ///
    /// # Errors
    /// What the handshake would fail with.
    pub fn verify_server(&self, chain: &[Certificate], at: i64) -> Result<(), rustls::Error> {
        let (own, others) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        self.believe(own.der(), &ders(others), unix_time(at))
    }

    /// Those whose end matters: not one that was issued again, and none that has ended, unless this side runs on it.
    pub fn needed(&self, at: i64) -> impl Iterator<Item = &Certificate> {
        let is_renewed = |old: &Certificate| {
            let is_later =
                |new: &&Certificate| new.not_after() > old.not_after() && new.label() == old.label();
            self.certificates.iter().filter(is_later).any(|new| anchor(new) == anchor(old))
        };
        self.certificates
            .iter()
            .filter(move |one| (one.not_after() >= at || self.own_roots.contains(one)) && !is_renewed(one))
    }

    /// The issuer at which a server's chain ends without reaching one of these CAs. It is either an intermediate that
    /// the chain lacks, or a root that is not among these.
    pub fn missing_issuer(&self, chain: &[Certificate], at: i64) -> Option<String> {
        self.verify_server(chain, at).err().and_then(|_| missing_link(chain, &self.certificates))
    }

    /// What this side can tell of why another one refuses its chain. It follows the words "the certificate".
    pub fn doubt(&self, chain: &[Certificate], at: i64) -> Option<Diagnostic> {
        match self.verify_client(chain, at) {
            Ok(()) => None,
            // The other side may have other authorities.
            Err(Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => {
                let issuer = missing_link(chain, &self.certificates)?;
                Some(format!("has a chain that ends at the issuer {issuer}").hint(
                    "if that issuer is an intermediate, append it to the certificate file, and if it is a \
                     root, add it to the CA file",
                ))
            }
            Err(Error::InvalidCertificate(why)) => Some(flaw(&why, "server", "client")),
            Err(_) => None,
        }
    }

    /// Checks the chain of a client.
    pub(crate) fn admit(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        at: UnixTime,
    ) -> Result<(), Error> {
        let (all, now) = (self.roots_for(own), at.as_secs().cast_signed());
        let check = |roots| {
            check_client(roots, own, others, at).map(drop).map_err(|error| self.describe(error, own, others))
        };
        if self.ends.iter().all(|end| *end >= now) {
            return check(all);
        }
        let is_alive = |(place, _): &(usize, _)| self.ends.get(*place).is_none_or(|end| *end >= now);
        let alive = all.roots.iter().cloned().enumerate().filter(is_alive).map(|(_, root)| root).collect();
        check(Arc::new(alive)).or_else(|_| {
            check(all)?;
            Err(Described::error(
                "was issued by a CA that has expired"
                    .hint("reissue the CA certificate with the same key and subject"),
            ))
        })
    }

    /// Checks the chain of a server.
    pub(crate) fn believe(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        at: UnixTime,
    ) -> Result<(), Error> {
        check_server(&self.roots_for(own), own, others, at).map_err(|error| self.describe(error, own, others))
    }

    /// Puts the cause into an error that only the chain can tell. The others stay, for the sake of their alerts.
    fn describe(&self, error: Error, own: &CertificateDer<'_>, others: &[CertificateDer<'_>]) -> Error {
        let Error::InvalidCertificate(why) = &error else { return error };
        let chain: Vec<Certificate> =
            [own].into_iter().chain(others).map_while(|der| Certificate::parse(der)).collect();
        let described = match why {
            CertificateError::ExpiredContext { time, not_after } => {
                let (end, ago) =
                    (not_after.as_secs(), span(time.as_secs().saturating_sub(not_after.as_secs())));
                let place = chain
                    .iter()
                    .position(|one| one.not_after() == end.cast_signed())
                    .filter(|place| *place > 0);
                place.map(|place| {
                    format!(
                        "has the intermediate {} in its chain, which expired {ago} ago",
                        chain[place].label()
                    )
                    .hint("renew the intermediate")
                })
            }
            CertificateError::NotValidYetContext { .. } | CertificateError::InvalidPurposeContext { .. } => {
                None
            }
            _ => obstacle(&chain, &self.certificates),
        };
        described.map_or(error, Described::error)
    }

    /// The roots by which this certificate is verified.
    fn roots_for(&self, shown: &CertificateDer<'_>) -> Arc<RootCertStore> {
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
        let (certificates, others) = self.certificates_and_others(file)?;
        let mut warnings: Vec<Diagnostic> = others.iter().map(|text| text.context(file.display())).collect();
        let (mut roots, mut ends, mut pinned) = (RootCertStore::empty(), Vec::new(), Vec::new());
        let is_own =
            |one: &&Certificate| own.zip(anchor(one)).is_some_and(|(own, anchor)| has_issued(&anchor, own));
        let own_root = certificates.iter().filter(is_own).max_by_key(|one| one.not_after()).cloned();
        for (place, one) in (1..).zip(&certificates) {
            let anchor = anchor(one).ok_or_else(|| Problem::BadCertificate(place).of(file))?;
            let mut warn = |text: Diagnostic| {
                let (file, name, serial) = (file.display(), one.label(), one.serial());
                warnings.push(format!("{file}: certificate {place} ({name}, serial {serial}) ").append(text));
            };
            match one.kind {
                Kind::Authority => {}
                Kind::OldRoot => warn(
                    "is an X.509 version 1 certificate, and can sign any name"
                        .hint(format!("if it is a CA, {ISSUE_AGAIN}, and otherwise remove it")),
                ),
                Kind::Leaf(mark) if own.is_some_and(|own| has_issued(&anchor, own)) => warn(
                    format!(
                        "lacks {mark}, and is trusted to sign any name only because it issued the \
                         certificate in use here"
                    )
                    .hint(ISSUE_AGAIN),
                ),
                Kind::Leaf(mark) => {
                    warn(
                        format!(
                            "lacks {mark}, so it is not a CA, and certificates that it signed are rejected"
                        )
                        .hint(format!(
                            "if it should be a CA, {ISSUE_AGAIN}, and otherwise remove it once its holder \
                             has a certificate from a CA"
                        )),
                    );
                    pinned.push((one.der().clone(), anchor));
                    continue;
                }
            }
            let is_own = own_root.as_ref() == Some(one);
            if !is_own && one.not_after() < unix_now() {
                warn(
                    "has expired, so all certificates from this CA are rejected"
                        .hint("remove it, or reissue it with the same key and subject"),
                );
            }
            roots.roots.push(anchor);
            ends.push(if is_own { i64::MAX } else { one.not_after() });
        }
        let own_roots = own_root.into_iter().collect();
        Ok(Authorities { roots: Arc::new(roots), ends, own_roots, pinned, certificates, warnings })
    }
}

const ISSUE_AGAIN: &str = "reissue it with the same key and subject, CA:TRUE and keyCertSign";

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
