//! Identifiers, names, time and encoding, which all other types build on.

pub mod address;
pub mod codec;
pub(crate) mod diagnostic;
pub mod hash;
pub mod ids;
pub mod layout;
pub mod lease_clock;
pub mod name;
pub mod random;
pub(crate) mod sort;
pub mod time;
pub mod value;
