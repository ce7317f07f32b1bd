//! One set of a node's certificates, and what a handshake under it has proved.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_datadir::config::TlsFiles;
use palisade_listener::TlsSet;
use palisade_os::clock;
use palisade_tls::rustls::{ClientConfig, ServerConfig};
use palisade_tls::{
    Authorities, Certificate, ClientCertificates, FileError, Files, Identity, NotMember, ServerCertificate,
    check_member, member_config, server_config, unix_now,
};
use palisade_types::{Diagnostic, Explain, Name, NodeId, Time};

/// The contents of [`TlsFiles`].
#[derive(Debug)]
pub(crate) struct Certificates {
    pub(crate) identity: Identity,
    /// Those of peers included.
    pub(crate) authorities: Authorities,
    peer_authorities: Option<Authorities>,
    peer_authorities_only: bool,
    pub(crate) server: Arc<ServerConfig>,
    pub(super) member: Arc<ClientConfig>,
    /// The same identity for the HTTP API, which asks for no certificates.
    pub(crate) http: Arc<TlsSet>,
    /// Where its chain ends, if that is not at one of the authorities.
    pub(super) missing_issuer: Option<String>,
    /// The parts of its chain on which its validity rests.
    intermediates: Vec<Certificate>,
}

impl Certificates {
    pub(super) fn read(files: &mut Files, dir: &Path, paths: &TlsFiles) -> Result<Certificates, FileError> {
        let file = dir.join(&paths.certificate);
        let identity = files.identity(&file, &dir.join(&paths.key))?;
        let mut read = |path| files.authorities_for(&dir.join(path), Some(&identity));
        let mut authorities = read(&paths.authorities)?;
        let peer_authorities = paths.peer_authorities.as_ref().map(read).transpose()?;
        if let Some(peers) = &peer_authorities {
            authorities = authorities.and(peers);
        }
        let identity = identity.completed_from(&authorities);
        // A missing certificate is refused at the hello, where the node can say what to do, and a token may stand in.
        let server = Arc::new(server_config(&identity, ClientCertificates::Optional(&authorities)));
        let member = Arc::new(member_config(&authorities, &identity));
        let own = ServerCertificate::new(identity.clone(), Some(&authorities));
        let end = *own.validity().end();
        Ok(Certificates {
            http: Arc::new(TlsSet::new("node", &file, own, None)),
            missing_issuer: authorities.missing_issuer(identity.chain(), end),
            intermediates: needed(identity.chain(), &authorities, end),
            peer_authorities_only: paths.peer_authorities_only,
            identity,
            authorities,
            peer_authorities,
            server,
            member,
        })
    }

    pub(crate) fn own(&self) -> &ServerCertificate {
        &self.http.certificate
    }

    /// The certificates in the files of `tls_authorities` and of `tls_peer_authorities`.
    pub(crate) fn bundles(&self) -> (&[Certificate], &[Certificate]) {
        let all = self.authorities.certificates();
        all.split_at(all.len() - self.peer_authorities.as_ref().map_or(0, |peers| peers.certificates().len()))
    }

    pub(super) fn authority_names(&self) -> impl Iterator<Item = &Name> {
        self.authorities.certificates().iter().flat_map(Certificate::names)
    }

    pub(super) fn log_warnings(&self) {
        self.authorities.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    }

    /// Every certificate whose end matters, with its role as the metric's label has it.
    pub(crate) fn needed(&self) -> impl Iterator<Item = (&'static str, &Certificate)> {
        let chain = self.intermediates.iter().map(|one| ("chain", one));
        let authorities = self.authorities.needed(unix_now()).map(|one| ("authority", one));
        [("node", self.identity.certificate())].into_iter().chain(chain).chain(authorities)
    }

    /// Those of them that are to be renewed, for people, with the seconds that they have left.
    pub(super) fn due(&self) -> Vec<(String, i64)> {
        let now = unix_now();
        let due = self.needed().filter(|(_, one)| one.is_due(now));
        due.map(|(role, one)| (format!("{role} certificate {}", one.label()), one.not_after() - now))
            .collect()
    }

    pub(super) fn is_of_peer_authority(&self, chain: &[Certificate], at: i64) -> bool {
        self.peer_authorities.as_ref().is_some_and(|peers| peers.verify_client(chain, at).is_ok())
    }

    /// The proof of a chain that was verified at this date.
    pub(super) fn proof(&self, chain: Vec<Certificate>, may_be_member: bool, at: i64) -> Proof {
        Proof {
            is_of_peer_authority: may_be_member && self.is_of_peer_authority(&chain, at),
            needs_peer_authority: self.peer_authorities_only,
            ends: clock::now() + Certificate::time_left(&chain, at),
            is_distrusted: AtomicBool::new(false),
            chain,
            at,
        }
    }
}

/// The parts of a chain without which it fails at this date.
fn needed(chain: &[Certificate], authorities: &Authorities, at: i64) -> Vec<Certificate> {
    let is_needed = |link: &&Certificate| {
        let others: Vec<Certificate> = chain.iter().filter(|one| one != link).cloned().collect();
        authorities.verify_server(&others, at).is_err()
    };
    chain[1..].iter().filter(is_needed).cloned().collect()
}

/// The certificate of the other side of a connection.
#[derive(Debug)]
pub(crate) struct Proof {
    /// Never empty.
    pub(super) chain: Vec<Certificate>,
    /// The wall clock at the handshake. Later checks use it, so that a jump of that clock ends no connection.
    pub(super) at: i64,
    pub(super) ends: Time,
    pub(super) is_of_peer_authority: bool,
    needs_peer_authority: bool,
    is_distrusted: AtomicBool,
}

impl Proof {
    /// See [`check_member`].
    pub(crate) fn check_member(&self, node: NodeId, addresses: &[&str]) -> Result<(), NotMember> {
        if self.needs_peer_authority && !self.is_of_peer_authority {
            return Err(NotMember::Foreign(node));
        }
        check_member(&self.chain[0], self.is_of_peer_authority, node, addresses)
    }

    pub(super) fn distrust(&self) {
        self.is_distrusted.store(true, Ordering::Relaxed);
    }

    /// Whether its CA was removed.
    pub(crate) fn is_distrusted(&self) -> bool {
        self.is_distrusted.load(Ordering::Relaxed)
    }

    /// Why it no longer counts.
    pub(crate) fn lapse(&self, now: Time) -> Option<Diagnostic> {
        if self.is_distrusted() {
            return Some(
                "the certificate's CA is no longer trusted"
                    .hint("connect with a certificate from a trusted CA"),
            );
        }
        (now >= self.ends).then(|| "the certificate has expired".hint("connect with a new certificate"))
    }
}
