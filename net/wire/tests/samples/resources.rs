//! What version 9 adds: acquires that register their resources.

use palisade_types::{Name, Ticket};
use palisade_wire::{ClaimConflict, Push};

use super::{Message, session};

pub(crate) fn all() -> Vec<(String, Message)> {
    let [key, resource, other] = ["orders", "db", "invoices"].map(|name| Name::new(name).unwrap());
    let conflict = ClaimConflict { session: session(), ticket: Ticket(7), key, resource, keys: 2, other };
    [("push registering", Push::Registering), ("push conflict", Push::Conflict(Box::new(conflict)))]
        .map(|(name, push)| (name.to_owned(), Message::Push(push)))
        .into()
}
