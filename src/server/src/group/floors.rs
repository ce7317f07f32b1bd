//! Settles the floors of a restored shard at its first leader, before the shard starts there.
//! [`palisade_shard::first_leader`] has the rules.

use std::thread::JoinHandle;

use palisade_datadir::first;
use palisade_datadir::shards::ShardDir;
use palisade_os::clock;
use palisade_shard::first_leader::{Delay, FirstLeader, settle};
use palisade_types::health::{Reason, Trouble};
use palisade_types::{Diagnostic, Explain, LogIndex, NodeId, Time};
use tracing::subscriber::{NoSubscriber, with_default};

use super::{Group, Parts, State};
use crate::exit::fatal;
use crate::process::affinity;
use crate::serve::load;

/// What a first leader is doing about its floors.
pub(super) enum Floors {
    Waiting(FirstLeader),
    /// A large state takes seconds, in which the core must go on answering.
    Storing(JoinHandle<Parts>),
}

impl Floors {
    pub(super) fn of(parts: &Parts) -> Option<Floors> {
        FirstLeader::new(parts.config.node, &parts.config.raft.voters, parts.state.as_ref()?)
            .map(Floors::Waiting)
    }
}

impl Group {
    /// Whether this shard was restored, and has not got its floors yet.
    pub(crate) fn is_provisional(&self) -> bool {
        let state = match &self.state {
            State::Running(shard) => Some(shard.machine()),
            State::Forming(parts) => parts.as_ref().and_then(|parts| parts.state.as_ref()),
        };
        self.floors.is_some() || state.is_some_and(|state| state.provisional_since().is_some())
    }

    /// A peer was let in, whose log ends at this index.
    pub(crate) fn on_admitted(&mut self, node: NodeId, last: LogIndex) {
        if let Some(Floors::Waiting(first)) = &mut self.floors {
            first.on_admitted(node, last);
        }
    }

    /// Takes the next step, and returns whether the shard may start. `may_begin` says that nothing objects at this node.
    pub(crate) fn settle_floors(&mut self, now: Time, may_begin: bool) -> bool {
        let State::Forming(parts) = &mut self.state else { return true };
        self.floors = match self.floors.take() {
            Some(Floors::Waiting(first)) => match first.rise(now, clock::wall_ms()) {
                Ok(rise) if may_begin && let Some(parts) = parts.take() => {
                    let dir =
                        ShardDir { shard: self.id, dir: self.dir.clone(), identity: self.identity.clone() };
                    let store = move || store(&dir, *parts, rise).unwrap_or_else(|why| fatal(&why));
                    let thread = std::thread::Builder::new().name("floors".into()).spawn(store);
                    Some(Floors::Storing(
                        thread.unwrap_or_else(|error| fatal(format!("cannot start a thread: {error}"))),
                    ))
                }
                _ => Some(Floors::Waiting(first)),
            },
            Some(Floors::Storing(thread)) if thread.is_finished() => {
                *parts = Some(Box::new(thread.join().unwrap_or_else(|_| fatal("cannot settle the floors"))));
                None
            }
            other => other,
        };
        self.floors.is_none()
    }

    /// What a provisional shard waits for, unless that is an objection at this node.
    pub(crate) fn provisional_trouble(&self, now: Time) -> Option<Trouble> {
        let waits = |why: Delay| Reason::Forming.because(why.context("forming"));
        match &self.floors {
            Some(Floors::Waiting(first)) => first.rise(now, clock::wall_ms()).err().map(waits),
            Some(Floors::Storing(_)) => Some(Reason::Forming.because("forming: storing the restored state")),
            None => self.identity.voters.first().map(|first| {
                Reason::Starting.because(
                    format!("waiting for node {first}, which must be the first leader after a restore")
                        .hint("if this persists, check that node's health"),
                )
            }),
        }
    }
}

/// Stores the state with its final floors, and reads it back as any start would.
fn store(dir: &ShardDir, parts: Parts, rise: u64) -> Result<Parts, Diagnostic> {
    affinity::unpin();
    let failed = |error: Diagnostic| error.context("cannot settle the floors of the restored state");
    let (Some(state), Some(provisional)) = (parts.state, parts.recovered.snapshot) else {
        return Err(failed("there is no snapshot".into()));
    };
    let settled = settle(state, provisional, rise).map_err(|error| failed(error.explain()))?;
    first::replace_state(dir, settled.id, &settled.chunks).map_err(|error| failed(error.explain()))?;
    tracing::info!(
        epoch_floor = settled.floor.0,
        revision = settled.id.last.0,
        "chose the floors of the restored cluster"
    );
    drop(settled);
    // Recovery would warn that the log ends before the new snapshot, which is intended.
    let read = || load(&dir.dir, &dir.identity, &parts.config, |_| ());
    let (recovered, state) =
        with_default(NoSubscriber::new(), read).map_err(|error| failed(error.explain()))?;
    Ok(Parts { config: parts.config, recovered, state, version: parts.version, seed: parts.seed })
}
