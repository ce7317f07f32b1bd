//! What the shard has to say to the operator: lines of the log, and the reasons to end the process.

use std::path::Path;

use palisade_os::clock;
use palisade_shard::{Note, Stop};

use super::Group;
use crate::disk::Shortage;
use crate::exit::{fatal, outdated, start_again};
use crate::repair;

impl Group {
    pub(super) fn end_process(&self, stop: &Stop) -> ! {
        match stop {
            Stop::Version { .. } => outdated(&stop.to_string()),
            Stop::Lacking(_) => outdated(&how_to_save(stop, &self.dir)),
            Stop::Differs { .. } => {
                let given_up = repair::give_up(&self.dir, &self.identity, self.id, &stop.to_string());
                match given_up {
                    Ok(()) => start_again(&format!("{stop}. At its next start the others make it whole")),
                    Err(error) => fatal(&format!("{stop}. It could not be marked for a repair: {error}")),
                }
            }
            Stop::Split { .. } | Stop::Disk(_) | Stop::Apply(_) => fatal(&stop.to_string()),
        }
    }

    pub(super) fn log(&mut self, note: &Note) {
        let node = self.identity.node;
        match note {
            Note::Leading { term } => tracing::info!(%node, %term, "leading"),
            Note::Serving { term, sessions } => {
                tracing::info!(%node, %term, sessions, "serving as the leader")
            }
            Note::HandingOver { to, why: Some(why) } => {
                let (to, reason) = (to.map(|node| node.0), why.word());
                tracing::warn!(%node, ?to, reason, "handing the leadership over, because {}", why.text());
            }
            Note::HandingOver { to, why: None } => {
                tracing::info!(%node, to = ?to.map(|node| node.0), "handing the leadership over");
            }
            Note::DiskFull => {
                let Shortage { needed, free } = self.disk.shortage();
                tracing::error!(
                    %node,
                    dir = %self.dir.display(),
                    free_bytes = free,
                    needed_bytes = needed,
                    "the disk is full: what frees something still passes, the rest is refused unless others have room. Make \
                     room there, and all goes on by itself"
                );
            }
            Note::DiskHasRoom => tracing::info!(%node, "the disk has room again"),
            Note::Suspecting { leader } => {
                tracing::info!(%node, %leader, "the leader is silent or its connection has ended; asking the others");
            }
            Note::Outrun { ms } => {
                let dir = self.dir.display();
                tracing::warn!(%node, %dir, ms, "stepping down: this disk has not finished a write that the others have");
            }
            Note::HandOverGivenUp => {
                tracing::warn!(%node, "nobody has taken the leadership over; leading on")
            }
            Note::Deposed { term } => tracing::info!(%node, %term, "no longer leading"),
            Note::Following { leader, term } => {
                tracing::info!(%node, %leader, %term, "following");
            }
            Note::SessionLost { session, cause, owner, keys } => {
                self.endings.note(clock::now(), node, (*session, *cause), owner.as_deref(), keys);
            }
            Note::SessionEnded { session, cause } => {
                tracing::debug!(%node, %session, %cause, "a session is over")
            }
            Note::SnapshotTaken(id) => {
                tracing::info!(%node, last = %id.last, bytes = id.bytes, "a snapshot is durable");
            }
            Note::SnapshotInstalled(id) => {
                tracing::info!(%node, last = %id.last, bytes = id.bytes, "the leader's snapshot is installed");
            }
            Note::BackupBegun { last } => {
                tracing::info!(%node, %last, "a client takes a backup of the cluster");
            }
            Note::SnapshotGivenUp { last, why } => {
                tracing::warn!(%node, %last, why, "a snapshot came to nothing; another is taken later");
            }
            Note::SnapshotUnreadable { last, fault } => {
                tracing::error!(%node, %last, %fault, "the newest snapshot cannot be read; another is taken");
            }
            Note::Repaired { last } => {
                tracing::info!(%node, %last, "the repair is over: this replica is whole, votes and counts again");
            }
            Note::Members(members) => {
                let of =
                    |m: &palisade_types::MemberRecord| format!("{}={} ({:?})", m.node, m.address, m.suffrage);
                let members: Vec<String> = members.nodes().iter().map(of).collect();
                tracing::info!(%node, members = members.join(", "), "the members are these from here on");
            }
            Note::Stalled { ms } => tracing::warn!(%node, ms, "this node was held up; sessions are credited"),
        }
    }
}

/// What may be nowhere else, and how an operator gets it out of the directory.
fn how_to_save(stop: &Stop, dir: &Path) -> String {
    let dir = dir.display().to_string().replace('\'', r"'\''");
    format!(
        "{stop}. Some member has probably been started from an old copy of its directory. Nothing was cut off here: save it \
         before anything else with `palisade backup --offline '{dir}' FILE`, of which `palisade restore` makes a new cluster"
    )
}
