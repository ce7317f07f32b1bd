//! The process of a node before it has a directory to serve: it stops on a signal, and says what it waits for.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use palisade_datadir::config::{ADMIN_PORT_OFFSET, Security};
use palisade_types::{Diagnostic, Explain, NodeId};

use crate::admin;
use crate::error::ServeError;
use crate::exit::{outdated, start_again};
use crate::process::log;
use crate::process::notify::Notifier;
use crate::process::signals::Stops;
use crate::sockets;
use crate::tls::trials::{MEMBER, Place};
use crate::tls::{Guard, start_renewal};
use crate::views::Cores;

/// See [`Startup::start_again_if_rejected`].
static ASKS_AGAIN: AtomicBool = AtomicBool::new(false);

/// A process that is to become a node. Use it in place of [`crate::serve`] to prepare the directory first.
pub struct Startup {
    pub(super) cores: Cores,
    pub(super) stops: Stops,
    /// Where the administration listens already.
    admin: Option<SocketAddr>,
}

impl Startup {
    /// Handles signals and reports to the service manager from now on.
    ///
    /// # Errors
    /// When the system refuses a thread or a descriptor.
    pub fn begin() -> Result<Startup, ServeError> {
        palisade_tuning::free_at_once();
        palisade_tuning::keep_freed_memory();
        let host = |what| move |error| ServeError::Host { what, error };
        let cores = Cores::new().map_err(host("cannot create an eventfd"))?;
        let stops =
            Stops::start(|| Notifier::start(&cores)).map_err(host("cannot set up signal handling"))?;
        Ok(Startup { cores, stops, admin: None })
    }

    /// Reads the certificates and tokens of the node of `dir`. Call it before [`Startup::show`], or the
    /// administration port is open to all until the node is served. Only the first call counts.
    ///
    /// # Errors
    /// When a file cannot be used.
    pub fn secure(&mut self, dir: &Path, security: &Security) -> Result<(), ServeError> {
        if self.cores[0].guard.get().is_some() {
            return Ok(());
        }
        let guard = Guard::new(dir, security)?;
        let guard = self.cores[0].guard.get_or_init(|| Arc::new(guard));
        if !guard.has_files() {
            return Ok(());
        }
        start_renewal(Arc::clone(guard), self.cores.clone())
            .map_err(|error| ServeError::Host { what: "cannot watch the credential files", error })
    }

    /// Why peers would refuse this process's certificate as that of this member. `None` without TLS.
    pub fn certificate_flaw(&self, node: NodeId, address: &str) -> Option<Diagnostic> {
        let trials =
            self.cores[0].guard().trials(&Place { node, address: address.to_owned(), has_peers: true });
        trials.into_iter().find(|trial| trial.name == MEMBER)?.flaw
    }

    /// Starts the log with this filter, and the administration of a node that will listen at `address`.
    ///
    /// # Errors
    /// When one of the node's two ports cannot be had.
    pub fn show(&mut self, address: SocketAddr, filter: &str) -> Result<(), ServeError> {
        log::start(filter);
        // Closed again, so that clients and peers are refused at once and do not wait for an answer.
        drop(listen(address)?);
        self.administer(address)
    }

    pub(super) fn administer(&mut self, mut address: SocketAddr) -> Result<(), ServeError> {
        address.set_port(address.port().saturating_add(ADMIN_PORT_OFFSET));
        if self.admin != Some(address) {
            admin::start(listen(address)?, self.cores.clone())
                .map_err(|error| ServeError::Host { what: "cannot start the admin port's thread", error })?;
            self.admin = Some(address);
        }
        Ok(())
    }

    /// The means to keep this node from being ready.
    pub fn pending(&self) -> Pending {
        self.cores[0].pending.clone()
    }

    /// If the peers reject this node before it has formed a cluster, it exits with 75 and not with 78. Use it if
    /// the next start can do something about that.
    pub fn start_again_if_rejected(&self) {
        ASKS_AGAIN.store(true, Ordering::Relaxed);
    }
}

pub(crate) fn listen(address: SocketAddr) -> Result<TcpListener, ServeError> {
    sockets::bind(address).map_err(|error| unusable(address, error))
}

pub(crate) fn unusable(address: SocketAddr, error: io::Error) -> ServeError {
    match error.kind() {
        io::ErrorKind::AddrInUse => ServeError::PortTaken { address },
        _ => ServeError::Listen { address, error },
    }
}

/// Ends the process of a node whose directory a peer has rejected for good.
pub(super) fn rejected(why: &Diagnostic, is_formed: bool) -> ! {
    if !is_formed && ASKS_AGAIN.load(Ordering::Relaxed) {
        start_again(
            why.context("the cluster already exists, so the next start will ask its members how to proceed"),
        );
    }
    outdated(why)
}

/// What a node waits for besides its core. `/readyz` and the service manager are told.
#[derive(Clone, Debug, Default)]
pub struct Pending(Arc<Mutex<Option<Diagnostic>>>);

impl Pending {
    /// The node is not ready for this reason. Returns whether the reason is new.
    pub fn set(&self, why: impl Explain) -> bool {
        let why = why.explain();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).replace(why.clone()) != Some(why)
    }

    /// The wait is over.
    pub fn clear(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    pub(super) fn get(&self) -> Option<Diagnostic> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
