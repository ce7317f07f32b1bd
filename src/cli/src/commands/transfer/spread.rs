//! Who is to lead which shard, so that all lead about as many and few leaders change.

use std::collections::BTreeMap;

use palisade_client::NodeId;

/// One shard.
pub(super) struct Seat {
    pub(super) leader: Option<NodeId>,
    /// Those who could lead it.
    pub(super) voters: Vec<NodeId>,
}

impl Seat {
    fn moves(&self, to: NodeId) -> i32 {
        i32::from(self.leader != Some(to))
    }
}

/// How a node comes to lead one shard more: it takes this one, which another may have to give up.
#[derive(Clone, Copy)]
struct Way {
    moves: i32,
    takes: usize,
}

/// The leader of each shard: as even as the voters allow, and among those ways one with the fewest transfers.
///
/// Shards are added one by one, each along the cheapest chain of exchanges that ends at a node with the fewest. That is
/// a flow of least cost by shortest paths. Shards can have different voters, so a greedy choice would not do.
pub(super) fn deal(seats: &[Seat]) -> Vec<Option<NodeId>> {
    let mut leaders: Vec<Option<NodeId>> = Vec::new();
    while leaders.len() < seats.len() {
        let ways = ways(seats, &leaders);
        let load = |node: NodeId| leaders.iter().filter(|leader| **leader == Some(node)).count();
        let mut taker =
            ways.iter().min_by_key(|(node, way)| (load(**node), way.moves)).map(|(node, _)| *node);
        leaders.push(None);
        while let Some(node) = taker {
            taker = leaders[ways[&node].takes].replace(node);
        }
    }
    leaders
}

/// The cheapest way for every node that can make room for the next shard, by Bellman and Ford.
fn ways(seats: &[Seat], leaders: &[Option<NodeId>]) -> BTreeMap<NodeId, Way> {
    let (takes, next) = (leaders.len(), &seats[leaders.len()]);
    let mut ways: BTreeMap<_, _> =
        next.voters.iter().map(|&node| (node, Way { moves: next.moves(node), takes })).collect();
    loop {
        let mut is_settled = true;
        for (takes, (seat, leader)) in seats.iter().zip(leaders).enumerate() {
            let Some(freed) = leader.and_then(|from| Some(ways.get(&from)?.moves - seat.moves(from))) else {
                continue;
            };
            for &node in &seat.voters {
                let moves = freed + seat.moves(node);
                if ways.get(&node).is_none_or(|way| moves < way.moves) {
                    ways.insert(node, Way { moves, takes });
                    is_settled = false;
                }
            }
        }
        if is_settled {
            return ways;
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::Rng;

    use super::*;

    /// The sum of the squares of the nodes' loads, which is least where they are most even; and the transfers.
    fn cost(seats: &[Seat], leaders: &[NodeId]) -> (usize, i32) {
        let uneven = leaders.iter().map(|node| leaders.iter().filter(|other| *other == node).count()).sum();
        (uneven, seats.iter().zip(leaders).map(|(seat, node)| seat.moves(*node)).sum())
    }

    fn least(seats: &[Seat], leaders: &[NodeId]) -> (usize, i32) {
        let Some(next) = seats.get(leaders.len()) else { return cost(seats, leaders) };
        next.voters.iter().map(|node| least(seats, &[leaders, &[*node]].concat())).min().unwrap()
    }

    #[test]
    fn no_other_deal_is_more_even_or_as_even_with_fewer_transfers() {
        let mut rng = Rng::new(1);
        for _ in 0..500 {
            let seat = |_| {
                let voters: Vec<NodeId> = (0..3).map(|_| NodeId(1 + rng.below(5) as u32)).collect();
                Seat { leader: voters.get(rng.below(4) as usize).copied(), voters }
            };
            let seats: Vec<Seat> = (0..6).map(seat).collect();
            let leaders: Vec<NodeId> = deal(&seats).into_iter().map(Option::unwrap).collect();
            assert!(seats.iter().zip(&leaders).all(|(seat, node)| seat.voters.contains(node)));
            assert_eq!(cost(&seats, &leaders), least(&seats, &[]));
        }
    }
}
