//! The public keys that verify fences, from files that may be replaced while the gate runs.

use std::path::PathBuf;
use std::sync::Arc;

use palisade_fence::{ClusterIdentity, PublicKey, Verifier};
use palisade_tls::{FileError, Problem, Reloading};
use palisade_types::Explain;

/// The value of [`crate::Config::require_signed`]. The files are reloaded in the same way as those of [`crate::Tls`].
#[derive(Clone, Debug)]
pub struct Signatures(pub(crate) Arc<Reloading<Verifier>>);

impl Signatures {
    /// Accepts the fences that `cluster` has signed with the key in any of these files.
    ///
    /// # Errors
    /// When a file does not contain a public key, or no file is given.
    pub fn read(cluster: ClusterIdentity, paths: Vec<PathBuf>) -> Result<Signatures, FileError> {
        let verifier = Reloading::new(move |files| {
            let keys = paths.iter().map(|path| {
                PublicKey::from_pem(&files.public_pem(path)?)
                    .map_err(|e| Problem::Unfit(e.explain()).of(path))
            });
            Verifier::new(cluster, keys.collect::<Result<Vec<_>, _>>()?)
                .map_err(|e| Problem::Unfit(e.explain()).of(&PathBuf::new()))
        })?;
        Ok(Signatures(Arc::new(verifier)))
    }
}
