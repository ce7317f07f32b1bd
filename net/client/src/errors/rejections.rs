//! Decides whether an authentication failure applies to the whole cluster or to only one node.

use std::collections::BTreeSet;
use std::io;

use palisade_client_core::LinkError;
use palisade_tls::{Cause, Side, explain_io};
use palisade_types::shards::shard_address;
use palisade_types::{Diagnostic, Explain, ShardId, explain};
use palisade_wire::RefusedReason;

/// So many attempts must be rejected. One endpoint may be a load balancer, with a single bad node behind it.
const ATTEMPTS: u32 = 4;

/// The kind of an authentication failure, which tells you which side to fix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AuthenticationCause {
    /// The nodes rejected this client's certificate or token, or the client sent neither.
    Refused,
    /// This client does not trust the nodes' certificates.
    Untrusted,
    /// The credentials require TLS, but the connection does not use TLS.
    NoTls,
}

/// An authentication failure at every endpoint that answers. A retry fails too, until the credential files or settings
/// change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct AuthenticationError {
    /// The kind of failure.
    pub cause: AuthenticationCause,
    /// The endpoint of the most recent failure.
    pub endpoint: String,
    /// A human-readable description of the cause and the remedy.
    pub text: Diagnostic,
    /// The nodes require TLS, and the client connected without it.
    pub(crate) needs_tls: bool,
}

explain!(AuthenticationError {
    Self { endpoint, text, .. } => text.context(endpoint),
});

impl AuthenticationError {
    pub(crate) fn new(cause: AuthenticationCause, endpoint: &str, text: impl Explain) -> AuthenticationError {
        AuthenticationError { cause, endpoint: endpoint.to_owned(), text: text.explain(), needs_tls: false }
    }

    /// The failure of authentication that has ended a connection, if it was one.
    pub(crate) fn of_end(endpoint: &str, end: &io::Error) -> Option<AuthenticationError> {
        if let Some(own) = end.get_ref()?.downcast_ref::<AuthenticationError>() {
            return Some(own.clone());
        }
        let explained = explain_io(end, Side::Client)?;
        let cause = match explained.cause {
            Cause::Refused => AuthenticationCause::Refused,
            Cause::Distrusted => AuthenticationCause::Untrusted,
            Cause::NotTls => AuthenticationCause::NoTls,
            Cause::Protocol => return None,
        };
        Some(AuthenticationError::new(cause, endpoint, &explained.text))
    }
}

/// What the attempts in one shard have met. A connection that stands in another shard must not hide that.
pub(crate) struct Rejections {
    endpoints: Vec<String>,
    /// Addresses whose last answer let us in. They may only be restarting, so more than these must reject us.
    admitting: BTreeSet<String>,
    streak: Streak,
}

/// The attempts since a node last let us in.
#[derive(Default)]
struct Streak {
    tried: BTreeSet<String>,
    rejecting: BTreeSet<String>,
    rejected: u32,
    last: Option<AuthenticationError>,
}

impl Rejections {
    pub(crate) fn new(nodes: &[String], shard: ShardId) -> Rejections {
        let endpoint = |node: &String| {
            shard_address(node, shard).filter(|_| shard.0 > 0).unwrap_or_else(|| node.clone())
        };
        Rejections {
            endpoints: nodes.iter().map(endpoint).collect(),
            admitting: BTreeSet::new(),
            streak: Streak::default(),
        }
    }

    /// A node has accepted the hello.
    pub(crate) fn admitted(&mut self, endpoint: &str) {
        if !self.admitting.contains(endpoint) {
            self.admitting.insert(endpoint.to_owned());
        }
        self.streak = Streak::default();
    }

    /// A connection has ended by itself. Returns the error once it is final.
    pub(crate) fn ended(&mut self, endpoint: &str, end: &io::Error) -> Option<AuthenticationError> {
        self.failed(endpoint, AuthenticationError::of_end(endpoint, end))
    }

    /// The core has given a connection up. Returns the error once it is final.
    pub(crate) fn left(&mut self, endpoint: &str, error: &LinkError) -> Option<AuthenticationError> {
        match error {
            LinkError::Refused { reason, text } if reason.general() == RefusedReason::Credentials => {
                let mut error = AuthenticationError::new(AuthenticationCause::Refused, endpoint, text);
                error.needs_tls = *reason == RefusedReason::NeedsTls;
                self.failed(endpoint, Some(error))
            }
            // It answers, and may let us in later.
            LinkError::Refused { reason, .. } if !reason.is_final() => {
                self.streak = Streak::default();
                None
            }
            LinkError::Timeout
            | LinkError::Protocol(_)
            | LinkError::OtherCluster
            | LinkError::OtherShard { .. }
            | LinkError::Refused { .. } => self.failed(endpoint, None),
            _ => None,
        }
    }

    fn failed(
        &mut self,
        endpoint: &str,
        rejection: Option<AuthenticationError>,
    ) -> Option<AuthenticationError> {
        let streak = &mut self.streak;
        streak.tried.insert(endpoint.to_owned());
        if rejection.is_some() {
            self.admitting.remove(endpoint);
            streak.rejecting.insert(endpoint.to_owned());
            streak.rejected = streak.rejected.saturating_add(1);
            streak.last = rejection;
        }
        let is_final = streak.rejected >= ATTEMPTS
            && streak.rejecting.len() > self.admitting.len()
            && self.endpoints.iter().all(|endpoint| streak.tried.contains(endpoint));
        if is_final { std::mem::take(streak).last } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether attempts at the nodes a, b and c end in the error: `+` admits, `-` rejects, `?` is silent, `f` is full.
    fn is_final(attempts: &str) -> bool {
        let mut seen = Rejections::new(&["a", "b", "c"].map(str::to_owned), ShardId(0));
        let refused = |reason| LinkError::Refused { reason, text: "".into() };
        attempts.split(' ').any(|attempt| match attempt.split_at(1) {
            (node, "-") => seen.left(node, &refused(RefusedReason::Credentials)).is_some(),
            (node, "f") => seen.left(node, &refused(RefusedReason::Full)).is_some(),
            (node, "?") => seen.left(node, &LinkError::Timeout).is_some(),
            (node, _) => {
                seen.admitted(node);
                false
            }
        })
    }

    #[test]
    fn it_is_final_when_every_endpoint_that_answers_rejects() {
        for attempts in ["a- b- c- a-", "a- b? c? a- a- a-", "a+ b+ c+ a- b- c? a- b-"] {
            assert!(is_final(attempts), "{attempts}");
        }
    }

    #[test]
    fn one_bad_node_fails_nobody_even_while_the_good_ones_restart() {
        for attempts in ["a- a- a- a- b?", "a- b- c+ a- b- c+", "a- b- cf a- b- cf", "b+ b? c? a- a- a- a-"] {
            assert!(!is_final(attempts), "{attempts}");
        }
    }
}
