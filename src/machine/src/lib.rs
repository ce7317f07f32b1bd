#![no_std]
//! The replicated state machine of one shard: sessions, tickets, exclusive locks, ephemeral keys
//! (`docs/start/concepts.md`). Commands go in by [`Machine::apply`], in the order of the log, the same on every replica;
//! effects come out. It has no clock and draws nothing at random: expiry arrives as a command, and
//! the clock that blocks carry only says how long something has lasted.
//!
//! What always holds after a command has been applied (`Machine::check` asserts what the state
//! alone can show):
//!
//! - A key has one holder, or several that all share it. Every grant of a key has an epoch one above the grant before;
//!   a key whose record was reclaimed starts above `epoch_floor`, which no reclaimed epoch exceeds.
//! - A key that somebody waits for is held, and the first who waits cannot share it with those who hold it,
//!   or could and is on the list of keys that sweeps go on with. Queues are first come, first served; who cancels or dies
//!   leaves at once, so there is nobody to be skipped when the key is handed on.
//! - Only a reserved key, or a pool whose places are all drained, is awaited and not held.
//! - Nobody waits for a paused job.
//! - A reserved key is granted only to the steps of its reservation, which wait ahead of all other claims.
//! - A session that has ended waits for nothing. What it still holds is in the backlog, closed to
//!   everybody until a sweep releases it, keys that others wait for first; or in quarantine, until an
//!   operator releases it.
//! - A free key is idle, unless it is reserved, has a note or is a job. Notes and jobs stay until they are retired.
//! - An ephemeral key is one session's. When that ends the key goes in the same step or joins the backlog
//!   behind the locks, closed to everybody until a sweep removes it.
//! - A ticket is unseen, open or finished, and only moves forward. Open: repeating its acquire
//!   repeats the answer. Finished: it changes nothing any more, and only a true repeat is told that it is done.
//! - The log says under which leadership each session was last heard: nothing here follows from it, but leaders may count
//!   as silence what has passed since the next one began.
//! - Everything is bounded by the highest limits that the cluster has had, and one command does a bounded amount of work:
//!   at most 50 releases, at most 1,000 grants, and the withdrawal of at most the waits of one session. The end of a
//!   run also answers the waiters of its slot, and a pause those of its job, which the length of a queue bounds. So does it bound the waiters
//!   that are passed over for lack of a right. A guard on a shared lock looks at that lock's holders. Only a change of the document's limits looks at the whole state,
//!   and the raise to version 6 at all sessions.
//!
//! An acquire is judged in this order, and the first that fits is the answer:
//! the session is not live (`SessionEnded`) · the ticket is 0 or too large (`BadRequest`) · it is open
//! (the answer again, or `TicketMismatch`) · it is finished (`TicketFinished`, or `TicketMismatch`) · the session's record
//! of tickets is full (`SessionFull`) · and from here on a refusal finishes the ticket: the access
//! document does not allow it (`BadRequest`) · it is a step, and its reservation is gone or another name's
//! (`BadRequest`) · a fenced claim names no resource (`BadRequest`) · the key lives under another class
//! (`ClassMismatch`) · the key is held, cannot be shared at once, and the claim would not wait (`Denied`) · the session
//! (`SessionFull`), the shard or the key's queue (`QuotaExceeded`) has no room · the key has no record, and the state
//! no room for one (`QuotaExceeded`) · a limit of the access document is reached (`QuotaExceeded`) · it is granted or
//! queued.
//!
//! A put is judged in the same order up to the record of tickets, and then: the key is another
//! session's (`OwnedByOther`) · the session has no room for one more (`SessionFull`) · the state has no
//! room for what it adds (`QuotaExceeded`) · it is done, which finishes the ticket as every other answer
//! does.
//!
//! A write is judged in the same order up to the access document, and then: a guard is false (`GuardFailed`) · a key is
//! of the other kind (`BadRequest`) or another session's (`OwnedByOther`) · the session has no room for its new ephemeral keys
//! (`SessionFull`) · the number of lasting keys, their share of the state, the state, or a limit of the access document
//! has no room for what it adds (`QuotaExceeded`) · all its changes are made.
//!
//! A claim of a key to a resource is a command of neither session nor ticket: it is on record · the state has
//! no room for it (`QuotaExceeded`) · it is put on record, and the one not made again for longest goes if
//! there are too many.
//!
//! Applying a command costs what it waits for memory. So what a command touches is small and stands
//! together (one cache line of a key, one of a claim, one of a session), what only reads want stands
//! elsewhere, and nothing is allocated while no record comes or goes.
//!
//! # Reading order
//!
//! 1. The way in: `command`, `machine`.
//! 2. `records`: start with `session`, `locks` and `claims`. They are built from `containers`.
//! 3. `handlers`: the life of a lock is `acquire`, `grant` and `release`, and the end of a session is `ending`.
//! 4. `queries`: `describe` for reads, `news` for watchers, `tenures` for the history.
//! 5. The whole state: `account`, `check`, `digest`, `discard`, `snapshot`, and `restored`, which starts a new cluster
//!    from a backup.
//!
//! The feature `sim` adds `check` and `digest`, which only tests, the simulator and the fuzzers call.
//! The feature `model` also adds a second, naive machine that tests compare this one with.

extern crate alloc;
#[cfg(test)]
extern crate std;

mod account;
#[cfg(any(test, feature = "sim"))]
mod check;
mod command;
mod containers;
#[cfg(any(test, feature = "sim"))]
mod digest;
mod discard;
mod handlers;
mod machine;
#[cfg(any(test, feature = "model"))]
pub mod model;
mod queries;
mod records;
mod restored;
mod snapshot;
#[cfg(test)]
mod tests;
pub mod timings;

pub use command::{Command, CommandRef};
pub use containers::garbage::Garbage;
pub use containers::index::Index;
pub use containers::prefix::with_prefix;
pub use containers::steps::Steps;
pub use handlers::access::{Deed, Named, Tie};
pub use machine::{
    Applied, ApplyError, ClaimView, Counts, Effect, LastingCounts, Machine, NoteAndJobCounts, SessionView,
};
pub use palisade_types::access::Ask;
pub use queries::news::Place;
pub use queries::service::ServiceCounts;
pub use records::access::{InForce, Party};
pub use records::roll::{HEARD_MAX, LEADERSHIPS_MAX, Leadership};
pub use records::tickets::TICKET_MAX;
pub use restored::{EpochLead, FloorError, RESTORE_FLOOR_MAX, Restored, Share};
pub use snapshot::{Restore, SnapshotFault};
