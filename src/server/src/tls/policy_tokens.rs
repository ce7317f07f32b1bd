//! Chooses the shard whose access policy decides about stored tokens. All shards and ports of a node accept the same
//! tokens, so a shard that is down neither delays a revocation nor shuts out a new token.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_types::ShardId;
use palisade_types::access::StoredTokens;

use super::Rights;

/// The stored tokens that a node accepts.
#[derive(Clone, Debug, Default)]
pub(super) struct PolicyTokens {
    /// `None` if no token was ever stored.
    pub(super) tokens: Option<Arc<StoredTokens>>,
    /// No shard is up to date, so the cluster may have tokens that this node does not know yet.
    pub(super) may_be_old: bool,
    /// The last shard that was chosen while it was up to date.
    source: Option<ShardId>,
}

impl PolicyTokens {
    /// Follows the lowest shard that is up to date, because a change reaches shard 0 first. Without such a shard, keeps
    /// the last source, because the other shards may have fallen behind long before. Returns whether the tokens changed.
    pub(super) fn follow(&mut self, shards: &BTreeMap<ShardId, Rights>) -> bool {
        let current = shards.iter().find(|(_, it)| it.is_current).map(|(shard, _)| *shard);
        (self.source, self.may_be_old) = (current.or(self.source), current.is_none());
        let tokens = match self.source {
            Some(source) => shards.get(&source).map_or(&self.tokens, |it| &it.tokens).clone(),
            None => shards.values().find_map(|it| it.tokens.clone()),
        };
        std::mem::replace(&mut self.tokens, tokens) != self.tokens
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::Name;
    use palisade_types::access::{Document, StoredToken};

    use super::*;

    #[test]
    fn the_lowest_shard_that_is_up_to_date_decides_and_an_outage_brings_no_older_tokens_back() {
        let rights = |hash, is_current| {
            let token = StoredToken::new(Name::new("token:a").unwrap(), [hash; 32]);
            let document = Document::new(vec![], vec![]).unwrap().with_tokens(vec![token]).unwrap();
            Rights { tokens: document.tokens().cloned(), is_current, ..Rights::default() }
        };
        let mut chosen = PolicyTokens::default();
        for (current, hash, is_changed) in [
            ([false, false], 0, true),
            ([false, true], 1, true),
            ([false, false], 1, false),
            ([true, true], 0, true),
        ] {
            let shards = [0, 1].map(|at| (ShardId(at.into()), rights(at, current[usize::from(at)])));
            assert_eq!(chosen.follow(&shards.into()), is_changed);
            assert_eq!(chosen.tokens.as_ref().unwrap().all()[0].hash, [hash; 32]);
            assert_eq!(chosen.may_be_old, current == [false, false]);
        }
    }
}
