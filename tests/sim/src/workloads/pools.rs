//! The profile `pools`: besides the work of the profile `notes`, clients share pools that operators resize and retire.
//! Runs are stopped from outside, and the nodes' wall clocks are far apart.

use core::time::Duration;

use palisade_client_core::{AcquireSpec, CallRequest, Query, SessionHandle};
use palisade_types::pool::{place_key, place_of};
use palisade_types::{Class, Key, Mode, OnDeath, OperatorAct, PoolSize, Rng};
use palisade_wire::Wait;

use crate::clients::client::Claim;
use crate::runs::options::Options;
use crate::workloads::kept::{draw_consistency, name};
use crate::world::World;

pub(crate) const POOLS: [&str; 2] = ["pool-a", "pool-b"];
const SIZE_MAX: u64 = 4;

/// Bends a draw of the profile `notes` towards pools.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    options.workload.pools = true;
    options.workload.gap *= 2;
    options.workload.hold = options.workload.hold.min(Duration::from_millis(1_500));
    if rng.per_mille(500) {
        options.workload.watchers = 0;
    }
}

pub(crate) fn is_place_of(key: &Key, pool: &Key) -> bool {
    place_of(key).is_some_and(|(of, _)| of == pool.as_str())
}

/// The pool that a key is named like a place of, or else the key.
pub(crate) fn pool_or_key(key: &Key) -> Key {
    place_of(key).map_or_else(|| key.clone(), |(pool, _)| name(pool))
}

pub(crate) fn draw_size(rng: &mut Rng) -> PoolSize {
    PoolSize::new(rng.between(1, SIZE_MAX) as u16).expect("a size")
}

pub(crate) fn draw_claim(rng: &mut Rng, pool: Key) -> AcquireSpec {
    let wait = [Wait::No, Wait::Millis(400), Wait::Forever, Wait::Forever][rng.below(4) as usize];
    let on_death = if rng.per_mille(30) { OnDeath::Quarantine } else { OnDeath::Release };
    AcquireSpec { resource: Some(pool.clone()), wait, on_death, ..AcquireSpec::new(pool, Class::Fenced) }
}

impl World {
    /// A client does something about a pool.
    pub(crate) fn pool_step(&mut self, client: usize) {
        let Some(session) = self.draw_session(client) else { return };
        let c = &mut self.clients[client];
        let (claims, rng) = (c.claims.len(), &mut c.rng);
        // The second is often free, and can be retired.
        let pool = name(POOLS[usize::from(rng.per_mille(200))]);
        let place = place_key(&pool, rng.below(SIZE_MAX) as u16).expect("a name");
        let key = if rng.per_mille(700) { pool.clone() } else { place };
        let operate = |act| CallRequest::Operate { by: name("operator"), reason: name("a drill"), act };
        let request = match rng.below(100) {
            0..=54 if claims < 6 => {
                let (spec, size) = (draw_claim(rng, pool), draw_size(rng));
                return self.acquire_place(client, session, spec, size);
            }
            55..=56 => {
                let spec = AcquireSpec { on_death: OnDeath::Release, ..draw_claim(rng, key) };
                self.acquire(client, session, spec);
                return;
            }
            57..=66 => {
                let has = self.witness.pool_size(&pool).filter(|_| rng.per_mille(800));
                CallRequest::ResizePool { key: pool, from: has.unwrap_or(draw_size(rng)), to: draw_size(rng) }
            }
            67..=69 => operate(OperatorAct::ForceRelease { epoch: self.witness.epoch_of(&key), key }),
            70..=84 => operate(OperatorAct::Retire { epoch: self.witness.epoch_of(&key), key }),
            85.. => {
                let after = rng.per_mille(300).then_some(pool);
                let list = Query::ListPools { prefix: None, after, rows: rng.between(1, 2) as u32 };
                let queries = [Query::Describe { key: key.clone() }, Query::Pool { key }, list];
                let query = queries[rng.below(3) as usize].clone();
                draw_consistency(rng, query)
            }
            _ => return,
        };
        self.call(client, request);
    }

    /// The claim gets the key of its place with its grant.
    fn acquire_place(&mut self, client: usize, session: SessionHandle, spec: AcquireSpec, size: PoolSize) {
        let (c, key, since) = (&mut self.clients[client], spec.key.clone(), self.now);
        let Some(core) = &mut c.core else { return };
        let id = core.acquire_place(c.clock.local(since), session, spec, size);
        c.claims.insert(
            id,
            Claim { session, key, mode: Mode::Exclusive, leads: false, fence: None, since, given_up: false },
        );
    }
}
