//! Epochs, revisions and session IDs follow the date, so a test reads them and compares them with each other.

use palisade_types::shard_of;
use rustix::process::Signal;

use super::{Cluster, until_state};

/// A leap skips about a thousand epochs for each millisecond since the previous leap.
const LEAP_MIN: u64 = 100;

/// Whether `epoch` can be that of the very next grant after `before`. Any election in between makes it leap.
pub(crate) fn is_next(before: u64, epoch: u64) -> bool {
    epoch == before + 1 || epoch > before + LEAP_MIN
}

/// The epoch of the first fence of this key in the text, which must be that of an exclusive holder.
#[track_caller]
pub(crate) fn epoch_in(text: &str, key: &str) -> u64 {
    let Some((_, rest)) = text.split_once(&format!("{key}@")) else { panic!("no fence of {key} in: {text}") };
    let mut numbers = rest.split(|c: char| !c.is_ascii_digit()).map(|digits| digits.parse().expect(text));
    let epoch = numbers.next().expect("an epoch");
    assert_eq!(numbers.next(), Some(epoch), "the barrier in: {text}");
    epoch
}

impl Cluster {
    /// The epoch of the key's last grant.
    #[track_caller]
    pub(crate) fn last_epoch(&self, key: &str) -> u64 {
        self.object(&format!("describe '{key}'"))["epoch"].as_u64().expect("an epoch")
    }

    /// Takes the key away from its newest holder.
    #[track_caller]
    pub(crate) fn force_release(&self, key: &str) {
        let epoch = self.last_epoch(key);
        self.prints(&format!("palisade force-release '{key}' --epoch {epoch} --reason 'a drill'"));
    }
}

/// What one grant and one write in a shard have got.
#[derive(Debug)]
pub(crate) struct Numbers {
    pub(crate) epoch: u64,
    /// The part of the session ID after the shard.
    pub(crate) session: u64,
    pub(crate) revision: u64,
}

/// A key in this shard. `{KEY}/…` is in that shard too.
pub(crate) fn key_in(shard: u16, shards: u16) -> String {
    let is_there = |key: &String| shard_of(key, shards.into()).0 == u32::from(shard);
    (0..).map(|n| format!("orders-{n}")).find(is_there).expect("a key")
}

impl Cluster {
    /// Takes a lock and writes `{KEY}/value` in each shard.
    pub(crate) fn use_numbers(&self) -> Vec<Numbers> {
        let in_shard = |shard| {
            let key = key_in(shard, self.shards);
            let said = self.prints(&format!(
                "palisade --timeout 1m lock --advisory {key} -- sh -c 'echo $PALISADE_EPOCH ${{PALISADE_SESSION#*-}}'
                palisade --timeout 1m set '{{{key}}}/value' used"
            ));
            let numbers = Vec::from_iter(said.split_whitespace().map(|word| word.parse().expect(&said)));
            Numbers { epoch: numbers[0], session: numbers[1], revision: numbers[2] }
        };
        (0..self.shards).map(in_shard).collect()
    }

    /// The same, and checks that each number is above those that its shard has used before.
    #[track_caller]
    pub(crate) fn use_numbers_above(&self, used: &[Numbers]) -> Vec<Numbers> {
        let next = self.use_numbers();
        for (next, used) in next.iter().zip(used) {
            let have_risen = next.epoch > used.epoch && next.session.min(next.revision) > used.revision;
            assert!(have_risen && next.session > used.session, "{next:?} after {used:?}");
        }
        next
    }

    /// Copies the directories of three running nodes as they are at one moment, as a snapshot of all volumes does.
    pub(crate) fn save_volumes(&self, name: &str) {
        (1..=3).for_each(|node| self.signal_node(node, Signal::STOP));
        (1..=3).for_each(|node| until_state(self.process(node).pid(), "T"));
        self.prints(&format!("mkdir {name}; cp -a node-1 node-2 node-3 {name}"));
        (1..=3).for_each(|node| self.signal_node(node, Signal::CONT));
    }

    /// Kills all nodes, and starts these from the saved volumes.
    pub(crate) fn roll_back(&mut self, name: &str, nodes: &[u16]) {
        self.kill_all();
        for &node in nodes {
            self.prints(&format!("rm -r node-{node}; cp -a {name}/node-{node} ."));
            self.start_node(node);
        }
    }
}
