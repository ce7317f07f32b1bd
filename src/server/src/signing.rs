//! Signed fences: the key, and which grants are signed. The state machine knows nothing of it: a signature is made where a grant
//! is encoded for its owner, and only if a key is configured.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use palisade_datadir::owner;
use palisade_fence::{KeyError, Signer, SigningKey};
use palisade_tls::{OPEN_SECRETS, is_left_open};
use palisade_types::{ClusterIdentity, Fence, Reply, explain};
use palisade_wire::Push;

/// No file of a key is longer.
const KEY_BYTES_MAX: u64 = 16 << 10;

/// Why the key that fences are signed with cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SigningKeyError {
    /// The file cannot be read.
    Read { file: PathBuf, error: io::Error },
    /// It is a directory, a pipe or the like.
    NoFile { file: PathBuf },
    /// Others than its owner may read or write it.
    Exposed { file: PathBuf, mode: u32, owner: u32 },
    /// It is no key.
    Key {
        file: PathBuf,
        /// What is wrong with it.
        why: KeyError,
    },
}

explain!(SigningKeyError {
    Self::Read { file, error } =>
        owner::diagnostic(error).context(format!("cannot read the `fence_signing_key` file {}", file.display())),
    Self::NoFile { file } => "`fence_signing_key` must be a regular file".context(file.display()),
    Self::Exposed { file, mode, owner } =>
        format!("other users can access the `fence_signing_key` file, which has mode {mode:04o} and \
         belongs to user {owner} (only a file owned by root may be group-readable)")
        .context(file.display())
        .hint(format!("run `chmod 600` on the file, and replace the key if others may have read it; if your platform \
         sets this mode, set {OPEN_SECRETS}=yes")),
    Self::Key { file, why } => why.context(format!("cannot use the `fence_signing_key` file {}", file.display())),
});

/// Reads the key. A relative path starts at the node's directory.
///
/// # Errors
/// See [`SigningKeyError`].
pub(crate) fn read_key(dir: &Path, path: &Path) -> Result<SigningKey, SigningKeyError> {
    let file = dir.join(path);
    let unreadable = |error| SigningKeyError::Read {
        file: file.clone(),
        error: owner::explained(error, &file, Some(&file)),
    };
    // Opening a pipe would wait for its other end.
    if !std::fs::metadata(&file).map_err(unreadable)?.is_file() {
        return Err(SigningKeyError::NoFile { file });
    }
    let open = File::open(&file).map_err(unreadable)?;
    let there = open.metadata().map_err(unreadable)?;
    let (mode, owner) = (there.mode() & 0o7777, there.uid());
    if is_left_open(&open).map_err(unreadable)? {
        return Err(SigningKeyError::Exposed { file, mode, owner });
    }
    let mut text = String::new();
    open.take(KEY_BYTES_MAX).read_to_string(&mut text).map_err(unreadable)?;
    SigningKey::from_pem(&text).map_err(|why| SigningKeyError::Key { file, why })
}

/// Signs for the cluster with this ID.
pub(crate) fn signer(key: SigningKey, cluster: ClusterIdentity) -> Signer {
    tracing::info!(%cluster, public_key = %key.public(), "fence signing is enabled");
    Signer::new(cluster, key)
}

pub(super) fn fence_of_reply(reply: &Reply) -> Option<&Fence> {
    match reply {
        Reply::Granted { fence, .. } => Some(fence),
        Reply::GrantedWithNote(grant) => Some(&grant.fence),
        _ => None,
    }
}

pub(super) fn fence_of_push(push: &Push) -> Option<&Fence> {
    match push {
        Push::Granted { fence, .. } => Some(fence),
        Push::GrantedWithNote(grant) => Some(&grant.fence),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use palisade_tls::is_exposed;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const PEM: &str = include_str!("../../../net/fence/tests/data/one.pem");

    #[test]
    fn a_key_that_others_may_read_is_refused_and_says_what_to_do() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fence.pem");
        std::fs::write(&path, PEM).unwrap();
        let with = |mode: u32| {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            read_key(dir.path(), Path::new("fence.pem"))
        };
        for mode in [0o600, 0o400, 0o700, 0o444] {
            assert!(with(mode).is_ok(), "{mode:o}");
        }
        for mode in [0o604, 0o620, 0o602, 0o610, 0o601, 0o644, 0o446] {
            let error = with(mode).unwrap_err();
            assert!(matches!(error, SigningKeyError::Exposed { .. }), "{error}");
            assert!(error.to_string().contains("chmod 600"), "{error}");
        }
    }

    #[test]
    fn a_key_may_be_handed_over_by_root_to_a_group_that_reads() {
        for mode in [0o440, 0o640, 0o400] {
            assert!(!is_exposed(mode, 0), "{mode:o}");
            assert_eq!(is_exposed(mode, 1_000), mode != 0o400, "{mode:o}");
        }
        for mode in [0o460, 0o450, 0o444, 0o441, 0o442] {
            assert!(is_exposed(mode, 0), "{mode:o}");
        }
    }

    #[test]
    fn what_is_no_key_is_refused_by_name() {
        let dir = tempfile::tempdir().unwrap();
        let read = |path: &str| read_key(dir.path(), Path::new(path)).unwrap_err();
        assert!(matches!(read("missing"), SigningKeyError::Read { .. }));
        assert!(matches!(read("."), SigningKeyError::NoFile { .. }));
        let path = dir.path().join("bad");
        std::fs::write(&path, "no key").unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        let error = read("bad");
        assert!(matches!(error, SigningKeyError::Key { .. }));
        let text = error.to_string();
        assert!(text.contains("bad: ") && text.contains("openssl genpkey"), "{text}");
    }
}
