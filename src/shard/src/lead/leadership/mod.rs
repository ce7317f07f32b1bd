//! Confirming and transferring the leadership, and changing the members.

pub(super) mod confirmation;
pub(crate) mod leftovers;
pub(super) mod members;
pub(super) mod succession;
pub(super) mod transfer;
