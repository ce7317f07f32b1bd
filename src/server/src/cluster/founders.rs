//! The initial members, which the threads of a node's shards share.

use std::sync::OnceLock;

use palisade_shard::roster::Founders;
use palisade_types::{Incarnation, NodeId};

use crate::exit::start_again;

#[derive(Default)]
pub(crate) struct SharedFounders(pub(crate) OnceLock<Vec<(NodeId, Incarnation)>>);

impl Founders for SharedFounders {
    fn get(&self) -> &[(NodeId, Incarnation)] {
        self.0.get().map_or(&[], Vec::as_slice)
    }

    fn settle(&self, founders: &[(NodeId, Incarnation)]) {
        if self.0.get_or_init(|| founders.to_vec()) != founders {
            start_again("an initial member was reformatted while the shards were forming")
        }
    }
}
