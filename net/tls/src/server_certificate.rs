//! Whether clients will accept the certificate that a node, a proxy or a gate presents.

use std::ops::RangeInclusive;

use palisade_types::{Diagnostic, Explain};

use crate::certificate::is_due;
use crate::{Authorities, Certificate, Identity, unix_now};

/// A server's certificate with its chain and its key.
#[derive(Clone, Debug)]
pub struct ServerCertificate {
    identity: Identity,
    validity: RangeInclusive<i64>,
    is_for_servers: bool,
}

impl ServerCertificate {
    /// With the CAs that clients trust, every intermediate that the chain needs is checked. Without them, only the
    /// one that has issued the certificate is.
    pub fn new(identity: Identity, authorities: Option<&Authorities>) -> ServerCertificate {
        let validity = validity(identity.chain(), authorities);
        ServerCertificate { is_for_servers: identity.certificate().is_for_servers(), validity, identity }
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The seconds since 1970 in which the certificate and its chain are valid.
    pub fn validity(&self) -> &RangeInclusive<i64> {
        &self.validity
    }

    /// As [`Certificate::is_due`], for the certificate with its chain.
    pub fn is_due(&self, at: i64) -> bool {
        is_due(&self.validity, at)
    }

    /// Why no client accepts it now, whichever CAs the client trusts. `role` names the server, such as `node`.
    pub fn unusable(&self, role: &str) -> Option<Diagnostic> {
        Some(match unix_now() {
            _ if !self.is_for_servers => format!("this {role}'s certificate is not meant for a server")
                .hint("issue a certificate with the extended key usage serverAuth"),
            now if now > self.identity.certificate().not_after() => {
                format!("this {role}'s certificate has expired")
                    .hint("write a renewed certificate to the certificate file")
            }
            now if now < *self.validity.start() => format!("this {role}'s certificate is not valid yet")
                .hint("check the clocks of this host and of the issuer"),
            now if now > *self.validity.end() => {
                format!("an intermediate of this {role}'s certificate has expired")
                    .hint("replace the intermediate in the certificate file")
            }
            _ => return None,
        })
    }

    /// The hosts that `old` is valid for, and this certificate is not.
    pub fn hosts_dropped(&self, old: &ServerCertificate) -> Vec<String> {
        let mut hosts = old.identity.certificate().hosts();
        // With a port, the last part of an IPv6 address is not taken for one.
        hosts.retain(|host| {
            !self.identity.certificate().is_valid_for(&format!("{}:1", host.replace('*', "any")))
        });
        hosts
    }

    /// Why the clients that accept `old` would refuse this certificate, as far as the two show it. Use it where neither
    /// the CAs of the clients nor the host that they dial is known.
    pub fn worse_than(&self, old: &ServerCertificate) -> Option<Diagnostic> {
        if !old.validity.contains(&unix_now()) {
            return None;
        }
        let (chain, hosts) = (self.identity.chain(), old.identity.certificate().hosts());
        if !hosts.is_empty() && self.hosts_dropped(old) == hosts {
            return Some(
                format!(
                    "the new certificate is not valid for any host of the current certificate ({})",
                    hosts.join(", ")
                )
                .hint(
                    "issue a certificate that names those hosts, or restart to use the \
                     new certificate anyway",
                ),
            );
        }
        let lost = issuers(&chain[0], old.identity.chain())
            .next()
            .filter(|_| issuers(&chain[0], chain).count() == 0);
        lost.map(|lost| {
            format!("the intermediate {} is missing", lost.label()).hint("append it to the certificate file")
        })
    }
}

/// The intermediates of a chain that may have issued this certificate.
fn issuers<'a>(own: &'a Certificate, chain: &'a [Certificate]) -> impl Iterator<Item = &'a Certificate> {
    chain[1..].iter().filter(|one| own.names_as_issuer(one) && !one.names_as_issuer(one))
}

/// The dates of a certificate, narrowed by those of its chain. A link that verification can do without, such as an old
/// cross-signature, does not count.
fn validity(chain: &[Certificate], authorities: Option<&Authorities>) -> RangeInclusive<i64> {
    let own = &chain[0];
    let fails = |at| match authorities {
        Some(authorities) => authorities.verify_server(chain, at).is_err(),
        None => issuers(own, chain).map(|one| one.is_in_date(at)).max() == Some(false),
    };
    let starts = chain.iter().map(Certificate::not_before).filter(|from| *from > own.not_before());
    let from = starts.filter(|from| fails((from - 1).min(own.not_after()))).fold(own.not_before(), i64::max);
    let ends = chain.iter().map(Certificate::not_after).filter(|until| *until < own.not_after());
    from..=ends.filter(|until| fails((until + 1).max(from))).fold(own.not_after(), i64::min)
}
