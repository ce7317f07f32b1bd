//! Rejoin tokens, by which a node recognizes members that joined while the node was away.
//!
//! A certificate without a node ID is accepted only for the host of a known member. A node that was away does not know
//! the hosts of newer members, and all members that it does know may be gone. So each node draws a secret token, which
//! the members pass on to each other and to every later member. A peer that shows the token was admitted by a chain of
//! members that begins with one that this node trusted. The token replaces only the check of the host.
//!
//! A removed member must not keep this ability. So a node draws a new token whenever it learns of a removal, and only
//! nodes that know of the same removal pass the new token on.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use palisade_types::hash::hash128;
use palisade_types::members::MEMBERS_MAX;
use palisade_types::{DecodeError, Incarnation, Members, NodeId, Reader, ShardId, Writer};

use crate::peer_codec::REJOIN_TOKENS;

/// Room for the members that this node knows, and for as many newer ones.
const TOKENS_MAX: usize = 2 * MEMBERS_MAX;
const FILE_VERSION: u8 = 1;

/// Of two tokens of a node, the greater one is the newer one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Token {
    /// The [`retired_ids`] that its owner knew of.
    retired: u32,
    /// The start of its owner during which the token was drawn.
    start: u64,
    secret: u128,
}

/// The tokens that one node holds.
#[derive(Clone)]
pub struct RejoinTokens {
    own: NodeId,
    incarnation: Incarnation,
    /// The committed members as of the last known removal.
    members: Members,
    tokens: BTreeMap<NodeId, Token>,
    /// This node's token as the disk has it. A token that a crash could lose is not passed on.
    saved: Option<Token>,
}

/// How many IDs can never be those of a member again. Each removal raises the number, and nothing lowers it.
fn retired_ids(members: &Members) -> u32 {
    members.highest().0 - members.nodes().len() as u32
}

impl RejoinTokens {
    /// Reads what [`RejoinTokens::to_file`] wrote. A file that is damaged or of another directory counts as empty.
    pub fn from_file(own: NodeId, incarnation: Incarnation, file: &[u8]) -> RejoinTokens {
        let read = || {
            let (body, sum) = file.split_last_chunk()?;
            let mut r = Reader::new(body);
            let is_ours = r.u8().ok()? == FILE_VERSION && r.u128().ok()? == incarnation.0;
            let content = (Members::decode(&mut r).ok()?, decode_tokens(r).ok()?);
            (is_ours && hash128(body) == u128::from_le_bytes(*sum)).then_some(content)
        };
        let (members, tokens) = read().unwrap_or_default();
        RejoinTokens { own, incarnation, members, saved: tokens.get(&own).copied(), tokens }
    }

    /// The bytes to save.
    pub fn to_file(&self) -> Vec<u8> {
        let mut file = alloc::vec![FILE_VERSION];
        let mut w = Writer(&mut file);
        w.u128(self.incarnation.0);
        self.members.encode(&mut w);
        encode_tokens(&mut w, self.tokens.iter());
        w.u128(hash128(w.0));
        file
    }

    /// The file of this earlier copy is durable.
    pub fn on_saved(&mut self, copy: &RejoinTokens) {
        self.saved = copy.tokens.get(&self.own).copied();
    }

    /// Takes the committed members. After a removal, this node's token is void.
    ///
    /// A node that is catching up keeps its token until the members are recent enough to know of the leader. If the
    /// node lost its link before that, the token would still be the only way for the leader to reach it.
    pub fn on_members(&mut self, members: &Members, leader: Option<NodeId>) {
        let knows_leader = leader.is_some_and(|leader| leader <= members.highest());
        if knows_leader && retired_ids(members) > retired_ids(&self.members) {
            self.members = members.clone();
            self.tokens.retain(|node, _| *node != self.own && !members.has_left(*node));
        }
    }

    /// Gives this node a token from `draw`, unless the node has one. Returns whether there is something to save.
    pub fn renew(&mut self, start: u64, draw: impl FnOnce() -> Option<u128>) -> bool {
        let Some(secret) = self.of(self.own).is_none().then(draw).flatten() else { return false };
        self.tokens.insert(self.own, Token { retired: retired_ids(&self.members), start, secret });
        true
    }

    /// The token to show to a node.
    pub fn of(&self, node: NodeId) -> Option<u128> {
        self.tokens.get(&node).map(|token| token.secret)
    }

    /// Whether a peer with a node's certificate for an unknown host has shown this node's token.
    pub fn admits(&self, peer: NodeId, shown: u128) -> bool {
        !self.members.has_left(peer) && self.of(self.own) == Some(shown)
    }

    /// Appends the peer message with the tokens that an admitted peer may have.
    pub fn encode_for(&self, peer: NodeId, shard: ShardId, out: &mut Vec<u8>) {
        let mut w = Writer(out);
        w.u32(shard.0);
        w.u8(REJOIN_TOKENS);
        let may_pass = |(node, token): &(&NodeId, &Token)| {
            let may_have_left = self.members.has_left(peer) || token.retired > retired_ids(&self.members);
            !may_have_left && (**node != self.own || self.saved == Some(**token))
        };
        encode_tokens(&mut w, self.tokens.iter().filter(may_pass));
    }

    /// The part of a peer message that is for [`RejoinTokens::hear`], if the message has tokens of this shard.
    pub fn within(message: &[u8], shard: ShardId) -> Option<&[u8]> {
        message.strip_prefix(&shard.0.to_le_bytes())?.strip_prefix(&[REJOIN_TOKENS])
    }

    /// Takes the tokens of an admitted peer. Returns whether there is something to save.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn hear(&mut self, bytes: &[u8]) -> Result<bool, DecodeError> {
        let mut has_changed = false;
        for (node, token) in decode_tokens(Reader::new(bytes))? {
            let is_new =
                self.tokens.get(&node).map_or(self.tokens.len() < TOKENS_MAX, |known| *known < token);
            if is_new && node != self.own && !self.members.has_left(node) {
                self.tokens.insert(node, token);
                has_changed = true;
            }
        }
        Ok(has_changed)
    }
}

fn encode_tokens<'a>(w: &mut Writer<'_>, tokens: impl Iterator<Item = (&'a NodeId, &'a Token)> + Clone) {
    w.u8(tokens.clone().count() as u8);
    for (node, token) in tokens {
        w.u32(node.0);
        w.u32(token.retired);
        w.u64(token.start);
        w.u128(token.secret);
    }
}

fn decode_tokens(mut r: Reader<'_>) -> Result<BTreeMap<NodeId, Token>, DecodeError> {
    let mut tokens = BTreeMap::new();
    for _ in 0..r.u8()? {
        tokens.insert(NodeId(r.u32()?), Token { retired: r.u32()?, start: r.u64()?, secret: r.u128()? });
    }
    r.finish().map(|()| tokens)
}

#[cfg(test)]
mod tests {
    use palisade_types::Name;

    use super::*;

    const SHARD: ShardId = ShardId(2);

    fn members(ids: &[u32]) -> Members {
        Members::initial(
            ids.iter().map(|id| (NodeId(*id), Incarnation(1), Name::new("a").unwrap())).collect(),
        )
    }

    fn restarted(node: &RejoinTokens) -> RejoinTokens {
        RejoinTokens::from_file(node.own, node.incarnation, &node.to_file())
    }

    /// A node whose saved token is its ID.
    fn node(id: u32) -> RejoinTokens {
        let mut node = RejoinTokens::from_file(NodeId(id), Incarnation(id.into()), &[]);
        assert!(node.renew(7, || Some(id.into())));
        restarted(&node)
    }

    fn tell(from: &RejoinTokens, to: &mut RejoinTokens) -> bool {
        let mut message = Vec::new();
        from.encode_for(to.own, SHARD, &mut message);
        to.hear(RejoinTokens::within(&message, SHARD).unwrap()).unwrap()
    }

    fn admits(node: &RejoinTokens, peer: &RejoinTokens) -> bool {
        peer.of(node.own).is_some_and(|token| node.admits(peer.own, token))
    }

    #[test]
    fn a_node_admits_the_last_of_any_chain_of_replacements_and_no_stranger() {
        let (away, mut last) = (node(1), node(2));
        tell(&away, &mut last);
        for id in 3..100 {
            let mut next = node(id);
            assert!(!admits(&away, &next) && !away.admits(next.own, 0));
            assert!(tell(&last, &mut next) && !tell(&last, &mut next));
            next.on_members(&members(&[1, id]), Some(NodeId(3)));
            last = restarted(&next);
            assert!(admits(&away, &last));
        }
    }

    #[test]
    fn a_removed_member_loses_the_token_and_does_not_get_the_next_one() {
        let [mut owner, mut removed, mut slow, mut new] = [1, 2, 3, 4].map(node);
        tell(&owner, &mut removed);
        owner.on_members(&members(&[1, 3, 4]), Some(NodeId(3)));
        assert!(!owner.admits(NodeId(9), 1), "under no ID");
        assert!(owner.renew(7, || Some(0)));
        assert!(!tell(&owner, &mut slow), "the new token is not saved yet");
        owner.on_saved(&owner.clone());
        assert!(tell(&owner, &mut slow));
        // A start applies old records again.
        owner = restarted(&owner);
        owner.on_members(&members(&[1, 2, 3]), Some(NodeId(3)));
        tell(&owner, &mut removed);
        tell(&slow, &mut removed);
        assert_eq!(removed.of(owner.own), Some(1));
        tell(&removed, &mut slow);
        slow.on_members(&members(&[1, 3, 4]), Some(NodeId(3)));
        tell(&slow, &mut new);
        assert!(admits(&owner, &new));
    }

    #[test]
    fn a_node_that_is_interrupted_while_catching_up_still_admits_its_leader() {
        let [mut away, mut leader] = [3, 4].map(node);
        tell(&away, &mut leader);
        for known in [Some(leader.own), None] {
            away.on_members(&members(&[2, 3]), known);
            away = restarted(&away);
            assert!(admits(&away, &leader));
        }
        away.on_members(&members(&[2, 3, 4]), Some(leader.own));
        assert!(!admits(&away, &leader));
    }

    #[test]
    fn the_message_and_the_file_keep_their_bytes_and_a_damaged_file_counts_as_empty() {
        let (mut message, file) = (Vec::new(), node(1).to_file());
        node(1).encode_for(NodeId(2), SHARD, &mut message);
        let one = 1_u128.to_le_bytes();
        let tokens = [&[1, 1, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0][..], &one].concat();
        assert_eq!(message, [&[2, 0, 0, 0, 40][..], &tokens].concat());
        assert_eq!(file[..file.len() - 16], [&[1][..], &one, &[0; 5], &tokens].concat());
        let is_empty = |drawn, file: &[u8]| {
            RejoinTokens::from_file(NodeId(1), Incarnation(drawn), file).tokens.is_empty()
        };
        assert!(is_empty(2, &file));
        for at in 0..file.len() {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            assert!(is_empty(1, &damaged) && is_empty(1, &file[..at]));
        }
    }
}
