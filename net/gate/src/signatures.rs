//! The public keys that verify fences, from files that may be replaced while the gate runs.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_fence::{ClusterIdentity, NoKeys, PublicKey, Verifier};
use palisade_tls::{FileError, Files, Problem, RELOAD_INTERVAL};
use palisade_types::{Diagnostic, Explain};

/// How long a changed file is given to be written completely.
const SETTLE: Duration = Duration::from_millis(200);

/// The key of each file, or why the file has none.
type Keys = Vec<Result<PublicKey, FileError>>;

/// The value of [`crate::Config::require_signed`]. The gate reloads each file separately, and a file that is missing or
/// invalid grants nothing.
#[derive(Clone, Debug)]
pub struct Signatures {
    pub(crate) cluster: ClusterIdentity,
    paths: Arc<[PathBuf]>,
    keys: Arc<Mutex<Keys>>,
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
        let keys = Arc::new(Mutex::new(read_keys(&paths)));
        let signatures = Signatures { cluster, paths: paths.into(), keys };
        signatures.problems().into_iter().next().map_or(Ok(signatures), Err)
    }

    /// Fails while no file has a key.
    pub(crate) fn verifier(&self) -> Result<Verifier, NoKeys> {
        Verifier::new(self.cluster, self.keys().iter().flatten().copied())
    }

    /// The files that have no key.
    pub(crate) fn problems(&self) -> Vec<FileError> {
        self.keys().iter().filter_map(|key| key.as_ref().err().cloned()).collect()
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
        let old = self.keys().clone();
        // A lack of descriptors, or another fault of the system, says nothing about a file.
        let read = || -> Keys {
            let is_unknown = |key: &Result<_, FileError>| {
                key.as_ref().is_err_and(|it| matches!(it.problem, Problem::Unreadable(_)))
            };
            read_keys(&self.paths)
                .into_iter()
                .zip(&old)
                .map(|(new, old)| if is_unknown(&new) { old.clone() } else { new })
                .collect()
        };
        if read() == old {
            return;
        }
        std::thread::sleep(SETTLE);
        let new = read();
        if new != old {
            tracing::info!(keys = new.iter().flatten().count(), "new public keys are in use");
            *self.keys() = new;
            self.warnings().for_each(|warning| tracing::error!("{warning}"));
        }
    }

    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn read_keys(paths: &[PathBuf]) -> Keys {
    let read = |path: &PathBuf| {
        PublicKey::from_pem(&Files::default().public_pem(path)?)
            .map_err(|e| Problem::Unfit(e.explain()).of(path))
    };
    paths.iter().map(read).collect()
}
