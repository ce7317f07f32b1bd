//! Which shard has a key, and where a shard listens (`docs/deploy/shards.md`). Clients and nodes must agree on both for ever.

use alloc::format;
use alloc::string::String;

use crate::base::ids::ShardId;
use crate::locks::pool::place_of;

/// The most shards that a cluster can have.
pub const SHARDS_MAX: u32 = 64;

/// Returns the shard of a key or resource in a cluster with `shards` shards.
///
/// The shard is the CRC-32 of the key's `{tag}`, modulo `shards`. A key without a tag is hashed whole. The places of a
/// pool are in the same shard as the pool.
pub fn shard_of(key: &str, shards: u32) -> ShardId {
    if shards <= 1 {
        return ShardId(0);
    }
    hashed(tag_of(key).unwrap_or_else(|| without_places(key)), shards)
}

/// The shard that has all keys with this prefix, if one has.
pub fn shard_of_prefix(prefix: &str, shards: u32) -> Option<ShardId> {
    if shards <= 1 { Some(ShardId(0)) } else { tag_of(prefix).map(|tag| hashed(tag, shards)) }
}

/// All shards of a cluster that has so many.
pub fn all_shards(shards: u32) -> impl DoubleEndedIterator<Item = ShardId> + ExactSizeIterator + Clone {
    (0..shards).map(ShardId)
}

/// Where a shard of the node at `HOST:PORT` listens: so many ports further. `None` if there is no such port.
pub fn shard_address(node: &str, shard: ShardId) -> Option<String> {
    with_port(node, |port| port.checked_add(shard.0.try_into().ok()?))
}

/// The reverse of [`shard_address`].
pub fn node_address(address: &str, shard: ShardId) -> Option<String> {
    with_port(address, |port| port.checked_sub(shard.0.try_into().ok()?).filter(|port| *port > 0))
}

fn with_port(address: &str, change: impl FnOnce(u16) -> Option<u16>) -> Option<String> {
    let (host, port) = address.rsplit_once(':')?;
    Some(format!("{host}:{}", change(port.parse().ok()?)?))
}

fn hashed(text: &str, shards: u32) -> ShardId {
    ShardId(crc32fast::hash(text.as_bytes()) % shards)
}

/// What stands between the first `{` and the next `}`, unless that is nothing.
fn tag_of(key: &str) -> Option<&str> {
    let (tag, _) = key.split_once('{')?.1.split_once('}')?;
    (!tag.is_empty()).then_some(tag)
}

/// The key of a pool may itself look like a place.
fn without_places(mut key: &str) -> &str {
    while let Some((pool, _)) = place_of(key) {
        key = pool;
    }
    key
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    /// 0xCBF43926 is the check value of CRC-32, that of `123456789`.
    #[test]
    fn a_key_goes_by_the_crc_of_its_tag_or_of_its_pool_or_of_itself() {
        for key in
            ["123456789", "a/{123456789}/b", "{123456789}{x}", "}{123456789}", "123456789#7", "123456789#1#0"]
        {
            for shards in 1..=SHARDS_MAX {
                assert_eq!(shard_of(key, shards), ShardId(0xCBF4_3926 % shards), "{key} of {shards}");
            }
        }
        for key in ["a{}{b}", "a{b", "a}b{", "a#01", "a#10000", "a#1/b", "größe"] {
            assert_eq!(shard_of(key, 61), hashed(key, 61), "{key}");
        }
    }

    #[test]
    fn a_prefix_has_a_shard_only_if_all_its_keys_are_there() {
        for prefix in ["", "a", "{", "{a", "{}", "{}{a}", "a#", "{a}", "x/{a}/"] {
            let shard = shard_of_prefix(prefix, 7);
            let is_there = |end: &str| Some(shard_of(&(prefix.to_string() + end), 7)) == shard;
            assert_eq!(shard.is_some(), ["", "b", "}", "{c}", "#1"].into_iter().all(is_there), "{prefix}");
            assert_eq!(shard.is_some(), prefix.ends_with("{a}/") || prefix == "{a}", "{prefix}");
        }
    }

    #[test]
    fn growth_by_a_multiple_only_divides_shards() {
        for key in (0..1_000).map(|n| n.to_string()) {
            assert_eq!(shard_of(&key, 12).0 % 4, shard_of(&key, 4).0);
        }
    }

    #[test]
    fn a_shard_listens_so_many_ports_behind_its_node() {
        for (node, third) in [("a:7401", "a:7404"), ("[::1]:65532", "[::1]:65535")] {
            assert_eq!(shard_address(node, ShardId(3)).as_deref(), Some(third));
            assert_eq!(node_address(third, ShardId(3)).as_deref(), Some(node));
        }
        assert_eq!((shard_address("a:65535", ShardId(1)), node_address("a:3", ShardId(3))), (None, None));
    }
}
