//! A queue with a lane for each connection. The lanes take turns (deficit round robin), and share a budget of bytes.
//!
//! Each lane has a position in the line, and only a turn moves the lane to the back. A connection whose items are all
//! refused keeps its position for its retry. If its turn has passed by then, the retry goes first.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use palisade_types::{ConnId, Mutant, Mutants};

/// The most positions that are kept for retries. Closing a connection frees its position, so this is only a backstop.
const KEPT_MAX: usize = 1 << 20;
/// With more lanes than this, turns get shorter so that a round does not get longer.
const FULL_TURNS: usize = 256;
/// Turns get shorter by at most this factor, because the replies of a turn share a system call.
const SHORTER_MAX: usize = 8;

/// A position in the line. The lowest has the turn.
type Position = u64;

/// The limits of a [`FairQueue`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The bytes of all items. Once half of them are used, a lane may have only an even share of that half.
    pub(crate) bytes: usize,
    /// The items of one lane.
    pub(crate) lane_items: usize,
    /// The bytes that leave a lane in a full turn. A larger item ends the turn, and the lane then sits out further turns.
    pub(crate) turn_bytes: usize,
}

/// The items of one connection, with their bytes. Never empty.
struct Lane<T> {
    position: Position,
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
    turns: BTreeMap<Position, ConnId>,
    /// The positions of connections that have no lane because their items were refused.
    kept: BTreeMap<ConnId, Position>,
    last: Position,
    bytes: usize,
    mutants: Mutants,
}

impl<T> FairQueue<T> {
    pub(crate) fn new(limits: Limits, mutants: Mutants) -> FairQueue<T> {
        let (lanes, turns, kept) = Default::default();
        FairQueue { limits, lanes, turns, kept, last: 0, bytes: 0, mutants }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Adds an item of this size, and returns whether the limits allowed that. In a full queue, a connection's only
    /// item displaces items that are further back in the line.
    pub(crate) fn push(&mut self, conn: ConnId, item: T, bytes: usize, mut displaced: impl FnMut(T)) -> bool {
        if bytes > self.limits.bytes || self.limits.lane_items == 0 {
            return false;
        }
        if let Some(lane) = self.lanes.get_mut(&conn) {
            let (total, half) = (self.bytes + bytes, self.limits.bytes / 2);
            let is_over_share = total > half && lane.bytes > half / self.turns.len();
            if total > self.limits.bytes || lane.items.len() >= self.limits.lane_items || is_over_share {
                return false;
            }
            lane.items.push_back((item, bytes));
            lane.bytes += bytes;
        } else {
            self.last += 1;
            let position = self.kept.remove(&conn).unwrap_or(self.last);
            while self.bytes + bytes > self.limits.bytes {
                let Some(item) = self.take_behind(position) else {
                    self.keep(conn, position);
                    return false;
                };
                displaced(item);
            }
            self.lanes.insert(conn, Lane { position, items: [(item, bytes)].into(), bytes, spent: 0 });
            self.turns.insert(position, conn);
        }
        self.bytes += bytes;
        true
    }

    /// Takes an item of the last lane, if that lane is behind this position.
    fn take_behind(&mut self, position: Position) -> Option<T> {
        let (&last, &conn) = self.turns.last_key_value().filter(|(last, _)| **last > position)?;
        let lane = self.lanes.get_mut(&conn)?;
        let (item, bytes) = lane.pop_if(|_| true)?;
        self.bytes -= bytes;
        if lane.items.is_empty() {
            self.keep(conn, last);
        }
        Some(item)
    }

    /// All items of a connection were refused, so only its position remains.
    fn keep(&mut self, conn: ConnId, position: Position) {
        self.close(conn);
        if self.kept.len() == KEPT_MAX {
            self.kept.pop_first();
        }
        if !self.mutants.has(Mutant::RefusalCostsTurn) {
            self.kept.insert(conn, position);
        }
    }

    /// The item that [`FairQueue::pop`] would return.
    pub(crate) fn peek(&self) -> Option<&T> {
        self.oldest(*self.turns.first_key_value()?.1)
    }

    pub(crate) fn oldest(&self, conn: ConnId) -> Option<&T> {
        self.lanes.get(&conn)?.items.front().map(|(item, _)| item)
    }

    pub(crate) fn pop(&mut self) -> Option<T> {
        let (conn, turn_bytes) = (*self.turns.first_key_value()?.1, self.turn_bytes());
        let lane = self.lanes.get_mut(&conn)?;
        let (item, bytes) = lane.pop_if(|_| true)?;
        self.bytes -= bytes;
        lane.spent += bytes;
        if lane.items.is_empty() {
            self.lanes.remove(&conn);
            self.turns.pop_first();
        } else if lane.spent < turn_bytes {
            return Some(item);
        }
        self.pass_turn(turn_bytes);
        Some(item)
    }

    fn turn_bytes(&self) -> usize {
        let lanes = self.turns.len().clamp(FULL_TURNS, FULL_TURNS * SHORTER_MAX);
        (self.limits.turn_bytes * FULL_TURNS).div_ceil(lanes)
    }

    /// Moves on to the first lane that has not spent its turn.
    fn pass_turn(&mut self, turn_bytes: usize) {
        while let Some(first) = self.turns.first_entry()
            && let Some(lane) = self.lanes.get_mut(first.get())
            && lane.spent >= turn_bytes
        {
            let conn = first.remove();
            self.last += 1;
            lane.spent -= turn_bytes;
            lane.position = self.last;
            self.turns.insert(self.last, conn);
        }
    }

    /// Takes up to `most` old items from the fronts of the lanes, to be refused.
    pub(crate) fn take_old(&mut self, most: usize, is_old: impl Fn(&T) -> bool) -> Vec<T> {
        let (mut old, mut emptied) = (Vec::new(), Vec::new());
        for (&conn, lane) in &mut self.lanes {
            while old.len() < most
                && let Some((item, bytes)) = lane.pop_if(&is_old)
            {
                self.bytes -= bytes;
                old.push(item);
                // It has waited long enough for any large item before, and sits out no further turn.
                lane.spent = 0;
            }
            if lane.items.is_empty() {
                emptied.push((conn, lane.position));
            }
        }
        emptied.into_iter().for_each(|(conn, position)| self.keep(conn, position));
        old
    }

    /// Drops the items and the position of a connection.
    pub(crate) fn close(&mut self, conn: ConnId) {
        self.kept.remove(&conn);
        if let Some(lane) = self.lanes.remove(&conn) {
            self.bytes -= lane.bytes;
            self.turns.remove(&lane.position);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;

    fn queue() -> FairQueue<char> {
        FairQueue::new(Limits { bytes: 100, lane_items: 20, turn_bytes: 2 }, Mutants::NONE)
    }

    /// Returns how many were accepted.
    fn push(queue: &mut FairQueue<char>, conn: u64, items: &str, bytes: usize) -> usize {
        items.chars().filter(|item| queue.push(ConnId(conn), *item, bytes, drop)).count()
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

    /// Each connection of a flood keeps `depth` items waiting, and one more connection has a single item. Items are
    /// refused after two steps, and retried in the next. A round takes ten steps. Returns how many items were served
    /// before that single item, unless it starves.
    fn served_before(flood: usize, depth: usize, bytes: usize, mutants: Mutants) -> Option<usize> {
        let mut q = FairQueue::new(Limits { bytes, lane_items: depth, turn_bytes: 1 }, mutants);
        let mut served = 0;
        for step in 0..30 {
            for conn in (0..flood).cycle().take(flood * depth) {
                q.push(ConnId(conn as u64), (conn, step), 1, drop);
            }
            if q.oldest(ConnId(flood as u64)).is_none() {
                q.push(ConnId(flood as u64), (flood, step), 1, drop);
            }
            assert!(q.bytes <= bytes && q.lanes.len() + q.kept.len() <= flood + 1);
            for (conn, _) in core::iter::from_fn(|| q.pop()).take(flood / 10) {
                if conn == flood {
                    return Some(served);
                }
                served += 1;
            }
            q.take_old(usize::MAX, |(_, arrived)| *arrived < step);
        }
        None
    }

    #[test]
    #[cfg_attr(debug_assertions, ignore = "needs optimization")]
    fn a_refused_connection_is_served_within_one_round_of_any_flood() {
        for (flood, depth, bytes) in [(400, 8, 9_999), (400, 8, 500), (10_000, 1, 99_999), (10_000, 1, 2_000)]
        {
            assert_eq!(served_before(flood, depth, bytes, Mutants::NONE), Some(flood));
            assert_eq!(served_before(flood, depth, bytes, Mutants::only(Mutant::RefusalCostsTurn)), None);
        }
    }

    #[test]
    fn a_retry_that_has_missed_its_turn_goes_first_once() {
        let mut q = queue();
        push(&mut q, 1, "abcdef", 1);
        push(&mut q, 2, "X", 1);
        push(&mut q, 3, "Y", 1);
        q.take_old(2, char::is_ascii_uppercase);
        q.close(ConnId(3));
        assert_eq!([q.pop(), q.pop()], [Some('a'), Some('b')]);
        push(&mut q, 2, "123", 1);
        assert!(q.kept.is_empty());
        assert_eq!(drain(q), "12cd3ef");
    }

    #[test]
    fn more_lanes_get_shorter_turns() {
        for (lanes, turn) in [(256, 16), (1_024, 4), (4_096, 2)] {
            let mut q =
                FairQueue::new(Limits { bytes: 1 << 20, lane_items: 20, turn_bytes: 16 }, Mutants::NONE);
            assert!((0..lanes * 20).all(|n| q.push(ConnId(n % lanes), n % lanes, 1, drop)));
            assert_eq!(core::iter::from_fn(|| q.pop()).position(|lane| lane != 0), Some(turn));
        }
    }

    #[test]
    fn a_lane_whose_item_was_refused_as_old_sits_out_no_further_turn() {
        let mut queue =
            FairQueue::new(Limits { bytes: 1 << 20, lane_items: 1_000, turn_bytes: 1 }, Mutants::NONE);
        for (conn, item, bytes) in
            [(1, "large", 100), (1, "old", 1), (1, "lock", 1)].into_iter().chain([(2, "other", 1); 200])
        {
            assert!(queue.push(ConnId(conn), item, bytes, drop));
        }
        assert_eq!(queue.pop(), Some("large"));
        assert_eq!(queue.take_old(9, |item| *item == "old"), ["old"]);
        assert_eq!([queue.pop(), queue.pop()], [Some("other"), Some("lock")]);
    }
}
