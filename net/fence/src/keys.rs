//! The keys for signing and verifying fences, in the formats that `openssl` writes.

use ed25519_dalek::pkcs8::{DecodePrivateKey, DecodePublicKey};
use palisade_types::explain;

/// The error returned when `from_pem` rejects a key. Show it to the person who configured the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The text is not an Ed25519 private key.
    Private,
    /// The text is not an Ed25519 public key.
    Public,
    /// The key is one of the few weak Ed25519 keys, for which one signature is valid for many messages.
    Weak,
}

explain!(KeyError {
    Self::Private => "not an Ed25519 private key in PEM format (one unencrypted PKCS#8 block, BEGIN PRIVATE KEY)"
        .hint("create a key with `openssl genpkey -algorithm ed25519`"),
    Self::Public => "not an Ed25519 public key in PEM format (one block, BEGIN PUBLIC KEY)"
        .hint("derive it from the cluster's signing key with `openssl pkey -in PRIVATE -pubout`"),
    Self::Weak => "the public key is a weak Ed25519 key, whose signatures can be forged"
        .hint("create a new key pair"),
});

/// The private key with which a cluster signs its fences.
///
/// All nodes of the cluster have the same key, and nobody else should have it. The key is wiped from memory when it is
/// dropped, and is never printed.
#[derive(Clone)]
pub struct SigningKey(pub(crate) ed25519_dalek::SigningKey);

impl SigningKey {
    /// Parses a PEM private key, as written by `openssl genpkey -algorithm ed25519`.
    ///
    /// # Errors
    /// Returns [`KeyError::Private`] if the text is not an Ed25519 private key.
    pub fn from_pem(pem: &str) -> Result<SigningKey, KeyError> {
        ed25519_dalek::SigningKey::from_pkcs8_pem(pem.trim()).map(SigningKey).map_err(|_| KeyError::Private)
    }

    /// Returns the public key to give to a [`crate::Verifier`].
    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.verifying_key())
    }
}

impl std::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SigningKey(of {:?})", self.public())
    }
}

/// The public half of a [`SigningKey`], which you need to create a [`crate::Verifier`]. It is displayed as 64
/// hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PublicKey(pub(crate) ed25519_dalek::VerifyingKey);

impl PublicKey {
    /// Parses a PEM public key, as written by `openssl pkey -pubout`.
    ///
    /// # Errors
    /// Returns [`KeyError::Public`] if the text is not an Ed25519 public key, and [`KeyError::Weak`] if the key is
    /// weak.
    pub fn from_pem(pem: &str) -> Result<PublicKey, KeyError> {
        let key = ed25519_dalek::VerifyingKey::from_public_key_pem(pem.trim());
        let key = key.map_err(|_| KeyError::Public)?;
        if key.is_weak() { Err(KeyError::Weak) } else { Ok(PublicKey(key)) }
    }
}

impl std::fmt::Display for PublicKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.as_bytes().iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl std::fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}
