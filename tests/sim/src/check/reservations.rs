//! Q1: a reserved key is granted only to the steps of its reservation. Q2: a reservation ends only when it is told to,
//! or when its time is over. A real machine replays the committed log. The naive machine has no part in it.

use std::collections::BTreeMap;

use palisade_machine::{Applied, Command, Deed, Effect, Machine, Named};
use palisade_types::reservation::{ReservationChange, ReservationOrder};
use palisade_types::{
    ClusterLimits, Epoch, Fence, Key, Mutants, Name, OperatorAct, Reply, SessionId, Ticket,
};

use super::{Checked, Violation, demand, unwrapped};
use crate::nodes::node::SHARD;

type Claim = (SessionId, Ticket);

pub(crate) struct ReservationsCheck {
    machine: Machine,
    told: Told,
}

/// What follows from commands and their answers.
#[derive(Default)]
struct Told {
    reserved: BTreeMap<Key, Promise>,
    /// The ID that each step has named.
    steps: BTreeMap<Claim, Name>,
    /// The epoch of each claim that has had a grant or an offer.
    granted: BTreeMap<Claim, Epoch>,
}

struct Promise {
    id: Name,
    epoch: Epoch,
    ends: Option<u64>,
}

impl ReservationsCheck {
    pub(crate) fn new(limits: ClusterLimits, mutants: Mutants) -> ReservationsCheck {
        ReservationsCheck { machine: Machine::new(limits, SHARD, 0, mutants), told: Told::default() }
    }

    /// A command is committed. Returns how many reservations have expired.
    pub(crate) fn on_command(&mut self, at: Applied, bytes: &[u8]) -> Result<u64, Violation> {
        let (machine, told, mut effects) = (&mut self.machine, &mut self.told, Vec::new());
        machine.apply(at, bytes, &mut effects).map_err(|e| Violation::new("R5", e.to_string()))?;
        let now = machine.stamp(at.clock_ms);
        if let (Some(command), Some(Effect::Reply(reply))) = (unwrapped(bytes), effects.first()) {
            told.on_reply(now, command, reply);
        }
        let expired = told.on_state(now, |key| machine.reservation(key, now).map(|it| it.id))?;
        for effect in &effects {
            match effect {
                Effect::Reply(Reply::Granted { session, ticket, fence })
                | Effect::Granted { session, ticket, fence } => told.on_grant((*session, *ticket), fence)?,
                &Effect::Offered { session, ticket }
                    if let Some(fence) = machine.offer_of(session, ticket) =>
                {
                    told.on_grant((session, ticket), &fence)?;
                }
                _ => {}
            }
        }
        Ok(expired)
    }
}

impl Told {
    fn on_reply(&mut self, now: u64, command: Command, reply: &Reply) {
        match (command, reply) {
            (
                Command::AcquireStep { session, ticket, reservation, .. },
                Reply::Granted { .. } | Reply::Queued { .. },
            ) => _ = self.steps.entry((session, ticket)).or_insert(reservation),
            // It keeps a key that the session holds already.
            (Command::Downgrade { session, ticket, .. }, Reply::Granted { fence, .. }) => {
                self.granted.insert((session, ticket), fence.epoch());
            }
            (
                Command::Operator { act: OperatorAct::ForceRelease { key, epoch }, .. },
                Reply::OperatorDone { .. },
            ) => self.reserved.retain(|reserved, it| (reserved, it.epoch) != (&key, epoch)),
            (Command::Named { ref bytes }, Reply::OperatorDone { .. })
                if let Ok(named) = Named::decode(bytes) =>
            {
                self.on_done(now, named.deed);
            }
            _ => {}
        }
    }

    fn on_done(&mut self, now: u64, deed: Deed<'_>) {
        match deed {
            Deed::Reserve { session, holds, new } => {
                let epoch = self.granted.get(&(session, holds)).copied().unwrap_or_default();
                let ends = new.for_ms.map(|ms| now + ms);
                self.reserved.entry(new.key).or_insert(Promise { id: new.id, epoch, ends });
            }
            Deed::ChangeReservation(ReservationOrder { key, id, change }) => {
                match (self.reserved.get_mut(&key).filter(|it| it.id == id), change) {
                    (Some(it), ReservationChange::Extend { for_ms }) => it.ends = Some(now + for_ms),
                    (Some(_), ReservationChange::End { .. }) => _ = self.reserved.remove(&key),
                    _ => {}
                }
            }
            _ => {}
        }
    }

    /// Returns how many reservations have expired.
    fn on_state(&mut self, now: u64, shown: impl Fn(&Key) -> Option<Name>) -> Result<u64, Violation> {
        let gone: Vec<_> =
            self.reserved.extract_if(.., |key, it| shown(key).as_ref() != Some(&it.id)).collect();
        for (key, Promise { id, ends, .. }) in &gone {
            demand(ends.is_some_and(|ends| ends <= now), "Q2", || {
                format!("reservation {id} of {key} is gone at {now}, and its end is {ends:?}")
            })?;
        }
        Ok(gone.len() as u64)
    }

    fn on_grant(&mut self, claim: Claim, fence: &Fence) -> Checked {
        if self.granted.insert(claim, fence.epoch()).is_some() {
            return Ok(());
        }
        let (named, reserved) = (self.steps.get(&claim), self.reserved.get(fence.key()).map(|it| &it.id));
        demand(named == reserved, "Q1", || {
            format!("{fence} is granted to a claim that names {named:?}, and the reservation is {reserved:?}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::kept::name;

    fn reserved(ends: Option<u64>) -> Told {
        let promise = Promise { id: name("run"), epoch: Epoch(1), ends };
        Told { reserved: [(name("k"), promise)].into(), ..Told::default() }
    }

    #[test]
    fn a_grant_to_an_outsider_or_to_a_step_of_another_reservation_is_found() {
        let claim = (SessionId::default(), Ticket(1));
        for (key, step, rule) in [
            ("k", Some("run"), None),
            ("free", None, None),
            ("k", None, Some("Q1")),
            ("k", Some("old"), Some("Q1")),
            ("free", Some("run"), Some("Q1")),
        ] {
            let (mut told, fence) = (reserved(None), Fence::new(name(key), Epoch(2), Epoch(2)).unwrap());
            told.steps.extend(step.map(|id| (claim, name(id))));
            assert_eq!(told.on_grant(claim, &fence).err().map(|it| it.rule), rule, "{key} {step:?}");
        }
    }

    #[test]
    fn a_reservation_that_vanishes_before_its_end_is_found() {
        for (ends, found) in [(Some(5), Ok(1)), (Some(6), Err("Q2")), (None, Err("Q2"))] {
            assert_eq!(reserved(ends).on_state(5, |_| None).map_err(|it| it.rule), found);
        }
    }
}
