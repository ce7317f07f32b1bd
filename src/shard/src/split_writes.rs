//! Finds the writes that would fail after a restore into more shards, because their keys would be in different shards.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_machine::CommandRef;
use palisade_types::Block;
use palisade_types::write::InvalidWrite;

/// Enough to recognize the programs, without burying the rest of the output.
const EXAMPLES_MAX: usize = 5;

/// The result of checking the writes in a backup's log. Writes from before the backup's snapshot cannot be checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SplitWrites {
    /// The number of writes that were checked.
    pub checked: u64,
    /// How many of them would be refused.
    pub count: u64,
    /// A few different pairs of keys that one write uses, but that would be in different shards.
    pub examples: Vec<(String, String)>,
}

impl SplitWrites {
    pub(crate) fn check(&mut self, block: &Block, shards: u32) {
        for command in block.commands() {
            let Ok(CommandRef::Write { write, .. }) = CommandRef::decode(command) else { continue };
            self.checked += 1;
            let Err(InvalidWrite::Shards(first, second)) = write.check_shard(shards) else { continue };
            self.count += 1;
            let pair = (first, second);
            if self.examples.len() < EXAMPLES_MAX && !self.examples.contains(&pair) {
                self.examples.push(pair);
            }
        }
    }
}
