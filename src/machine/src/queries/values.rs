//! Reads of ephemeral and lasting keys.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::{Key, ValueRow};

use crate::machine::Machine;
use crate::queries::page::page_of_values;
use crate::records::values::Value;

impl Machine {
    /// A key and its value.
    pub fn get(&self, key: &Key) -> Option<Box<ValueRow>> {
        let value = self.values.find(key)?;
        Some(Box::new(self.value_row(key, value)))
    }

    /// A page of the keys with a prefix in the order of their keys, from behind `after`, of at
    /// most `PAGE_ROWS_MAX` rows and `PAGE_VALUE_BYTES_MAX` bytes of values; and whether more follow.
    pub fn list_values(&self, prefix: &str, after: Option<&str>, rows: u32) -> (Vec<ValueRow>, bool) {
        let all = self.values.after(prefix, after).map(|(key, value)| self.value_row(key, value));
        page_of_values(all, rows, |row| row.value.len())
    }

    pub(crate) fn value_row(&self, key: &Key, value: &Value) -> ValueRow {
        ValueRow {
            key: key.clone(),
            value: value.bytes.clone(),
            session: self.session_of(value),
            owner: value.owner.clone(),
            created: value.created,
            modified: value.modified,
            ending: value.ending.is_some(),
        }
    }
}
