//! A queue with a lane for each connection. The lanes take turns (deficit round robin), and share a budget of bytes.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use palisade_types::ConnId;

/// The limits of a [`FairQueue`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The bytes of all items. Once half of them are used, a lane may have only an even share of that half.
    pub(crate) bytes: usize,
    /// The items of one lane.
    pub(crate) lane_items: usize,
    /// The bytes that leave a lane in one turn. A larger item ends the turn, and the lane then sits out further turns.
    pub(crate) turn_bytes: usize,
}

/// The items of one connection, with their bytes. Never empty.
struct Lane<T> {
    items: VecDeque<(T, usize)>,
    bytes: usize,
    /// The bytes that count against its present or next turn.
    spent: usize,
}

impl<T> Lane<T> {
    fn pop_if(&mut self, wanted: impl FnOnce(&T) -> bool) -> Option<(T, usize)> {
        let (item, bytes) = self.items.pop_front_if(|(item, _)| wanted(item))?;
        self.bytes -= bytes;
        // The budget counts only items, so a lane that was long once must not keep its memory.
        if self.items.capacity() / 4 > self.items.len().max(4) {
            self.items.shrink_to(self.items.len() * 2);
        }
        Some((item, bytes))
    }
}

pub(crate) struct FairQueue<T> {
    limits: Limits,
    lanes: BTreeMap<ConnId, Lane<T>>,
    /// Each lane once. It is the first one's turn.
    turns: VecDeque<ConnId>,
    bytes: usize,
}

impl<T> FairQueue<T> {
    pub(crate) fn new(limits: Limits) -> FairQueue<T> {
        FairQueue { limits, lanes: BTreeMap::new(), turns: VecDeque::new(), bytes: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Adds an item of this size, and returns whether the limits allowed that.
    pub(crate) fn push(&mut self, conn: ConnId, item: T, bytes: usize) -> bool {
        let (total, half) = (self.bytes + bytes, self.limits.bytes / 2);
        if total > self.limits.bytes || self.limits.lane_items == 0 {
            return false;
        }
        let lane = self.lanes.entry(conn).or_insert_with(|| {
            self.turns.push_back(conn);
            Lane { items: VecDeque::new(), bytes: 0, spent: 0 }
        });
        if lane.items.len() >= self.limits.lane_items || total > half && lane.bytes > half / self.turns.len()
        {
            return false;
        }
        lane.items.push_back((item, bytes));
        lane.bytes += bytes;
        self.bytes = total;
        true
    }

    /// The item that [`FairQueue::pop`] would return.
    pub(crate) fn peek(&self) -> Option<&T> {
        self.oldest(*self.turns.front()?)
    }

    pub(crate) fn oldest(&self, conn: ConnId) -> Option<&T> {
        self.lanes.get(&conn)?.items.front().map(|(item, _)| item)
    }

    pub(crate) fn pop(&mut self) -> Option<T> {
        let conn = *self.turns.front()?;
        let lane = self.lanes.get_mut(&conn)?;
        let (item, bytes) = lane.pop_if(|_| true)?;
        self.bytes -= bytes;
        lane.spent += bytes;
        if lane.items.is_empty() {
            self.lanes.remove(&conn);
            self.turns.pop_front();
        } else if lane.spent < self.limits.turn_bytes {
            return Some(item);
        }
        self.pass_turn();
        Some(item)
    }

    /// Moves on to the first lane that has not spent its turn.
    fn pass_turn(&mut self) {
        while let Some(lane) = self.turns.front().and_then(|conn| self.lanes.get_mut(conn))
            && lane.spent >= self.limits.turn_bytes
        {
            lane.spent -= self.limits.turn_bytes;
            self.turns.rotate_left(1);
        }
    }

    /// Takes up to `most` old items from the fronts of the lanes.
    pub(crate) fn take_old(&mut self, most: usize, is_old: impl Fn(&T) -> bool) -> Vec<T> {
        let mut old = Vec::new();
        self.lanes.retain(|_, lane| {
            while old.len() < most
                && let Some((item, bytes)) = lane.pop_if(&is_old)
            {
                self.bytes -= bytes;
                old.push(item);
            }
            !lane.items.is_empty()
        });
        if self.turns.len() > self.lanes.len() {
            self.turns.retain(|conn| self.lanes.contains_key(conn));
        }
        old
    }

    /// Drops the items of a connection.
    pub(crate) fn close(&mut self, conn: ConnId) {
        if let Some(lane) = self.lanes.remove(&conn) {
            self.bytes -= lane.bytes;
            self.turns.retain(|other| *other != conn);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;

    fn queue() -> FairQueue<char> {
        FairQueue::new(Limits { bytes: 100, lane_items: 20, turn_bytes: 2 })
    }

    /// Returns how many were accepted.
    fn push(queue: &mut FairQueue<char>, conn: u64, items: &str, bytes: usize) -> usize {
        items.chars().filter(|item| queue.push(ConnId(conn), *item, bytes)).count()
    }

    fn drain(mut queue: FairQueue<char>) -> String {
        let all = core::iter::from_fn(|| queue.pop()).collect();
        assert_eq!((queue.bytes, queue.lanes.len()), (0, 0));
        all
    }

    #[test]
    fn lanes_keep_their_order_and_get_equal_bytes() {
        let mut q = queue();
        push(&mut q, 3, "abcdefgh", 1);
        push(&mut q, 1, "XYZ", 4);
        push(&mut q, 2, "1", 1);
        assert_eq!(drain(q), "abX1cdefYghZ");
    }

    #[test]
    fn a_long_lane_leaves_bytes_for_others_and_all_stay_within_the_budget() {
        let (mut q, many) = (queue(), "x".repeat(50));
        assert_eq!(push(&mut q, 0, &many, 5), 11);
        assert_eq!(push(&mut q, 1, &many, 1), 20);
        assert_eq!((2..100).map(|conn| push(&mut q, conn, "x", 1)).sum::<usize>(), 25);
    }

    #[test]
    fn old_items_and_closed_lanes_give_their_bytes_and_turns_back() {
        let mut q = queue();
        for (conn, items) in (1..).zip(["AB", "CDef", "gh", "i"]) {
            push(&mut q, conn, items, 1);
        }
        assert_eq!(q.take_old(3, char::is_ascii_uppercase), ['A', 'B', 'C']);
        q.close(ConnId(3));
        assert_eq!(drain(q), "Deif");
    }
}
