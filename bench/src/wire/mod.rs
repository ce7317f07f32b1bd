//! The generator's side of the protocol, made to cost little of the machine that it shares with the servers: one
//! thread around one epoll set, requests encoded once and patched, replies read only as far as needed.

pub(crate) mod connect;
mod part;
pub(crate) mod peek;
mod poller;
pub(crate) mod stream;
pub(crate) mod template;

pub(crate) use part::Part;
pub(crate) use poller::{Handler, Outbox, Poller, Turn};

use crate::error::{BenchError, Result};

/// For keys and tokens that no other run uses.
pub(crate) fn random() -> Result<u128> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|e| BenchError::Clients(format!("no random numbers: {e}")))?;
    Ok(u128::from_le_bytes(bytes))
}
