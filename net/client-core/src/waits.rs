//! Who waits for whom, across shards (`docs/internals/deadlocks.md`).

mod deadlocks;
mod why;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use palisade_types::findings::SessionKeys;
use palisade_types::pool::place_key;
use palisade_types::waits::{ClaimState, GrantId, HOLDING_MAX, Held, HeldGrants, SessionGroup, WaitRow};
use palisade_types::{Epoch, Key, Mode, Name, SessionId, Standing};

pub use deadlocks::{DEADLOCK_AFTER_MS, Deadlock, DeadlockLink};
pub use why::{Why, WhyHolder, WhyStep};

/// Shards are read at different moments, so the ages of their claims can differ by about this much.
const SKEW_MS: u64 = 1_000;

/// A grant of a key that other sessions are waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// The key of the lock. In a pool, the key of the place.
    pub key: Key,
    pub epoch: Epoch,
    pub mode: Mode,
    pub session: SessionId,
    pub owner: Option<Name>,
    /// How long the key has been held, in milliseconds.
    pub held_ms: u64,
    /// Whether the holder's session is alive.
    pub standing: Standing,
}

/// A holder's wait for another lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wait {
    /// The lock or pool that the holder is waiting for.
    pub key: Key,
    /// The waiting session. This differs from the holder's session if the wait is in another shard or in a nested
    /// command.
    pub session: SessionId,
    pub owner: Option<Name>,
    /// How long the wait has lasted, in milliseconds.
    pub waited_ms: u64,
    /// Whether the holder is blocked until this wait ends. If `false`, the wait may belong to another thread.
    pub blocks: bool,
}

impl Wait {
    fn new(row: &WaitRow, blocks: bool) -> Wait {
        Wait {
            key: row.key.clone(),
            session: row.session,
            owner: row.owner.clone(),
            waited_ms: row.for_ms,
            blocks,
        }
    }
}

#[derive(Debug)]
struct Holder {
    grant: Grant,
    group: SessionGroup,
    /// The lock or the pool.
    of: Key,
}

/// A lock or a pool.
#[derive(Debug, Default)]
struct Node {
    /// By rising epoch.
    holders: Vec<Holder>,
    /// In a pool, the most places that any row has called held.
    places_held: Option<u16>,
    waiting: u32,
}

/// All waits in a cluster, and the holders of the keys that are being waited for.
#[derive(Debug, Default)]
pub struct WaitGraph {
    keys: BTreeMap<Key, Node>,
    waits: Vec<WaitRow>,
    /// The waits of each session, as indexes into `waits`.
    of_session: BTreeMap<SessionGroup, Vec<usize>>,
    /// The waits whose callers have said that they hold a grant.
    explained: BTreeMap<GrantId, Vec<usize>>,
    held: BTreeSet<(SessionGroup, Key)>,
    is_partial: bool,
}

impl WaitGraph {
    /// Builds the graph from rows. Set `is_partial` if some rows could not be read.
    pub fn new(rows: Vec<WaitRow>, is_partial: bool) -> WaitGraph {
        let mut graph = WaitGraph { is_partial, ..WaitGraph::default() };
        for row in rows {
            let node = graph.keys.entry(row.key.clone()).or_default();
            match &row.state {
                ClaimState::Holds(held) => {
                    node.places_held = node.places_held.max(held.place.map(|(_, places)| places));
                    node.holders.push(Holder {
                        grant: grant(&row, *held),
                        group: row.group,
                        of: row.key.clone(),
                    });
                    graph.held.insert((row.group, row.key));
                }
                ClaimState::Waits { holding } => {
                    node.waiting += 1;
                    let at = graph.waits.len();
                    graph.of_session.entry(row.group).or_default().push(at);
                    for grant in holding.iter().flat_map(|holding| holding.ids()) {
                        graph.explained.entry(*grant).or_default().push(at);
                    }
                    graph.waits.push(row);
                }
            }
        }
        graph.keys.values_mut().for_each(|node| node.holders.sort_by_key(|holder| holder.grant.epoch));
        graph
    }

    /// Whether some waits may be missing. This happens if there are too many waits, if a shard was skipped, or if the
    /// caller lacks permission to read all keys.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// The waits of other owners that run under the locks of `session`, such as nested commands.
    pub fn nested_waits(&self, session: &SessionKeys) -> Vec<Wait> {
        let grants = session.claims.iter().filter_map(|claim| Some(GrantId::new(&claim.key, claim.epoch?)));
        let waits: BTreeSet<usize> =
            grants.filter_map(|grant| self.explained.get(&grant)).flatten().copied().collect();
        // The session's own part in another shard has the same owner.
        let is_own = |wait: &WaitRow| {
            wait.session == session.session
                || (wait.session.shard != session.session.shard && wait.owner == session.owner)
        };
        waits
            .into_iter()
            .map(|at| &self.waits[at])
            .filter(|wait| !is_own(wait))
            .map(|wait| Wait::new(wait, true))
            .collect()
    }

    /// The waits that keep a holder from going on.
    fn blocking(&self, holder: &Holder) -> impl Iterator<Item = usize> + use<'_> {
        let Grant { key, epoch, standing, .. } = &holder.grant;
        let is_live = *standing == Standing::Live;
        let explained = self.explained.get(&GrantId::new(key, *epoch)).into_iter().flatten().copied();
        // A caller that asks for a key or pool that it holds is commonly handing its grants to other threads.
        let (group, of) = (holder.group, holder.of.clone());
        let is_for_itself = move |at: usize| self.waits[at].group == group && self.waits[at].key == of;
        explained.chain(self.presumed(holder)).filter(move |at| is_live && !is_for_itself(*at))
    }

    /// A wait without an explanation, or with a full one that may have left this grant out, counts as the holder's own.
    /// That is, unless something shows that the session has several callers: it has another wait, it holds the key that it
    /// awaits, or it got the grant while it was waiting.
    fn presumed(&self, holder: &Holder) -> Option<usize> {
        let &[at] = self.of_session.get(&holder.group)?.as_slice() else { return None };
        let wait = &self.waits[at];
        let grant = GrantId::new(&holder.grant.key, holder.grant.epoch);
        let may_lack_it =
            |named: &HeldGrants| named.ids().len() == HOLDING_MAX && !named.ids().contains(&grant);
        let is_own = matches!(&wait.state, ClaimState::Waits { holding } if holding.as_ref().is_none_or(may_lack_it))
            && holder.grant.held_ms.saturating_add(SKEW_MS) >= wait.for_ms
            && !self.held.contains(&(holder.group, wait.key.clone()));
        is_own.then_some(at)
    }
}

fn grant(row: &WaitRow, held: Held) -> Grant {
    let place = held.place.and_then(|(place, _)| place_key(&row.key, place).ok());
    Grant {
        key: place.unwrap_or_else(|| row.key.clone()),
        epoch: held.epoch,
        mode: held.mode,
        session: row.session,
        owner: row.owner.clone(),
        held_ms: row.for_ms,
        standing: held.standing,
    }
}
