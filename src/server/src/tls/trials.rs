//! A node tries its certificates as others will see them.

use palisade_tls::rustls::{self, CertificateError};
use palisade_tls::{Side, explain, host_of, unix_now};
use palisade_types::{Diagnostic, Explain, NodeId};

use super::certificates::Certificates;

/// The name of the trial as a member.
pub(crate) const MEMBER: &str = "member";

/// A node in its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) node: NodeId,
    /// Where members and clients are sent.
    pub(crate) address: String,
    pub(crate) has_peers: bool,
}

impl Place {
    /// The name of the trial for its host.
    pub(crate) fn host_trial(&self) -> String {
        format!("host {}", host_of(&self.address))
    }
}

pub(crate) fn names_passed(trials: Vec<Trial>) -> impl Iterator<Item = String> {
    trials.into_iter().filter(|trial| trial.flaw.is_none()).map(|trial| trial.name)
}

/// The outcome of one way to look at a set.
#[derive(Debug)]
pub(crate) struct Trial {
    /// It is recorded in the directory, so it never changes.
    pub(crate) name: String,
    /// The cause and the next step, if it has failed.
    pub(crate) flaw: Option<Diagnostic>,
    /// Whether a failure harms in this place, as far as the node can know.
    pub(crate) matters: bool,
}

impl Certificates {
    /// Dates are left out: the clock may be wrong, and a renewal needs no restart.
    pub(super) fn trials(&self, place: &Place) -> Vec<Trial> {
        let (chain, host) = (self.identity.chain(), host_of(&place.address));
        let validity = self.own().validity();
        let at = unix_now().min(*validity.end()).max(*validity.start());
        let why = |error: &rustls::Error, side| match self.authorities.doubt(chain, at) {
            Some(doubt) if is_unknown(error) => "the certificate ".append(doubt),
            _ => explain(error, side).text,
        };
        let as_server = self.authorities.verify_server(chain, at).err();
        let as_member =
            self.authorities.verify_client(chain, at).err().map(|error| why(&error, Side::Server));
        let as_member =
            as_member.or_else(|| as_server.as_ref().map(|error| why(error, Side::Client))).or_else(|| {
                Some(
                    self.proof(chain.to_vec(), true, at)
                        .check_member(place.node, &[&place.address])
                        .err()?
                        .explain(),
                )
            });
        let unnamed = format!(
            "the certificate is not valid for {host}, the address that clients are given for this node"
        )
        .hint(format!("issue a certificate that includes {host}"));
        vec![
            Trial {
                name: MEMBER.to_owned(),
                flaw: as_member
                    .map(|why| why.context("a peer that trusts the same CAs would refuse the certificate")),
                matters: place.has_peers,
            },
            Trial {
                name: "server".to_owned(),
                // Clients may trust other authorities than those of their own certificates.
                matters: !as_server.as_ref().is_some_and(is_unknown),
                flaw: as_server.map(|error| {
                    why(&error, Side::Client)
                        .context("a client that trusts the same CAs would refuse the certificate")
                }),
            },
            Trial {
                name: place.host_trial(),
                flaw: (!chain[0].is_valid_for(host)).then_some(unnamed),
                matters: true,
            },
        ]
    }

    /// Why it must not replace `old`: it fails where that works.
    pub(super) fn worse_than(&self, old: &Certificates, place: &Place) -> Option<Diagnostic> {
        let now = unix_now();
        if !old.own().validity().contains(&now) {
            return None;
        }
        if !self.own().validity().contains(&now) {
            return Some(
                "the certificate, or a certificate in its chain, has expired or is not valid yet"
                    .hint("renew the certificate, or correct this host's clock"),
            );
        }
        self.trials(place)
            .into_iter()
            .zip(old.trials(place))
            .find_map(|(new, old)| new.flaw.filter(|_| old.flaw.is_none()))
    }
}

fn is_unknown(error: &rustls::Error) -> bool {
    *error == CertificateError::UnknownIssuer.into()
}
