//! A map for the handles that the router gives out, which every request and answer looks up several times.

use ::core::hash::Hash;
use alloc::vec::Vec;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// Finds a row in constant time. The order of the rows depends only on what was inserted and removed, never on a hash.
#[derive(Debug)]
pub(crate) struct Table<K, V> {
    rows: Vec<(K, V)>,
    /// Nobody outside chooses the keys, so the hash needs no secret.
    places: HashMap<K, usize, FixedState>,
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Table<K, V> {
        Table { rows: Vec::new(), places: HashMap::default() }
    }
}

impl<K: Copy + Eq + Hash, V> Table<K, V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        Some(&self.rows[*self.places.get(key)?].1)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        Some(&mut self.rows[*self.places.get(key)?].1)
    }

    /// Adds a row under a new handle.
    pub(crate) fn insert(&mut self, key: K, value: V) {
        let before = self.places.insert(key, self.rows.len());
        assert!(before.is_none(), "a handle is never reused");
        self.rows.push((key, value));
    }

    /// The last row takes its place.
    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let place = self.places.remove(key)?;
        let (_, value) = self.rows.swap_remove(place);
        if let Some((moved, _)) = self.rows.get(place) {
            self.places.insert(*moved, place);
        }
        Some(value)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.rows.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.rows.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.rows.iter_mut().map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use palisade_types::Rng;

    use super::*;

    #[test]
    fn a_table_holds_what_an_ordered_map_does() {
        let (mut rng, mut table, mut model) = (Rng::new(1), Table::default(), BTreeMap::new());
        for key in 0..2_000 {
            table.insert(key, !key);
            model.insert(key, !key);
            let (gone, sought) = (rng.below(key + 2), rng.below(key + 2));
            assert_eq!(table.remove(&gone), model.remove(&gone));
            assert_eq!(table.get(&sought), model.get(&sought));
        }
        assert_eq!(table.keys().copied().zip(table.values().copied()).collect::<BTreeMap<_, _>>(), model);
    }
}
