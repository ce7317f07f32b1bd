//! The lines of token files that the policy overrules. No command can edit those files, and a node may be down.

use alloc::collections::BTreeSet;

use crate::base::name::Name;

/// The most bytes of an encoded [`Overruled`], without its two counts. They do not count toward the policy's size.
pub const OVERRULED_BYTES_MAX: usize = 3 * 1024;

/// Says which lines of their token files the nodes ignore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overruled {
    /// The names whose tokens were revoked.
    pub names: BTreeSet<Name>,
    /// The [fingerprints](Overruled::fingerprint) of the stored tokens that were revoked. A file may list such a token
    /// under another name.
    pub fingerprints: BTreeSet<u64>,
}

impl Overruled {
    /// The beginning of a token's hash.
    pub fn fingerprint(hash: &[u8; 32]) -> u64 {
        u64::from_le_bytes(hash.as_chunks().0[0])
    }

    /// Whether the line with this name and hash is ignored.
    pub fn covers(&self, name: &Name, hash: &[u8; 32]) -> bool {
        self.names.contains(name) || self.fingerprints.contains(&Overruled::fingerprint(hash))
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.fingerprints.is_empty()
    }

    /// Whether a policy has room for this.
    pub fn fits(&self) -> bool {
        self.names.iter().map(|name| 2 + name.len()).sum::<usize>() + 8 * self.fingerprints.len()
            <= OVERRULED_BYTES_MAX
    }
}
