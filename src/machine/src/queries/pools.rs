//! Reads of pools.

use alloc::vec::Vec;

use palisade_types::{Key, PoolRow, PoolSize};

use crate::containers::prefix::with_prefix;
use crate::machine::Machine;
use crate::queries::page::page;

impl Machine {
    fn pool_row(&self, key: &Key, size: PoolSize) -> Option<PoolRow> {
        let pool = self.locks.find_slot(key.as_bytes())?;
        let mut row =
            PoolRow::new(key.clone(), size, self.shown_holding(pool) as u16, self.shown_waiting(pool));
        row.members = self.holding(pool);
        Some(row)
    }

    /// The pool with this key. [`Machine::with_drained`] completes its row.
    pub fn pool(&self, key: &Key) -> Option<PoolRow> {
        self.pool_row(key, self.pools.sizes.get(key)?.now)
    }

    /// A page of the pools with a prefix, from behind `after`, and whether more follow.
    pub fn list_pools(&self, prefix: &str, after: Option<&str>, rows: u32) -> (Vec<PoolRow>, bool) {
        let all = with_prefix(&self.pools.sizes, prefix, after);
        page(all.filter_map(|(key, size)| self.pool_row(key, size.now)), rows, |row| row)
    }
}
