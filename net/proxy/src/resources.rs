//! The warning that two keys protect one resource. It is logged here, so that log filters find it under the proxy's name.

use palisade_client::Conflict;
use palisade_types::Key;

pub(crate) fn warn(key: &Key, Conflict { resource, other, keys }: &Conflict) {
    tracing::warn!(%key, %resource, %other, keys, "another key protects the same resource");
}
