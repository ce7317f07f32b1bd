//! The public keys that verify fences, from files that may be replaced while the gate runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_fence::{ClusterIdentity, NoKeys, PublicKey, Verifier};
use palisade_tls::{FileError, Files, Problem, RELOAD_INTERVAL, Reloading};
use palisade_types::{Diagnostic, Explain};

/// The key of a file, or why the file has none.
type Key = Result<PublicKey, FileError>;

/// The value of [`crate::Config::require_signed`]. The gate reloads each file separately, and a file that is missing or
/// invalid grants nothing.
#[derive(Clone, Debug)]
pub struct Signatures {
    pub(crate) cluster: ClusterIdentity,
    files: Arc<[Reloading<Key>]>,
}

impl Signatures {
    /// Accepts the fences that `cluster` has signed with the key in any of these files.
    ///
    /// # Errors
    /// When a file does not contain a public key, or no file is given.
    pub fn read(cluster: ClusterIdentity, paths: Vec<PathBuf>) -> Result<Signatures, FileError> {
        if paths.is_empty() {
            return Err(Problem::Unfit(NoKeys.explain()).of(Path::new("")));
        }
        let files = paths.into_iter().map(|path| Reloading::new(move |files| read_key(files, &path)));
        let signatures = Signatures { cluster, files: files.collect::<Result<_, _>>()? };
        signatures.problems().into_iter().next().map_or(Ok(signatures), Err)
    }

    /// Fails while no file has a key.
    pub(crate) fn verifier(&self) -> Result<Verifier, NoKeys> {
        Verifier::new(self.cluster, self.keys().flatten())
    }

    /// The files that have no key.
    pub(crate) fn problems(&self) -> Vec<FileError> {
        self.keys().filter_map(Result::err).collect()
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = Diagnostic> + use<> {
        self.problems().into_iter().map(|problem| problem.context("a public key is no longer accepted"))
    }

    /// Reloads the files on a thread that may wait for a disk. It never completes.
    pub(crate) async fn follow(self) {
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let signatures = self.clone();
            let _ = tokio::task::spawn_blocking(move || signatures.reload()).await;
        }
    }

    fn reload(&self) {
        let old: Vec<Key> = self.keys().collect();
        for file in &*self.files {
            // After an error the old key stays, and the next look tries again.
            let _ = file.reload_settled(|_| Ok(()));
        }
        if self.keys().ne(old) {
            tracing::info!(keys = self.keys().flatten().count(), "new public keys are in use");
            self.warnings().for_each(|warning| tracing::error!("{warning}"));
        }
    }

    fn keys(&self) -> impl Iterator<Item = Key> {
        self.files.iter().map(|file| Key::clone(&file.current()))
    }
}

/// Fails for a lack of descriptors or another fault of the system, which says nothing about the file.
fn read_key(files: &mut Files, path: &Path) -> Result<Key, FileError> {
    let parse = |pem: String| PublicKey::from_pem(&pem).map_err(|e| Problem::Unfit(e.explain()).of(path));
    match files.public_pem(path) {
        Err(error) if matches!(error.problem, Problem::Unreadable(_)) => Err(error),
        pem => Ok(pem.and_then(parse)),
    }
}
