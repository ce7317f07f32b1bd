//! Runs a user's command under a lock, a leadership or a key, and ends it before that is lost
//! (docs/internals/clients.md).

pub(crate) mod answers;
pub(crate) mod bound;
pub(crate) mod child;
pub(crate) mod endpoints;
mod grant;
pub(crate) mod hold;
pub(crate) mod interrupt;
pub(crate) mod launch;
pub(crate) mod leftovers;
mod loss;
pub(crate) mod note_socket;
pub(crate) mod place;
pub(crate) mod run;
mod senders;
pub(crate) mod signals;
pub(crate) mod supervisor;
pub(crate) mod terminal;
