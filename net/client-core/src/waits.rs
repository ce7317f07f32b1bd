//! Who waits for whom, across shards (`docs/internals/deadlocks.md`).

mod deadlocks;
mod stuck;
mod why;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::findings::SessionKeys;
use palisade_types::pool::place_key;
use palisade_types::waits::{ClaimState, GrantId, HOLDING_MAX, Held, HeldGrants, SessionGroup, WaitRow};
use palisade_types::{Epoch, Key, Mode, Name, SessionId, Standing};

pub use deadlocks::{Deadlock, DeadlockLink};
pub use why::{Why, WhyHolder, WhyStep};

/// A wait can be part of a deadlock once it is this old. Shards are read one page at a time, so younger waits may never
/// have existed together.
pub const DEADLOCK_AFTER_MS: u64 = 5_000;

/// What is known about whether a wait blocks a grant, strongest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// The waiting caller has said that it holds the grant.
    Stated,
    /// The wait may be the holder's own.
    Unknown,
    /// The wait belongs to another caller in the holder's session. The holder may still be waiting for that caller.
    OtherCaller,
    /// As `Unknown`, but the wait is for the very key that is held. Callers that take turns at a key look like this.
    SameKey,
}

impl Evidence {
    const ALL: [Evidence; 4] =
        [Evidence::Stated, Evidence::Unknown, Evidence::OtherCaller, Evidence::SameKey];

    /// Whether a search on this evidence also accepts `other`.
    fn accepts(self, other: Evidence) -> bool {
        other <= self && other.after_ms() <= self.after_ms()
    }

    /// How long a cycle must last before it is reported on this evidence.
    fn after_ms(self) -> u64 {
        match self {
            Evidence::Stated => DEADLOCK_AFTER_MS,
            Evidence::Unknown | Evidence::SameKey => 10_000,
            Evidence::OtherCaller => 60_000,
        }
    }
}

/// Builds the explanation of a wait.
///
/// The `grants` must be sure to stay held until the wait ends. `is_complete` says that the caller has no others.
/// `parents` are the owner names of the processes that started the caller's process.
pub fn explanation(grants: &[GrantId], is_complete: bool, parents: &[String]) -> HeldGrants {
    let mut all: Vec<GrantId> = grants.first().into_iter().chain(grants).copied().collect();
    // A full list means that grants may be missing.
    let room = (HOLDING_MAX - 1).saturating_sub(all.len());
    all.extend(parents.iter().take(room).map(|owner| parent_id(owner)));
    if !is_complete {
        all.resize(HOLDING_MAX, GrantId(0));
    }
    HeldGrants::new(all)
}

/// No grant has the epoch 0.
fn parent_id(owner: &str) -> GrantId {
    GrantId::new(owner, Epoch(0))
}

/// The grants in a wait's explanation.
fn named(wait: &WaitRow) -> Option<&[GrantId]> {
    match &wait.state {
        ClaimState::Waits { holding } => holding.as_ref().map(HeldGrants::ids),
        ClaimState::Holds(_) => None,
    }
}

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
    /// Whether the holder is known to be blocked until this wait ends. If `false`, the wait may belong to another
    /// thread, or to a child process that the holder does not wait for.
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
    read_ms: u64,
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

    /// Records how long it took to read the rows. Only claims that are at least that old are sure to have existed
    /// together.
    #[must_use]
    pub fn read_within(self, read_ms: u64) -> WaitGraph {
        WaitGraph { read_ms, ..self }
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

    /// The waits whose explanations name the holder's grant.
    fn naming(&self, holder: &Holder) -> impl Iterator<Item = (usize, Evidence)> {
        let Grant { key, epoch, owner, .. } = &holder.grant;
        self.explained.get(&GrantId::new(key, *epoch)).into_iter().flatten().map(move |&at| {
            let wait = &self.waits[at];
            // A process that asks for a key or pool that it holds is commonly passing its grants to workers. A client
            // that can rule this out repeats the first grant.
            let asks_again = wait.key == holder.of && (wait.group == holder.group || wait.owner == *owner);
            let keeps = matches!(named(wait), Some([first, second, ..]) if first == second);
            (at, if asks_again && !keeps { Evidence::Unknown } else { Evidence::Stated })
        })
    }

    /// The waits that are known to keep a holder from going on.
    fn blocking(&self, holder: &Holder) -> impl Iterator<Item = usize> {
        let is_live = holder.grant.standing == Standing::Live;
        self.naming(holder)
            .filter(move |(_, evidence)| is_live && *evidence == Evidence::Stated)
            .map(|(at, _)| at)
    }

    /// The waits of the holder's session.
    fn in_session(&self, holder: &Holder) -> impl Iterator<Item = usize> {
        self.of_session.get(&holder.group).into_iter().flatten().copied()
    }

    /// The waits of the processes that the holder's process has started.
    fn in_children(&self, holder: &Holder) -> impl Iterator<Item = usize> {
        let waits = holder.grant.owner.as_ref().and_then(|owner| self.explained.get(&parent_id(owner)));
        waits.into_iter().flatten().copied()
    }

    /// Whether a wait may block the grants of its session that it does not name.
    fn guess(&self, at: usize) -> Option<Evidence> {
        let wait = &self.waits[at];
        if named(wait).is_none_or(|grants| grants.len() == HOLDING_MAX) {
            return Some(Evidence::Unknown);
        }
        // Callers that are known to take turns at a key are ordinary, however long a turn lasts.
        (!self.held.contains(&(wait.group, wait.key.clone()))).then_some(Evidence::OtherCaller)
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
