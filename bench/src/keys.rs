//! Keys that never repeat, as an application has one for each order: a common prefix, and a random end.

use palisade_types::Rng;

use crate::error::Result;
use crate::wire;

/// The length of a new key, unless a run says otherwise.
pub(crate) const NEW_KEY_BYTES: usize = 44;

/// Overwrites the end of a name with 16 hexadecimal digits. One [`Rng`] never draws the same number twice, so nothing
/// has to be remembered.
pub(crate) fn randomize(name: &mut [u8], rng: &mut Rng) {
    let number = rng.next_u64();
    for (n, digit) in name.iter_mut().rev().take(16).enumerate() {
        *digit = b"0123456789abcdef"[(number >> (4 * n) & 15) as usize];
    }
}

/// The new keys of one caller.
pub(crate) struct NewKeys {
    name: Vec<u8>,
    rng: Rng,
}

impl NewKeys {
    /// The prefix is ASCII, and is padded to the length.
    pub(crate) fn new(prefix: &str, bytes: usize) -> Result<NewKeys> {
        let name = format!("{}{prefix:x<bytes$}", wire::key_prefix()).into_bytes();
        Ok(NewKeys { name, rng: Rng::new(wire::random()? as u64) })
    }

    pub(crate) fn next(&mut self) -> &str {
        randomize(&mut self.name, &mut self.rng);
        str::from_utf8(&self.name).expect("the prefix is ASCII")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn new_keys_have_one_prefix_and_length_and_neither_repeat_nor_ascend() {
        for bytes in [23, NEW_KEY_BYTES, 512] {
            let mut callers = [(); 2].map(|()| NewKeys::new("order/", bytes).unwrap());
            let keys: Vec<String> = (0..1000).map(|n| callers[n / 500].next().to_owned()).collect();
            assert!(keys.iter().all(|key| key.len() == bytes && key.starts_with("order/x")));
            assert_eq!(keys.iter().collect::<HashSet<_>>().len(), keys.len());
            assert!(!keys[..500].is_sorted());
        }
    }
}
