//! Parses the size of a pool.

use palisade_types::PoolSize;

pub(crate) fn size(text: &str) -> Result<u16, String> {
    let size = super::limits::amount(text, false).and_then(|n| PoolSize::new(n.try_into().ok()?));
    size.map(PoolSize::get).ok_or_else(|| "expected a pool size from 1 to 10,000".to_owned())
}
