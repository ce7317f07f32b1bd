#![no_std]
//! The client's logic without I/O: who leads, when to renew, what to retry, and when a session counts as lost.
//!
//! There are three kinds of client. A [`Router`] has sessions, locks and reads. An [`upstream::Upstream`] carries the
//! requests of a proxy. [`Watches`] follows any number of watches. Each owns a `Channel` (`channel.rs`), the one layer
//! that connects, and the tokio client and the simulator drive all three through [`Driven`].
//!
//! Rules kept here (docs/start/concepts.md explains sessions and leases):
//! - A lease runs from when the acknowledged renewal, or the *first* attempt at the open, was sent. A new connection,
//!   an attach, or an answer to anything else does not lengthen it.
//! - A session whose deadline passes is lost, with all its claims, before anything else that has arrived is looked at.
//!   It is never silently replaced.
//! - Every ticket that is drawn is finished in the end: it is granted and released, refused, or given up by a release
//!   that is retried until it is answered or the session is over. A put or delete is done once, whenever its answer comes.
//! - Whatever is unanswered when a link breaks is sent again on the next one, under the same ticket or token, which
//!   makes that harmless.

extern crate alloc;

mod api;
mod channel;
mod config;
mod io;
mod members;
mod observe;
mod retry;
mod router;
pub mod scatter;
mod timeouts;
mod timers;
pub mod upstream;
pub mod waits;
mod watch;

pub use api::{
    AcquireSpec, CallId, CallRequest, ClaimId, ClaimResult, Conflict, Event, Home, LostReason, OnceSpec,
    ReadFrom, SessionHandle, SessionSpec, WriteId, WriteSpec,
};
pub use config::{CoreConfig, Layout, NoEndpoints, SideLinks};
pub use io::{Driven, ExceededRate, Input, LinkError, LinkId, LinkRole, Output, Relay};
pub use members::Learned;
pub use observe::{Leader, NotAnElection, Observed, Observer};
pub use palisade_wire::Query;
pub use router::{Router, margin};
pub use watch::{
    Listing, NoteItem, WatchError, WatchEvent, WatchFrom, WatchId, WatchItem, WatchNews, Watches,
    watched_shards,
};
