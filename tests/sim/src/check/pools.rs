//! G1: a place has one holder, and no grant gives a pool more holders than it has places. G2: the epochs of a place rise.
//! A real machine replays the committed log, and is judged by what it tells clients. The naive machine has no part in it.

use std::collections::BTreeMap;

use palisade_machine::{Applied, Command, Deed, Effect, Machine, Named};
use palisade_types::pool::place_of;
use palisade_types::{
    ClusterLimits, Epoch, Fence, Happened, Key, Mutants, Outcome, PoolSize, Reply, SessionId, Ticket,
};

use super::{Checked, Violation, demand};
use crate::nodes::node::SHARD;
use crate::workloads::pools::is_place_of;

type Claim = (SessionId, Ticket);

pub(crate) struct PoolsCheck {
    machine: Machine,
    told: Told,
}

/// What follows from commands and their answers.
#[derive(Default)]
struct Told {
    sizes: BTreeMap<Key, PoolSize>,
    /// Of live sessions, by the key that they hold: a place, or a lock that is named like one.
    holders: BTreeMap<Key, Claim>,
    /// The newest of each of those keys, ever.
    epochs: BTreeMap<Key, Epoch>,
}

impl PoolsCheck {
    pub(crate) fn new(limits: ClusterLimits, mutants: Mutants) -> PoolsCheck {
        PoolsCheck { machine: Machine::new(limits, SHARD, 0, mutants), told: Told::default() }
    }

    /// A command is committed.
    pub(crate) fn on_command(&mut self, at: Applied, bytes: &[u8]) -> Checked {
        let mut effects = Vec::new();
        let offers: Vec<Claim> = self.machine.open_offers().collect();
        self.machine.apply(at, bytes, &mut effects).map_err(|e| Violation::new("R5", e.to_string()))?;
        let told = &mut self.told;
        // Nobody has had the fence of an offer that ends without a grant.
        offers
            .into_iter()
            .filter(|it| self.machine.claim(it.0, it.1).is_none())
            .for_each(|it| told.let_go(it));
        if let (Ok(command), Some(Effect::Reply(reply))) = (Command::decode(bytes), effects.first()) {
            told.on_reply(command, reply);
        }
        for event in self.machine.news() {
            if let (Some(key), Happened::Retired { .. }) = (&event.key, &event.what) {
                told.sizes.remove(key);
            }
        }
        for effect in &effects {
            match *effect {
                Effect::Forced { session, ticket } => told.let_go((session, ticket)),
                Effect::SessionEnded { session, .. } => told.holders.retain(|_, claim| claim.0 != session),
                _ => {}
            }
        }
        effects.iter().try_for_each(|effect| match effect {
            Effect::Reply(Reply::Granted { session, ticket, fence })
            | Effect::Granted { session, ticket, fence } => told.on_grant((*session, *ticket), fence),
            // The place is taken from the offer on.
            &Effect::Offered { session, ticket } => self
                .machine
                .offer_of(session, ticket)
                .map_or(Ok(()), |fence| told.on_grant((session, ticket), &fence)),
            _ => Ok(()),
        })
    }
}

impl Told {
    fn let_go(&mut self, claim: Claim) {
        self.holders.retain(|_, holder| *holder != claim);
    }

    fn on_reply(&mut self, command: Command, reply: &Reply) {
        match (command, reply) {
            (
                Command::AcquirePlace { key, size, .. } | Command::JoinPool { key, size, .. },
                Reply::Granted { .. },
            ) => {
                self.sizes.entry(key).or_insert(size);
            }
            (Command::Named { bytes }, Reply::OperatorDone { .. }) => {
                if let Ok(Named { deed: Deed::ResizePool { key, to, .. }, .. }) = Named::decode(&bytes) {
                    self.sizes.insert(key, to);
                }
            }
            (
                Command::Release { session, ticket: holds } | Command::Cancel { session, ticket: holds, .. },
                Reply::Finished { .. },
            )
            | (Command::Downgrade { session, holds, .. }, Reply::Granted { .. })
            | (
                Command::SetNote { session, holds, release: true, .. },
                Reply::Finished { outcome: Outcome::Done, .. },
            ) => self.let_go((session, holds)),
            _ => {}
        }
    }

    fn on_grant(&mut self, claim: Claim, fence: &Fence) -> Checked {
        let (key, epoch) = (fence.key(), fence.epoch());
        let Some((_, place)) = place_of(key).filter(|_| self.holders.get(key) != Some(&claim)) else {
            return Ok(());
        };
        let (holder, last) =
            (self.holders.insert(key.clone(), claim), self.epochs.insert(key.clone(), epoch));
        let Some((pool, size)) = self.sizes.iter().find(|(pool, _)| is_place_of(key, pool)) else {
            return Ok(());
        };
        demand(holder.is_none(), "G1", || format!("{fence} is granted while {holder:?} holds that place"))?;
        let held = self.holders.keys().filter(|key| is_place_of(key, pool)).count();
        demand(place < size.get() && held <= usize::from(size.get()), "G1", || {
            format!("with {fence}, {held} hold a pool of {}", size.get())
        })?;
        demand(last < Some(epoch), "G2", || format!("{fence} is granted after the epoch {last:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::kept::name;

    #[test]
    fn a_second_holder_one_too_many_and_an_epoch_that_falls_are_found() {
        let claim = |ticket| (SessionId::default(), Ticket(ticket));
        let fence = |key, epoch| Fence::new(name(key), Epoch(epoch), Epoch(epoch)).unwrap();
        for (size, is_released, next, rule) in [
            (2, false, fence("p#0", 6), None),
            (2, true, fence("p#1", 6), None),
            (2, false, fence("p#1", 6), Some("G1")),
            (1, false, fence("p#0", 6), Some("G1")),
            (1, true, fence("p#1", 6), Some("G1")),
            (2, true, fence("p#1", 5), Some("G2")),
        ] {
            let mut told = Told::default();
            assert_eq!(told.on_grant(claim(1), &fence("p#1", 5)), Ok(()));
            told.sizes.insert(name("p"), PoolSize::new(size).unwrap());
            told.let_go(claim(is_released.into()));
            assert_eq!(told.on_grant(claim(2), &next).err().map(|it| it.rule), rule, "{next}");
        }
    }
}
