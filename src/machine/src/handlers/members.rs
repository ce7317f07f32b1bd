//! Who may join a pool (`docs/use/share.md`). A member is a shared holder of the pool's own record, so it ends, counts
//! toward quotas and appears in the history as any grant does. `queries/shares.rs` tells it which places to hold.

use alloc::format;

use palisade_types::pool::MEMBERS_MAX;
use palisade_types::{BadRequestKind, Explain, Refusal};

use crate::containers::slab::Slot;
use crate::handlers::wish::{Wanted, Wish};
use crate::machine::Machine;
use crate::records::claims::flag;

/// Why a session cannot join a pool that it could take a place of.
pub(crate) enum Outsider {
    /// It would route work to places that nobody holds.
    TooLarge {
        has: u16,
        asked: u16,
    },
    /// Places belong to sessions, so two members in one session could not tell theirs apart.
    Twice,
    Full,
}

impl Outsider {
    pub(crate) fn refusal(self, key: &str) -> Refusal {
        BadRequestKind::NotAdmitted.refusal(match self {
            Outsider::TooLarge { has, asked } => {
                format!("{key} has {has} places, and this member expects {asked}")
                    .hint(format!("share {has} places, or enlarge the pool with `palisade pool resize`"))
            }
            Outsider::Twice => format!("this session is already a member of {key}")
                .hint("share a pool only once in each client"),
            Outsider::Full => format!("{key} already has {MEMBERS_MAX} members, which is the limit")
                .hint("divide the fleet among several pools"),
        })
    }
}

impl Machine {
    /// Why a claim that fits a pool may not become a member of it.
    pub(crate) fn no_member(&self, owner: Slot, wish: &Wish<'_>) -> Option<Refusal> {
        let asked = wish.pool.filter(|_| wish.flags & flag::SHARED != 0)?.get();
        let Wanted::Known(pool) = wish.key else { return None };
        let key = &self.locks.records[pool].key;
        let outsider = match self.pools.sizes[key].now.get() {
            has if asked > has => Outsider::TooLarge { has, asked },
            _ if self.holders_of(pool).any(|it| self.claims.records[it].session == owner) => Outsider::Twice,
            _ if self.holding(pool) >= MEMBERS_MAX => Outsider::Full,
            _ => return None,
        };
        Some(outsider.refusal(key))
    }
}
