//! The errors of a proxy's calls to the cluster.

use palisade_types::Refusal;
use palisade_wire::TLS_REQUIRED;

use crate::errors::rejections::{AuthenticationCause, AuthenticationError};

/// The text of [`Failure::Unavailable`] when the nodes reject a connection because it does not use TLS.
pub const NEEDS_TLS: &str = "the nodes require TLS, but the proxy connects without TLS; hint: start the proxy \
    with --ca-file, or if it already has a CA file, call the proxy with https:// and a token";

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
        matches!(self, Failure::Unavailable(why) if why.contains(NEEDS_TLS))
    }
}

/// Only a rejected identity is the caller's fault. Other authentication failures count as an outage.
impl From<AuthenticationError> for Failure {
    fn from(error: AuthenticationError) -> Failure {
        match error.cause {
            AuthenticationCause::Refused if error.text.starts_with(TLS_REQUIRED) => {
                Failure::Unavailable(NEEDS_TLS.to_owned())
            }
            AuthenticationCause::Refused => Failure::Unauthenticated(error.text),
            _ => Failure::Unavailable(error.to_string()),
        }
    }
}
