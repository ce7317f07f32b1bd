//! Signed fences: whoever holds the cluster's public key can tell, offline, a grant from an epoch that somebody invented.
//!
//! What is signed ([`message`]) names the cluster, the key, the epoch and the barrier. A signature proves that the cluster
//! once made this grant, and no more: whoever has got hold of a signed fence can show it, so it is a bearer's token for its
//! epoch, and whether that epoch is over is still told by the floor.

use ed25519_dalek::Signer as _;
use palisade_types::{ClusterIdentity, Fence, Signature, SignedFence};

use crate::keys::{PublicKey, SigningKey};

/// The prefix of every signed [`message`], needed only to build one yourself. It separates fences from other
/// uses of the key and from other versions of the format.
pub const DOMAIN: &[u8; 16] = b"palisade-fence/1";

/// Builds the signed message, for use with another Ed25519 implementation.
///
/// The bytes that are signed: [`DOMAIN`], then the cluster's identity, the epoch and the barrier, 8 bytes
/// each, the length of the key, 2 bytes, and the key in UTF-8. All numbers are little-endian. What has a
/// fixed length comes first and the length of the rest before it, so no two fences have the same bytes.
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

/// Signs the fences of one cluster. The same fence gets the same signature, whichever node signs it and
/// however often. Applications need it only to make signed fences in tests.
#[derive(Clone, Debug)]
pub struct Signer {
    cluster: ClusterIdentity,
    key: SigningKey,
}

impl Signer {
    /// Signs for this cluster with this key. Use it to test a resource that verifies fences.
    pub fn new(cluster: ClusterIdentity, key: SigningKey) -> Signer {
        Signer { cluster, key }
    }

    /// The signature of a fence. Use it in tests to make a fence that a [`Verifier`] accepts.
    pub fn sign(&self, fence: &Fence) -> Signature {
        Signature(self.key.0.sign(&message(self.cluster, fence)).to_bytes())
    }
}

/// [`Verifier::verify`] rejected the signature. Refuse the write; a retry cannot succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "no key that is accepted has signed {fence} for the cluster {cluster}: it is invented, of another cluster (or of this one \
     before it was restored), or was signed with a key that is no longer accepted"
)]
pub struct Unverified {
    /// The rejected fence. Log it to trace the sender.
    pub fence: Fence,
    /// The cluster whose fences are accepted. Compare it with the sender's cluster, which changes with a restore.
    pub cluster: ClusterIdentity,
}

/// [`Verifier::new`] was given no public key. Such a verifier would reject every fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("signatures are to be verified, and no public key is given")]
pub struct NoKeys;

/// Checks offline that the cluster signed a fence. Use it when a writer could forge an epoch. During a key
/// rotation, give it both public keys: see `docs/security/threat-model.md`.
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
    /// Accepts what one of these keys has signed for the cluster of this identity, which `palisade status` shows.
    ///
    /// # Errors
    /// [`NoKeys`].
    pub fn new(
        cluster: ClusterIdentity,
        keys: impl IntoIterator<Item = PublicKey>,
    ) -> Result<Verifier, NoKeys> {
        let keys: Vec<PublicKey> = keys.into_iter().collect();
        if keys.is_empty() { Err(NoKeys) } else { Ok(Verifier { cluster, keys }) }
    }

    /// The cluster whose fences it accepts. Log it at the start, so that a wrong configuration shows.
    pub fn cluster(&self) -> ClusterIdentity {
        self.cluster
    }

    /// Checks the signature with strict Ed25519 verification. Call it before you pass a fence to a gate or
    /// file. It does not check whether the fence is superseded.
    ///
    /// # Errors
    /// [`Unverified`] when no key of the list has signed exactly this fence for this cluster.
    pub fn verify(&self, signed: SignedFence) -> Result<VerifiedFence, Unverified> {
        let SignedFence { fence, signature } = signed;
        let message = message(self.cluster, &fence);
        let signature = ed25519_dalek::Signature::from_bytes(&signature.0);
        match self.keys.iter().any(|key| key.0.verify_strict(&message, &signature).is_ok()) {
            true => Ok(VerifiedFence(fence)),
            false => Err(Unverified { fence, cluster: self.cluster }),
        }
    }
}

/// A fence that passed a [`Verifier`]. Gates and files take it after `require_signed`.
///
/// The type does not record the cluster. With several clusters, give each gate only fences from its own
/// verifier.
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
    /// The plain fence, for a check of your own such as an SQL statement.
    pub fn fence(&self) -> &Fence {
        &self.0
    }
}
