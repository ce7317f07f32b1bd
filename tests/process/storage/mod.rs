//! Data directories: snapshots, repairs, backups and restores.

mod archives;
pub(crate) mod backup;
mod backup_checks;
mod backup_moment;
mod backup_places;
mod identity;
mod lost_files;
mod recovery;
mod recovery_storm;
pub(crate) mod repair;
mod reset;
mod restarts;
mod restore_again;
mod restore_in_place;
mod restore_released;
mod ring;
pub(crate) mod snapshots;
