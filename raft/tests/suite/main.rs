//! Tests of the Raft crate from outside: rules of the paper, scripted scenarios, quorum arithmetic,
//! and random schedules, all on one small cluster in memory.

mod announcements;
mod cluster;
mod contradictions;
mod doubts;
mod elections;
mod faults;
mod judge;
mod leases;
mod leaving;
mod members;
mod paper;
mod promises;
mod quorum;
mod random;
mod reads;
mod repair;
mod script;
mod slow_disks;
mod snapshots;
mod timed;
mod topology;
mod transfer;
