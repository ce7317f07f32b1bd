//! The one loop over rounds in which set-ups take turns, so that a drift of the machine favours none.

/// How the order changes from one round to the next.
#[derive(Clone, Copy)]
pub(crate) enum Order {
    /// Each set-up comes first in turn.
    Rotated,
    /// Neighbours stay together, and each comes before the other in turn.
    Reversed,
}

/// Every turn of so many rounds: the round, from 1, and the index of the set-up.
pub(crate) fn turns(set_ups: usize, rounds: u32, order: Order) -> impl Iterator<Item = (u32, usize)> {
    let nth = move |round: u32, turn| match order {
        Order::Rotated => (turn + round as usize - 1) % set_ups,
        Order::Reversed if round % 2 == 1 => turn,
        Order::Reversed => set_ups - 1 - turn,
    };
    (1..=rounds).flat_map(move |round| (0..set_ups).map(move |turn| (round, nth(round, turn))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_round_has_each_set_up_once_in_a_changing_order() {
        let all =
            |order| turns(3, 3, order).map(|(round, nth)| format!("{round}:{nth} ")).collect::<String>();
        assert_eq!(all(Order::Rotated), "1:0 1:1 1:2 2:1 2:2 2:0 3:2 3:0 3:1 ");
        assert_eq!(all(Order::Reversed), "1:0 1:1 1:2 2:2 2:1 2:0 3:0 3:1 3:2 ");
    }
}
