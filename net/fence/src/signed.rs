//! Signed fences. With the cluster's public key, a resource can tell a real grant from a forged epoch offline.
//!
//! The signed [`message`] contains the cluster ID, the key, the epoch and the barrier. A signature proves only that the
//! cluster made this grant at some time. Anyone who obtains a signed fence can use it, so it is a bearer token for its
//! epoch. The floor still determines whether that epoch is superseded.

use ed25519_dalek::Signer as _;
use palisade_types::{ClusterIdentity, Fence, Signature, SignedFence, explain};

use crate::keys::{PublicKey, SigningKey};

/// The prefix of every signed [`message`]. You need it only to build a message yourself. The prefix separates fence
/// signatures from other uses of the key, and from other versions of the format.
pub const DOMAIN: &[u8; 16] = b"palisade-fence/1";

/// Builds the bytes that are signed for a fence, for use with another Ed25519 implementation.
///
/// The message consists of these fields, in order, with all numbers in little-endian byte order:
///
/// - [`DOMAIN`]
/// - the cluster ID, the epoch and the barrier, 8 bytes each
/// - the length of the key in bytes, 2 bytes
/// - the key in UTF-8
///
/// Every field has a fixed length or a length prefix, so two different fences never have the same message.
pub fn message(cluster: ClusterIdentity, fence: &Fence) -> Vec<u8> {
    let key = fence.key().as_bytes();
    let mut bytes = Vec::with_capacity(DOMAIN.len() + 3 * 8 + 2 + key.len());
    bytes.extend_from_slice(DOMAIN);
    for number in [cluster.0, fence.epoch().0, fence.barrier().0] {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    // A key has at most 512 bytes.
    bytes.extend_from_slice(&(key.len() as u16).to_le_bytes());
    bytes.extend_from_slice(key);
    bytes
}

/// A signer for the fences of one cluster. Applications need it only to create signed fences in tests.
///
/// Signatures are deterministic: a fence gets the same signature from every node, every time.
#[derive(Clone, Debug)]
pub struct Signer {
    cluster: ClusterIdentity,
    key: SigningKey,
}

impl Signer {
    /// Creates a signer for this cluster and key. Use it to test a resource that verifies fences.
    pub fn new(cluster: ClusterIdentity, key: SigningKey) -> Signer {
        Signer { cluster, key }
    }

    /// Signs a fence. Use it in tests to create a fence that a [`Verifier`] accepts.
    pub fn sign(&self, fence: &Fence) -> Signature {
        Signature(self.key.0.sign(&message(self.cluster, fence)).to_bytes())
    }
}

/// The error returned when [`Verifier::verify`] rejects a signature. Reject the write. A retry cannot succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid signature on fence {fence} for cluster {cluster}: the fence is forged, comes from another cluster or \
     from before a restore, or was signed with a key that is no longer accepted"
)]
pub struct Unverified {
    /// The rejected fence. Log it to trace the sender.
    pub fence: Fence,
    /// The ID of the cluster whose fences are accepted. Compare it with the sender's cluster ID, which changes after a
    /// restore.
    pub cluster: ClusterIdentity,
}

/// The error returned when [`Verifier::new`] is given no public key. Such a verifier would reject every fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct NoKeys;

explain!(NoKeys {
    Self => "cannot verify signatures without a public key".hint("give the cluster's public key"),
});

/// A verifier that checks offline whether the cluster signed a fence. Use it when a writer could forge an epoch.
///
/// During a key rotation, give the verifier both public keys. See "Signed fences" in the manual.
///
/// ```
/// # use palisade_fence::{Fence, PublicKey, SignedFence, Signer, SigningKey, Verifier};
/// # let pem = include_str!("../tests/data/one.pub.pem");
/// let verifier = Verifier::new("77b1c0de00c0ffee".parse()?, [PublicKey::from_pem(pem)?])?;
/// # let key = SigningKey::from_pem(include_str!("../tests/data/one.pem"))?;
/// # let fence: Fence = "orders@8/8".parse()?;
/// # let signature = Signer::new(verifier.cluster(), key).sign(&fence);
/// // The writer sent `fence` and `signature`.
/// assert!(verifier.verify(SignedFence { fence, signature }).is_ok());
/// let forged = SignedFence { fence: "orders@99/99".parse()?, signature };
/// assert!(verifier.verify(forged).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Verifier {
    cluster: ClusterIdentity,
    keys: Vec<PublicKey>,
}

impl Verifier {
    /// Creates a verifier that accepts fences signed for `cluster` with any of `keys`. `palisade status` shows the
    /// cluster ID.
    ///
    /// # Errors
    /// Returns [`NoKeys`] if `keys` is empty.
    pub fn new(
        cluster: ClusterIdentity,
        keys: impl IntoIterator<Item = PublicKey>,
    ) -> Result<Verifier, NoKeys> {
        let keys: Vec<PublicKey> = keys.into_iter().collect();
        if keys.is_empty() { Err(NoKeys) } else { Ok(Verifier { cluster, keys }) }
    }

    /// Returns the ID of the cluster whose fences are accepted. Log it at startup to make a wrong configuration
    /// visible.
    pub fn cluster(&self) -> ClusterIdentity {
        self.cluster
    }

    /// Checks the signature with strict Ed25519 verification. Call it before you pass a fence to a gate or file. This
    /// method does not check whether the fence is superseded.
    ///
    /// # Errors
    /// Returns [`Unverified`] if none of the verifier's keys signed this exact fence for this cluster.
    pub fn verify(&self, signed: SignedFence) -> Result<VerifiedFence, Unverified> {
        let SignedFence { fence, signature } = signed;
        let message = message(self.cluster, &fence);
        let signature = ed25519_dalek::Signature::from_bytes(&signature.0);
        match self.keys.iter().any(|key| key.0.verify_strict(&message, &signature).is_ok()) {
            true => Ok(VerifiedFence(fence.in_cluster(self.cluster))),
            false => Err(Unverified { fence, cluster: self.cluster }),
        }
    }
}

/// A fence whose signature a [`Verifier`] has accepted. Gates and files require this type after `require_signed`.
///
/// The fence's [cluster](Fence::cluster) is that of the verifier.
///
/// Only a verifier can create this type:
///
/// ```compile_fail
/// # use palisade_fence::{Fence, VerifiedFence};
/// fn trust(fence: Fence) -> VerifiedFence {
///     VerifiedFence(fence)
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedFence(Fence);

impl VerifiedFence {
    /// Returns the underlying fence, for your own check such as an SQL statement.
    pub fn fence(&self) -> &Fence {
        &self.0
    }
}
