//! Which cluster a client connects to, and with which credentials.

pub(crate) mod addresses;
pub(crate) mod choice;
pub(crate) mod config;
pub(crate) mod credentials;
pub(crate) mod environment;
pub(crate) mod fixtures;
pub(crate) mod pin;
