//! The profile `fleets`: besides the work of the profile `pools`, clients join the pools and ask for their shares. They
//! take places whatever they are told, and register the same few keys.

use core::num::NonZeroU64;

use palisade_client_core::{AcquireSpec, WriteSpec};
use palisade_types::{Mode, OnDeath};

use crate::clients::client::Claim;
use crate::workloads::kept::name;
use crate::workloads::pools::{POOLS, draw_claim, draw_size};
use crate::world::World;

impl World {
    /// A client does something as a member or as a registered instance.
    pub(crate) fn fleet_step(&mut self, client: usize) {
        let Some(session) = self.draw_session(client) else { return };
        let member = self.draw_held(client, |claim| POOLS.contains(&claim.key.as_str()));
        let (c, since) = (&mut self.clients[client], self.now);
        let (Some(core), rng, now) = (&mut c.core, &mut c.rng, c.clock.local(since)) else { return };
        match (rng.below(100), member) {
            (0..=49, Some(member)) if c.calls.len() < 8 => c.calls.extend(core.ask_share(now, member)),
            (0..=59, _) if c.claims.len() < 6 => {
                let key = name(POOLS[usize::from(rng.per_mille(200))]);
                let spec = AcquireSpec { on_death: OnDeath::Release, ..draw_claim(rng, key.clone()) };
                let id = core.join_pool(now, session, spec, draw_size(rng), draw_size(rng));
                let mode = Mode::Shared;
                c.claims.insert(
                    id,
                    Claim { session, key, mode, leads: false, fence: None, since, given_up: false },
                );
            }
            _ => {
                let (key, value) =
                    (name(&format!("instance-{}", rng.below(3))), [rng.below(256) as u8].into());
                let (registration, replace) =
                    (NonZeroU64::MIN.saturating_add(client as u64), rng.per_mille(300));
                core.write(now, session, WriteSpec::Register { key, value, registration, replace });
            }
        }
    }
}
