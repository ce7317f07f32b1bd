//! The errors of a proxy's calls to the cluster.

use palisade_types::Refusal;
use palisade_types::older::unavailable;
pub use palisade_types::older::unavailable::NEEDS_TLS;

use crate::errors::rejections::{AuthenticationCause, AuthenticationError};

/// The reason why a call has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The cluster rejected the request.
    Refused(Refusal),
    /// No leader answered in time. Contains the last connection problem. The request may have taken effect.
    Unavailable(String),
    /// The nodes rejected the caller's identity.
    Unauthenticated(String),
    /// Too many calls are waiting to be sent.
    Overloaded,
}

impl Failure {
    /// Whether the nodes rejected the connection because it does not use TLS.
    pub fn needs_tls(&self) -> bool {
        matches!(self, Failure::Unavailable(why) if unavailable::needs_tls(why))
    }
}

/// Only a rejected identity is the caller's fault. Other authentication failures count as an outage.
impl From<AuthenticationError> for Failure {
    fn from(error: AuthenticationError) -> Failure {
        match error.cause {
            AuthenticationCause::Refused if error.needs_tls => Failure::Unavailable(NEEDS_TLS.to_owned()),
            AuthenticationCause::Refused => Failure::Unauthenticated(error.text),
            _ => Failure::Unavailable(error.to_string()),
        }
    }
}
