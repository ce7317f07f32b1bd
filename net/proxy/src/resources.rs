//! The warning that two keys protect one resource. It is logged here, so that log filters find it under the proxy's name.

use palisade_client::upstream::Upstream;
use palisade_types::{Key, Reply};
use schemars::JsonSchema;
use serde::Serialize;

use crate::fields::Name;

pub(crate) fn warn(
    key: &Key,
    palisade_client::Conflict { resource, other, keys }: &palisade_client::Conflict,
) {
    tracing::warn!(%key, %resource, %other, keys, "another key protects the same resource");
}

/// A warning that another key protects the same resource. Locks with different keys do not exclude each other.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Conflict {
    /// The resource.
    resource: Name,
    /// Another key that protects the resource. This is the first such key that you may read.
    other: Name,
    /// The number of keys that protect the resource, including your key.
    keys: u32,
}

impl Conflict {
    /// The conflict of the claim that `upstream` has answered with `reply`. It is boxed, because few answers have one.
    pub(crate) fn of(upstream: &Upstream, reply: &Reply) -> Option<Box<Conflict>> {
        let palisade_client::Conflict { resource, other, keys } = upstream.conflict(reply)?;
        Some(Box::new(Conflict { resource: Name(resource), other: Name(other), keys }))
    }
}
