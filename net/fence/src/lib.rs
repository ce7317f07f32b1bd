//! Fencing token checks for a resource that is protected by a Palisade lock.
//!
//! Use this crate in the code that applies writes, to reject writes from a lock holder that has been replaced. The
//! crate needs no async runtime and no network. To take locks, use the `palisade-client` crate.
//!
//! # How fencing works
//! A lock service cannot stop a process that is paused for longer than its lease, wakes up, and then writes. Every
//! Palisade grant therefore carries a fencing token, a [`Fence`] of the form `key@epoch/barrier`.
//!
//! The resource stores one number per key, called the *floor*. A new holder first *takes over*, which raises the floor
//! to its barrier and shuts out all older holders. A write only checks: it passes if `barrier <= floor <= epoch`. The
//! first takeover also ties the resource to the fence's cluster.
//!
//! ```
//! use palisade_fence::{Failed, Fence, Record};
//!
//! let cluster = "77b1c0de00c0ffee".parse()?;
//! let zombie = "reports/daily@7/7".parse::<Fence>()?.in_cluster(cluster);
//! let successor = "reports/daily@8/8".parse::<Fence>()?.in_cluster(cluster);
//! let record = Record::default().take_over(&successor)?.unwrap();
//! assert!(matches!(record.admit(&zombie, None, 0), Err(Failed::Refused(_))));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Fences of different keys cannot be compared, so [`Fence`] does not support `<` or `>`:
//!
//! ```compile_fail
//! # use palisade_fence::Fence;
//! fn newer(a: &Fence, b: &Fence) -> bool {
//!     a > b
//! }
//! ```
//!
//! # Where to start
//! | Your resource | Use |
//! |---|---|
//! | A PostgreSQL, MySQL or SQLite database | The migration that `palisade sql` prints, which needs no crate |
//! | A local file | [`FencedFile`] |
//! | A store with compare-and-swap, such as an object store | [`Record`] |
//! | Anything that only one process writes to | A [`FenceGate`] in that process |
//! | A service that cannot check fences | `palisade gate`, as the service's only writer |
//!
//! If the cluster signs its fences, a [`Verifier`] detects forged fences, and [`FenceGate::require_signed`] makes
//! verification mandatory.
//!
//! An [`OperationId`] makes a retried operation take effect only once, even if a successor retries it with a newer
//! fence.
//!
//! The manual's page `docs/fencing/overview.md` explains fencing in full, including what a fence does not guarantee.
//!
//! # Cargo features
//! Both features are enabled by default.
//!
//! - `redb` provides [`RedbLedger`], a durable ledger in one file.
//! - `signed` provides [`Verifier`] and the other types for signed fences.

#![warn(missing_docs)]

#[cfg(feature = "redb")]
mod clock;
mod error;
mod file;
mod gate;
#[cfg(feature = "signed")]
mod keys;
mod ledger;
mod operation;
mod place;
mod record;
#[cfg(feature = "redb")]
mod redb_ledger;
mod rule;
mod shown;
#[cfg(feature = "signed")]
mod signed;
#[cfg(feature = "redb")]
mod store;

pub use error::{Failed, FileError, RecordError};
pub use file::{FencedFile, Written};
pub use gate::{FenceGate, Once, Undone};
#[cfg(feature = "signed")]
pub use keys::{KeyError, PublicKey, SigningKey};
pub use ledger::Ledger;
pub use operation::{Begun, OperationId, Past};
pub use palisade_types::name::{Name, NameError};
pub use palisade_types::{
    ClusterIdentity, ClusterIdentityError, Diagnostic, Epoch, Explain, Fence, FenceError, Floor, Key,
    Refused, Signature, SignedFence,
};
pub use record::{Record, Step};
#[cfg(feature = "redb")]
pub use redb_ledger::{LedgerError, NotLowered, RedbLedger};
pub use rule::FenceState;
pub use shown::Shown;
#[cfg(feature = "signed")]
pub use signed::{DOMAIN, NoKeys, Signer, Unverified, VerifiedFence, Verifier, message};
