//! Signed fences: the key, and which grants are signed. The state machine knows nothing of it: a signature is made where a grant
//! is encoded for its owner, and only if a key is configured.

use std::path::Path;

use palisade_fence::{Signer, SigningKey};
use palisade_tls::{Files, Problem};
use palisade_types::{ClusterIdentity, Explain, Fence, Reply};
use palisade_wire::Push;

use crate::error::ServeError;

/// Reads the key. A relative path starts at the node's directory.
pub(crate) fn read_key(dir: &Path, path: &Path) -> Result<SigningKey, ServeError> {
    let file = dir.join(path);
    let pem = Files::default().secret_pem(&file).map_err(ServeError::SigningKey)?;
    SigningKey::from_pem(&pem).map_err(|why| ServeError::SigningKey(Problem::Unfit(why.explain()).of(&file)))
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
            assert!(error.to_string().contains("chmod 600"), "{error}");
        }
    }

    #[test]
    fn what_is_no_key_is_refused_by_name() {
        let dir = tempfile::tempdir().unwrap();
        let read = |path: &str| read_key(dir.path(), Path::new(path)).unwrap_err();
        assert!(read("missing").to_string().contains("missing: cannot read the file"));
        assert!(read(".").to_string().contains("not a regular file"));
        let path = dir.path().join("bad");
        std::fs::write(&path, "no key").unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        let text = read("bad").to_string();
        assert!(text.contains("bad: ") && text.contains("openssl genpkey"), "{text}");
    }
}
