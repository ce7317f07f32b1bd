//! The profile `reservations`: besides the work of the profile `notes`, clients reserve the keys that all of them lock,
//! run steps, and extend and end the reservations of anybody.

use palisade_client_core::{CallRequest, Query};
use palisade_types::reservation::{NewReservation, ReservationChange, ReservationOrder};
use palisade_types::{Mode, OperatorAct};

use crate::clients::client::Claim;
use crate::workloads::kept::{draw_consistency, name};
use crate::workloads::workload::draw_acquire;
use crate::world::World;

const TERM_MAX_MS: u64 = 4_000;

impl World {
    /// A client does something about a reservation. What it knows of reservations is old when its request arrives.
    pub(crate) fn reservation_step(&mut self, client: usize) {
        let Some(session) = self.draw_session(client) else { return };
        let (c, now) = (&mut self.clients[client], self.now);
        let mut spec = draw_acquire(&mut c.rng, &self.options.workload);
        let all = self.witness.reservations();
        let known = all.get(c.rng.below(all.len().max(1) as u64) as usize).filter(|_| c.rng.per_mille(900));
        let id = known.map_or_else(|| name(&format!("run-{}", c.rng.below(3))), |it| it.id.clone());
        let key = known.map_or(spec.key.clone(), |it| it.key.clone());
        let change = |change| ReservationOrder { key: key.clone(), id: id.clone(), change };
        let change = |it| CallRequest::ChangeReservation(Box::new(change(it)));
        let request = match (c.rng.below(100), known) {
            (0..=24, _) => return self.reserve_some(client),
            (_, None) if c.rng.per_mille(700) => return self.reserve_some(client),
            (25..=69, _) if c.claims.len() < 6 => {
                spec.resource = spec.resource.map(|_| key.clone());
                spec.key = key.clone();
                let (Some(core), mode) = (&mut c.core, spec.mode) else { return };
                let claim = core.acquire_step(c.clock.local(now), session, spec, id);
                c.claims.insert(
                    claim,
                    Claim { session, key, mode, leads: false, fence: None, since: now, given_up: false },
                );
                return;
            }
            (70..=73, _) => change(ReservationChange::Confirm),
            (74..=79, _) => change(ReservationChange::Extend { for_ms: c.rng.between(1, TERM_MAX_MS) }),
            (80..=87, _) => change(ReservationChange::End { by: name("a person") }),
            (88..=89, Some(it)) => {
                let act = OperatorAct::ForceRelease { key, epoch: it.epoch };
                CallRequest::Operate { by: name("operator"), reason: name("a drill"), act }
            }
            _ => {
                let after = c.rng.per_mille(300).then_some(key);
                let rows = c.rng.between(1, 3) as u32;
                draw_consistency(&mut c.rng, Query::ListReservations { prefix: None, after, rows })
            }
        };
        self.call(client, request);
    }

    /// Turns a lock into a reservation, and now and then tries that with a grant that cannot become one.
    fn reserve_some(&mut self, client: usize) {
        let odd = self.clients[client].rng.per_mille(100);
        let fits =
            |claim: &Claim| odd || (claim.mode == Mode::Exclusive && claim.key.starts_with(['h', 'c']));
        let Some(claim) = self.draw_held(client, fits) else { return };
        let c = &mut self.clients[client];
        let (Some(core), Some(known), None) = (&mut c.core, c.claims.get_mut(&claim), c.reserving) else {
            return;
        };
        let (id, for_ms) = (name(&format!("run-{}", c.rng.below(3))), c.rng.between(1, TERM_MAX_MS));
        let (key, for_ms) = (known.key.clone(), c.rng.per_mille(600).then_some(for_ms));
        let new = NewReservation { key, id, by: name("a pipeline"), reason: name("a deploy"), for_ms };
        c.reserving = core.reserve(c.clock.local(self.now), claim, Box::new(new)).map(|call| (call, claim));
        c.calls.extend(c.reserving.map(|(call, _)| call));
        known.given_up = c.reserving.is_some();
    }

    /// When the call to reserve is answered or its claim is lost, the client drops both.
    pub(crate) fn finish_reserving(&mut self, client: usize) {
        let c = &mut self.clients[client];
        let over =
            c.reserving.take_if(|(call, claim)| !c.calls.contains(call) || !c.claims.contains_key(claim));
        let (Some(core), Some((call, claim))) = (&mut c.core, over) else { return };
        c.calls.remove(&call);
        c.claims.remove(&claim);
        core.drop_call(call);
        core.abandon(c.clock.local(self.now), claim);
    }
}
