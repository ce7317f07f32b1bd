//! Fenced resources: files, ledgers, signatures, and the recipes for other stores.

mod file;
#[cfg(feature = "redb")]
mod gate;
#[cfg(feature = "redb")]
mod recipes;
#[cfg(all(feature = "redb", feature = "signed"))]
mod signed;
#[cfg(feature = "redb")]
mod takeover;
