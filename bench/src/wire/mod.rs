//! The generator's side of the protocol, made to cost little of the machine that it shares with the servers: one
//! thread around one epoll set, requests encoded once and patched, replies read only as far as needed.

pub(crate) mod connect;
mod part;
pub(crate) mod peek;
mod poller;
pub(crate) mod stream;
pub(crate) mod template;

use std::sync::OnceLock;

pub(crate) use part::Part;
pub(crate) use poller::{Handler, Outbox, Poller, Turn};

use crate::error::{BenchError, Result};

static KEY_PREFIX: OnceLock<String> = OnceLock::new();

/// Puts all keys and resources of this process under a prefix. It is global, so that no part of a run can miss it.
pub(crate) fn set_key_prefix(prefix: &str) {
    KEY_PREFIX.get_or_init(|| prefix.to_owned());
}

/// It comes before a key's name, and does not count toward the length that a run asks for.
pub(crate) fn key_prefix() -> &'static str {
    KEY_PREFIX.get().map_or("", String::as_str)
}

/// For keys and tokens that no other run uses.
pub(crate) fn random() -> Result<u128> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|e| BenchError::Clients(format!("no random numbers: {e}")))?;
    Ok(u128::from_le_bytes(bytes))
}
