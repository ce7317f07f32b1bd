//! What a proxy needs of a cluster: requests and watches of many callers over few connections. Applications use
//! [`crate::Client`]; this module serves `palisade proxy`, and changes with it.

mod lane;
mod watches;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

pub use palisade_client_core::upstream::{Answer, PATIENCE, Renewal};
use palisade_types::{Refusal, SessionId, SessionToken};
use palisade_wire::Request;

use crate::config::ClientConfig;
pub use crate::credentials::Identity;
use crate::driver::random;
use crate::error::ConnectError;
use crate::link::Dialer;
use crate::rejections::{AuthenticationCause, AuthenticationError};
use lane::Lane;
pub use watches::{News, WatchFrom, WatchId, Watches};

/// To the nodes a proxy is one client, whatever it has of identities: alone it must not make a leader hand over.
static CLIENT: LazyLock<u64> = LazyLock::new(|| random().map_or(0, u64::from_le_bytes));

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Refused(Refusal),
    /// No leader has answered within [`PATIENCE`], and this is the last trouble. The request may have taken effect.
    Unavailable(String),
    /// The nodes refuse the identity.
    Unauthenticated(String),
    /// Too many calls wait to be sent.
    Overloaded,
}

/// Only a refusal of the identity is the callers' fault.
impl From<AuthenticationError> for Failure {
    fn from(error: AuthenticationError) -> Failure {
        match error.cause {
            AuthenticationCause::Refused => Failure::Unauthenticated(error.text),
            _ => Failure::Unavailable(error.to_string()),
        }
    }
}

/// What an [`Upstream`] has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Calls other than renewals.
    pub requests: u64,
    pub renewal_frames: u64,
    /// Sessions in calls that renew.
    pub renewals: u64,
    /// Connections that a node has accepted.
    pub links: u64,
}

/// The way to the leader for all callers of one identity. It ends when the last clone is dropped.
///
/// Renewals have a connection of their own, so they stand behind no other request and no long answer. Each connection is
/// made when it is first needed. Dropping a call's future withdraws it from the proxy, but not from the cluster.
#[derive(Clone)]
pub struct Upstream(Arc<Lanes>);

struct Lanes {
    calls: Lane,
    renewals: Lane,
}

impl Upstream {
    /// Starts its tasks on the current tokio runtime.
    ///
    /// # Errors
    /// [`ConnectError::Config`] when the configuration has a fault.
    pub fn start(config: &ClientConfig, identity: Identity) -> Result<Upstream, ConnectError> {
        let config = config.clone().settled();
        if let Some(fault) = config.fault() {
            return Err(ConnectError::Config(fault));
        }
        let dialer = Dialer::for_identity(&config, identity);
        let lane = || Lane::start(&config, dialer.clone());
        Ok(Upstream(Arc::new(Lanes { calls: lane()?, renewals: lane()? })))
    }

    /// Asks what needs no attached session, and asks again at the next leader.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn call(&self, request: Request) -> Result<Answer, Failure> {
        self.claim(request, Duration::ZERO).await
    }

    /// The same, but if the answer is `Queued` it waits so long for the end of the claim. An end other than a grant or a
    /// slot that is over is the refusal that a repeat would get.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn claim(&self, request: Request, wait: Duration) -> Result<Answer, Failure> {
        self.0.calls.call(request, wait).await
    }

    /// Has the leader renew these sessions.
    ///
    /// # Errors
    /// See [`Failure`]. None of the sessions may then be taken as renewed.
    pub async fn renew(&self, sessions: Vec<(SessionToken, SessionId)>) -> Result<Renewal, Failure> {
        self.0.renewals.renew(sessions).await
    }

    pub fn counters(&self) -> Counters {
        let (calls, renewals) = (self.0.calls.counters(), self.0.renewals.counters());
        Counters { requests: calls.requests, links: calls.links + renewals.links, ..renewals }
    }
}
