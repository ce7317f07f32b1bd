//! The next steps for a data directory that cannot be used. Most of them differ inside Palisade's container image.

use std::io::ErrorKind;

use palisade_datadir::config::environment;
use palisade_datadir::directory::DirectoryError;
use palisade_datadir::swap::is_of_swap;
use palisade_types::{Diagnostic, Explain};

/// The image sets this variable.
const VARIABLE: &str = "PALISADE_CONTAINER";

/// Whether this process runs in the image.
pub(crate) fn is_inside() -> bool {
    environment(VARIABLE).is_some()
}

/// The message for an unusable data directory.
pub(crate) fn advised(error: &DirectoryError) -> Diagnostic {
    let user = rustix::process::geteuid().as_raw();
    let of_owner = format!(
        "the container runs as user {user}. Use a named volume, or run `sudo chown -R {user} DIRECTORY` on \
         the host, or set `fsGroup` in Kubernetes"
    );
    match error {
        DirectoryError::Foreign { dir, entry } if is_of_swap(entry) => {
            format!("{} has no node, but has old data in `{entry}`", dir.display()).hint(
                "if a restore was interrupted, run the same restore again. Otherwise \
                 move that directory away",
            )
        }
        _ if !is_inside() => error.explain(),
        DirectoryError::Missing { .. } | DirectoryError::Unformatted { .. } => error.hint_instead(
            "to start a cluster for development, add `dev --expose` after the image's name. To start a node \
             of a real cluster, set PALISADE_CLUSTER_NAME and PALISADE_PEERS",
        ),
        DirectoryError::Io { error: cause, .. } => match cause.kind() {
            ErrorKind::PermissionDenied => error.hint_instead(of_owner),
            ErrorKind::ReadOnlyFilesystem => {
                error.hint_instead("mount a writable volume at /var/lib/palisade")
            }
            _ => error.explain(),
        },
        _ => error.explain(),
    }
}
