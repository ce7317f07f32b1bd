//! Why a proxy's call has failed.

use palisade_types::Refusal;

use crate::rejections::{AuthenticationCause, AuthenticationError};

/// Begins [`Failure::Unavailable`] if the nodes refuse a connection because it has no TLS.
pub const NEEDS_TLS: &str = "the nodes require TLS, and the proxy connects without it: give the proxy --authorities. If it \
                             has them, call it with https:// and a token";

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Refused(Refusal),
    /// No leader has answered in time, and this is the last problem. The request may have taken effect.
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
            // Nodes of every release have only these words for it.
            AuthenticationCause::Refused if error.text.starts_with("this node requires TLS") => {
                Failure::Unavailable(NEEDS_TLS.to_owned())
            }
            AuthenticationCause::Refused => Failure::Unauthenticated(error.text),
            _ => Failure::Unavailable(error.to_string()),
        }
    }
}
