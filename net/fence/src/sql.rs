//! SQL statements that check fences for data in PostgreSQL or SQLite. The statements are tested against both databases.
//!
//! Prefer the migration that `palisade sql` prints (`docs/fencing/postgres.md`). It takes the fence as one string, lets a
//! table refuse unchecked writes, and runs the transactions of one holder concurrently. Both can share a database.
//!
//! Run [`POSTGRES_ADMIT`] or [`SQLITE_ADMIT`] in the same transaction as the write. The parameters are the key, the
//! barrier and the epoch, in that order. If the statement affects one row, the fence is admitted. If it affects no row,
//! the fence is superseded, and you must roll back. The row stays locked until the transaction ends, so no other write
//! for the same key can come in between.
//!
//! Run [`POSTGRES_BEGIN`] or [`SQLITE_BEGIN`] to make an operation take effect only once. The parameters are the
//! resource, the operation ID and the epoch. If the statement affects no row, the operation was already done.
//!
//! ```
//! use palisade_fence::{Fence, sql};
//!
//! let mut db = rusqlite::Connection::open_in_memory()?;
//! db.execute_batch(sql::SQLITE_TABLES)?;
//! let fence: Fence = "orders@8/8".parse()?;
//! let (epoch, barrier) = sql::numbers(&fence);
//! let tx = db.transaction()?;
//! if tx.execute(sql::SQLITE_ADMIT, (fence.key().as_str(), barrier, epoch))? == 0 {
//!     return Err("the fence is superseded".into());
//! }
//! // Make the protected writes in `tx` here.
//! tx.commit()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use palisade_types::Fence;

/// Returns `(epoch, barrier)` as signed integers for binding; both are below 2^63. Note that the `ADMIT`
/// statements take the barrier first.
pub fn numbers(fence: &Fence) -> (i64, i64) {
    (fence.epoch().0.cast_signed(), fence.barrier().0.cast_signed())
}

/// The PostgreSQL statements that create the floor and operation tables. Run them when you set up the database.
pub const POSTGRES_TABLES: &str = "
CREATE TABLE IF NOT EXISTS palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL);
CREATE TABLE IF NOT EXISTS palisade_operation (
    resource text, id text, epoch bigint NOT NULL, done_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (resource, id));";

/// The PostgreSQL statement that checks a fence and raises the floor. Run it in each write's transaction, with the key,
/// barrier and epoch as parameters. Roll back if it affects no row.
pub const POSTGRES_ADMIT: &str = "
INSERT INTO palisade_floor AS f (key, floor) VALUES ($1, $2)
ON CONFLICT (key) DO UPDATE SET floor = greatest(f.floor, excluded.floor) WHERE f.floor <= $3";

/// The PostgreSQL statement that records an operation that must not repeat. Run it in the write's transaction, with the
/// resource, operation ID and epoch as parameters. Skip the write if it affects no row.
pub const POSTGRES_BEGIN: &str = "
INSERT INTO palisade_operation (resource, id, epoch) VALUES ($1, $2, $3)
ON CONFLICT (resource, id) DO NOTHING";

/// The SQLite statements that create the floor and operation tables. Run them when you set up the database. The tables
/// are not `STRICT`, because SQLite before 3.37 cannot read a database that has a strict table.
pub const SQLITE_TABLES: &str = "
CREATE TABLE IF NOT EXISTS palisade_floor (
    key TEXT PRIMARY KEY NOT NULL, floor INTEGER NOT NULL CHECK (typeof(floor) = 'integer'));
CREATE TABLE IF NOT EXISTS palisade_operation (
    resource TEXT NOT NULL, id TEXT NOT NULL, epoch INTEGER NOT NULL CHECK (typeof(epoch) = 'integer'),
    done_at TEXT NOT NULL DEFAULT current_timestamp, PRIMARY KEY (resource, id));";

/// The SQLite statement that checks a fence and raises the floor. Run it in each write's transaction, with the key,
/// barrier and epoch as parameters. Roll back if it affects no row.
pub const SQLITE_ADMIT: &str = "
INSERT INTO palisade_floor (key, floor) VALUES (?1, ?2)
ON CONFLICT (key) DO UPDATE SET floor = max(floor, excluded.floor) WHERE floor <= ?3";

/// The SQLite statement that records an operation that must not repeat. Run it in the write's transaction, with the
/// resource, operation ID and epoch as parameters. Skip the write if it affects no row.
pub const SQLITE_BEGIN: &str = "
INSERT INTO palisade_operation (resource, id, epoch) VALUES (?1, ?2, ?3)
ON CONFLICT (resource, id) DO NOTHING";
