#![no_std]
//! One Raft group wired to its log and its state machine, without I/O.
//!
//! A [`Shard`] is what production and the simulator both run: [`Input`]s in, [`Actions`] out, time
//! as an argument. It knows no socket, no file, no clock and no thread.
//!
//! Read `shard.rs`, `turn.rs` and `apply.rs` first. They drive `lead/`, which exists while this node leads, and
//! `replica/`, which every node has. `reads/` and `watch/` serve clients at any node, if `health.rs` lets them.
//! `roster.rs`, `formation.rs`, `starts.rs`,
//! `high_water.rs` and `admission_queue.rs` decide which peers and clients a driver lets in.
//!
//! What it holds to:
//! - An answer that says something took effect leaves only from apply, found by index *and* term.
//! - A renewal, a read or an attachment is answered only after a confirmation of the leadership that
//!   began after it arrived; but reads that ask for less: `reads/`. A node that does not lead asks the
//!   leader how new its answer must be (`reads/follower.rs`).
//! - The first renewal of a session under a leadership is acknowledged only once an entry of that leadership says that the
//!   session was heard, and is applied. So who was not heard since a leadership began has been silent since.
//! - The end of a session is proposed only by a leader that has applied an entry of its own term,
//!   was confirmed after the session fell due, and holds no unanswered renewal of it; nothing decided
//!   in one leadership is proposed in another.
//! - Nothing is acknowledged before the log says it is durable: Raft holds back every message that
//!   would claim it.

extern crate alloc;
#[cfg(test)]
extern crate std;

mod action;
pub mod admission_queue;
mod announcement;
mod apply;
mod config;
mod counters;
mod foreign;
pub mod formation;
mod health;
mod high_water;
pub mod history;
mod input;
pub mod kin;
mod lead;
pub mod peer_codec;
mod pins;
mod reads;
mod refusals;
mod rejoin;
mod replica;
mod request;
mod restored;
pub mod roster;
mod shard;
mod split_writes;
pub mod starts;
mod status;
mod table;
mod turn;
mod watch;

pub use action::{Actions, Deposal, Note, Passed, Stage, Stop};
pub use announcement::Announcement;
pub use config::{Founding, ShardConfig};
pub use counters::Counters;
pub use formation::{Formation, PeerDecision, Stranger};
pub use input::{CoreId, DrainId, Input, SLOT_BITS};
pub use palisade_machine::{Machine, Restored, timings};
pub use pins::PinMessage;
pub use rejoin::RejoinTokens;
pub use replica::access::{MeterPage, REVOKED_WITHIN};
pub use replica::agreement::{Compared, StateReport};
pub use replica::fitness::{Acceptance, Fact, Profile, Unfit};
pub use replica::lag::LAG_MAX;
pub use replica::reports::{HealthReport, Stamp};
#[cfg(any(test, feature = "sim"))]
pub use replica::snapshot::load::read_state;
pub use replica::snapshot::load::{StateError, StateLoader};
pub use replica::versions::version_needed;
pub use restored::{
    Contents, FirstState, FirstStates, Restoration, RestoreError, check_growth, first_state, lead_of,
};
pub use shard::Shard;
pub use split_writes::SplitWrites;
pub use starts::{Astray, Showing};
pub use watch::{WatchConfig, WatchCounters};
