//! Registrations and members of pools among all other commands.

use palisade_types::PoolSize;

use super::*;

impl Run {
    /// Turns a put into a registration, a claim to a place into a join, or a release into that of a lost ticket.
    pub(super) fn in_fleet(&mut self, command: Command) -> Command {
        self.check_shares();
        let rng = &mut self.rng;
        match command {
            Command::Put { session, ticket, key, value } if rng.per_mille(800) => {
                let (registration, replace) = (rng.between(1, 2).try_into().unwrap(), rng.per_mille(300));
                Command::Register { session, ticket, key, value, registration, replace }
            }
            Command::AcquirePlace { session, ticket, key, class, resource, size, .. }
                if rng.per_mille(400) =>
            {
                let max_places = PoolSize::new(rng.between(1, 3) as u16).unwrap();
                Command::JoinPool { session, ticket, key, class, resource, size, max_places }
            }
            Command::Release { session, ticket } => Command::Release {
                session,
                ticket: self.world.machine.lost(session).next().unwrap_or(ticket),
            },
            _ => command,
        }
    }

    fn check_shares(&mut self) {
        let (machine, now) = (&self.world.machine, self.world.now());
        for pool in self.world.model.pools() {
            let pool = machine.with_drained(pool, now);
            let members = machine.pool_members(&pool.key, now);
            let serving = (0..pool.size).filter(|place| pool.drained.iter().all(|it| it.0 != *place));
            let is_free = |place: &u16| {
                machine.pools.holder(machine.locks.find_slot(pool.key.as_bytes()).unwrap(), *place).is_none()
            };
            let free = serving.clone().filter(is_free).count() as u16;
            let room: u16 = members.iter().map(|it| it.max_places).sum();
            assert_eq!(members.iter().map(|it| it.share).sum::<u16>(), room.min(serving.count() as u16));
            for member in &members {
                let next = self.sessions.iter().find(|it| it.0 == member.session).unwrap().1;
                let ask = |ticket| {
                    machine.share((member.session, Ticket(ticket)), &pool.key, now, |_| Some(0)).ok()
                };
                let Some(share) = (0..=next + 1).find_map(ask) else { continue };
                assert!(share.free <= free && share.give_back.len() <= usize::from(member.held));
                assert_eq!(
                    share.free > 0,
                    machine.has_room(machine.locks.find_slot(pool.key.as_bytes()).unwrap())
                );
                *self.reached.entry("member".into()).or_insert(0) += 1;
                *self.reached.entry("gives back".into()).or_insert(0) += share.give_back.len() as u64;
            }
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn registrations_and_members_have_the_same_effects_as_in_the_model() {
    let mut reached = BTreeMap::new();
    let worlds = shapes().into_iter().filter(|shape| shape.pooled > 0 || shape.writes > 100);
    for (seed, shape) in (0..).zip(worlds) {
        for (kind, count) in run(seed, &Shape { fleets: true, ..shape }) {
            *reached.entry(kind).or_insert(0) += count;
        }
    }
    for kind in ["member", "gives back", "Forced", "Reply PutDone", "Reply Refused OwnedByOther"] {
        assert!(reached.get(kind).is_some_and(|count| *count >= 10), "{kind}: {reached:#?}");
    }
}
