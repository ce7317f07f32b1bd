#![no_std]
//! The wire protocol: frames and messages, as `net/PROTOCOL.md` specifies them. Bytes in, values
//! out, and back; no sockets, no time. Shared by the server, the client and the simulator.
//!
//! Reading a frame never allocates what a length merely claims, and never panics, whatever the
//! bytes. Encoders append to a vector, so that all answers of a turn leave in one buffer.

extern crate alloc;

mod frame;
mod health;
mod hello;
mod history;
mod host;
mod kind;
mod parts;
mod properties;
mod push;
mod query;
mod refusal;
mod reply;
mod request;
mod rows;
mod signed;
mod table;

pub use frame::{Frame, FrameError, Frames, OwnedFrame, encode_peer, take_frame};
pub use health::{overview_with_problems, problems, put_overview_with_problems, put_problems};
pub use hello::{
    ClientHello, Errand, HelloRefused, LogPosition, MAGIC, Member, PeerExtras, PeerHello, ProtocolError,
    RefusedReason, ServerHello, VERSION, VERSION_MAX, VERSION_MIN, VERSION_OF_RELAY, negotiate,
};
pub use host::FILE_TOKENS_MAX;
pub use kind::{Group, Kind};
pub use properties::{Keys, Log, Permission, Shards};
pub use push::{ClaimConflict, Push, WatchEnd};
pub use query::Query;
pub use reply::{decode_reply, encode_reply, encode_signed_reply};
pub use request::{Request, Wait};
pub use signed::signature_of;

use core::time::Duration;

use palisade_types::DecodeError;

/// The longest frame, header included, in bytes.
pub const FRAME_BYTES_MAX: usize = 1 << 20;
/// Bytes of a frame before its body.
pub const HEADER_BYTES: usize = 20;
/// The longest body of any frame, in bytes.
pub const BODY_BYTES_MAX: usize = FRAME_BYTES_MAX - HEADER_BYTES;
/// The longest body of a request, in bytes: the longest write, and some
/// room. A server never buffers more for a client.
pub const REQUEST_BODY_BYTES_MAX: usize = 20 * 1024;
/// The longest body of a push of events, in bytes.
pub const EVENTS_BODY_BYTES_MAX: usize = 64 * 1024;
/// The most bytes of events one push carries.
pub const EVENTS_BYTES_MAX: usize = EVENTS_BODY_BYTES_MAX - push::EVENTS_HEAD_BYTES;
/// The most sessions one renewal names.
pub const RENEW_SESSIONS_MAX: usize = 1_000;
/// The most sessions that one request renews by their tokens.
pub const ATTACH_SESSIONS_MAX: usize = 500;
/// The most tickets that one [`Request::Await`] names.
pub const AWAIT_TICKETS_MAX: usize = 1_000;
/// The longest explaining text in a message, in bytes; longer ones are cut when they are encoded.
pub const TEXT_BYTES_MAX: usize = palisade_types::layout::TEXT_BYTES_MAX;
/// The longest credentials a client shows, in bytes.
pub const CREDENTIALS_BYTES_MAX: usize = 8 * 1024;
/// The most nodes in a list within a message. This bounds the format; a cluster has at most
/// [`palisade_types::members::MEMBERS_MAX`].
pub const LISTED_NODES_MAX: usize = 64;
/// The longest address of a member (`host:port`), in bytes.
pub const ADDRESS_BYTES_MAX: usize = 300;
/// How long a [`Request::Unreached`] holds. Clients repeat it every second.
pub const UNREACHED_HOLDS: Duration = Duration::from_secs(3);

/// A frame that is whole, but not the message it was read as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The kind is another one, or of another group.
    #[error("unexpected {found:?} frame")]
    Unexpected { found: Kind },
    /// The body does not decode.
    #[error("the body of a {kind:?} frame is malformed: {error}")]
    Body {
        /// The frame's kind.
        kind: Kind,
        /// What is wrong with it.
        error: DecodeError,
    },
}
