//! The credentials that this node's clients use. A leader compares them with what its possible successors accept.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_tls::TokenHash;
use palisade_types::hash::hash128;
use palisade_types::{Name, Time};

use super::lock;

/// A token or CA counts as in use for this long after a client has connected, so that short jobs count too.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Something on which a client's admission rests.
pub(super) enum Credential {
    Plain,
    AnonymousTls,
    Token(TokenHash, Name),
    /// The common name of a CA.
    Authority(Name),
}

impl Credential {
    /// Members of different builds compare these numbers, so they must not change.
    pub(super) fn fingerprint(&self) -> u64 {
        let text = match self {
            Credential::Plain => "plain".to_owned(),
            Credential::AnonymousTls => "anonymous".to_owned(),
            Credential::Token(hash, _) => return fingerprint_of_token(hash),
            Credential::Authority(name) => name.to_string(),
        };
        hash128(text.as_bytes()) as u64
    }

    fn describe(&self) -> Arc<str> {
        match self {
            Credential::Plain => "no TLS".into(),
            Credential::AnonymousTls => "neither a certificate nor a token".into(),
            Credential::Token(_, name) => name.as_str().into(),
            Credential::Authority(name) => format!("a certificate from the CA {name}").into(),
        }
    }
}

pub(super) fn fingerprint_of_token(hash: &TokenHash) -> u64 {
    hash128(hash.to_string().as_bytes()) as u64
}

/// The description of a credential. Each connection that uses the credential keeps a clone.
pub(super) type Use = Arc<str>;

/// By fingerprint, with the time until which each counts even without a connection.
#[derive(Debug, Default)]
pub(crate) struct CredentialsInUse(Mutex<BTreeMap<u64, (Use, Time)>>);

impl CredentialsInUse {
    pub(super) fn add(&self, credential: &Credential, now: Time) -> Use {
        let mut all = lock(&self.0);
        let (used, until) =
            all.entry(credential.fingerprint()).or_insert_with(|| (credential.describe(), now));
        // Shutting out anonymous clients takes a restart of each node, which former clients must not delay.
        if matches!(credential, Credential::Token(..) | Credential::Authority(_)) {
            *until = now + REMEMBERED;
        }
        Arc::clone(used)
    }

    /// Forgets what this node no longer accepts. The fingerprints are sorted.
    pub(crate) fn keep_only(&self, accepted: &[u64]) {
        lock(&self.0).retain(|fingerprint, _| accepted.binary_search(fingerprint).is_ok());
    }

    /// Describes a credential that is in use, but is not among these sorted fingerprints.
    pub(crate) fn missing_from(&self, accepted: &[u64], now: Time) -> Option<String> {
        let all = lock(&self.0);
        let mut in_use = all.iter().filter(|(_, (used, until))| Arc::strong_count(used) > 1 || now < *until);
        in_use
            .find(|(fingerprint, _)| accepted.binary_search(fingerprint).is_err())
            .map(|(_, it)| it.0.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_counts_while_it_is_connected_and_a_named_one_also_for_a_minute_after_its_use() {
        let name = || Name::new("cn:a").unwrap();
        for (credential, lingers) in [
            (Credential::Plain, false),
            (Credential::AnonymousTls, false),
            (Credential::Token(TokenHash::of(b"abc"), name()), true),
            (Credential::Authority(name()), true),
        ] {
            let (all, later) = (CredentialsInUse::default(), Time::ZERO + REMEMBERED);
            let is_missing = |now| all.missing_from(&[], now).is_some();
            let connection = all.add(&credential, Time::ZERO);
            all.keep_only(&[credential.fingerprint()]);
            assert!(is_missing(later) && all.missing_from(&[credential.fingerprint()], later).is_none());
            drop(connection);
            assert_eq!([Time::ZERO, later].map(is_missing), [lingers, false]);
            all.keep_only(&[]);
            assert!(!is_missing(Time::ZERO), "it was revoked here too");
        }
    }
}
