//! The errors of a proxy's calls to the cluster.

use palisade_types::error_text::unavailable;
use palisade_types::{Diagnostic, Explain, Refusal};

use crate::errors::rejections::{AuthenticationCause, AuthenticationError};
use crate::transport::diagnosis::Diagnosis;

/// The reason why a call has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The cluster rejected the request.
    Refused(Refusal),
    /// No leader answered in time. Contains the last connection problem. The request may have taken effect.
    Unavailable(Diagnostic),
    /// The nodes rejected the caller's identity.
    Unauthenticated(Diagnostic),
    /// Too many calls are waiting to be sent.
    Overloaded,
    /// A node has answered `Busy` because of a rate in the access policy.
    OverRate {
        /// Names the quota.
        why: String,
        /// How long the node has asked the caller to wait.
        retry_after_ms: u32,
    },
}

impl Failure {
    /// The failure for a node's refusal. A `Busy` does not say whether a quota has caused it.
    pub(super) fn of_refusal(refusal: Refusal, diagnosis: &Diagnosis) -> Failure {
        match refusal {
            Refusal::Busy { retry_after_ms } if let Some(why) = diagnosis.exceeded_rate() => {
                Failure::OverRate { why, retry_after_ms }
            }
            refusal => Failure::Refused(refusal),
        }
    }

    /// Whether the nodes rejected the connection because it does not use TLS.
    pub fn needs_tls(&self) -> bool {
        matches!(self, Failure::Unavailable(why) if unavailable::needs_tls(why.message()))
    }
}

/// Explains that the nodes have rejected a connection because it does not use TLS.
pub fn needs_tls() -> Diagnostic {
    unavailable::NEEDS_TLS.hint(
        "start the proxy with --ca-file, or if it already has a CA file, call the proxy \
         with https:// and a token",
    )
}

/// Only a rejected identity is the caller's fault. Other authentication failures count as an outage.
impl From<AuthenticationError> for Failure {
    fn from(error: AuthenticationError) -> Failure {
        match error.cause {
            AuthenticationCause::Refused if error.needs_tls => Failure::Unavailable(needs_tls()),
            AuthenticationCause::Refused => Failure::Unauthenticated(error.text),
            _ => Failure::Unavailable(error.explain()),
        }
    }
}
