//! What the shard has to say to the operator: lines of the log, and the reasons to end the process.

use std::path::Path;

use palisade_os::clock;
use palisade_shard::{Deposal, Note, Stop};
use palisade_types::{Diagnostic, Explain, NodeId, Term};
use palisade_wal::DiskFault;

use super::Group;
use crate::disk::Shortage;
use crate::exit::{fatal, outdated, start_again};
use crate::repair;

impl Group {
    pub(super) fn end_process(&self, stop: &Stop) -> ! {
        match stop {
            Stop::Version { .. } => outdated(stop),
            Stop::Lacking(_) => outdated(how_to_save(stop, &self.dir)),
            Stop::Differs { .. } => {
                let given_up = repair::give_up(&self.dir, &self.identity, self.id, &stop.to_string());
                match given_up {
                    Ok(()) => start_again(
                        stop.hint("restart the node, which will then fetch the state from the leader"),
                    ),
                    Err(error) => {
                        fatal(stop.append(error.context(", and the node could not be marked for repair")))
                    }
                }
            }
            Stop::Disk(fault) => fatal(crate::error::disk_failure(fault)),
            Stop::Split { .. } | Stop::Apply(_) => fatal(stop),
        }
    }

    pub(super) fn log(&mut self, note: &Note) {
        let node = self.identity.node;
        match note {
            Note::Leading { term } => tracing::info!(%node, %term, "leading"),
            Note::Serving { term, sessions } => {
                tracing::info!(%node, %term, sessions, "serving as the leader")
            }
            Note::WaiterSkipped { key, session, owner } => {
                let (key, owner) = (key.as_str(), owner.as_deref());
                tracing::info!(%node, key, %session, owner, "skipped a waiter that did not accept its turn in time");
            }
            Note::HandingOver { to, why: Some(why) } => {
                let (to, reason) = (to.map(|node| node.0), why.word());
                tracing::warn!(%node, ?to, reason, "transferring leadership because {}", why.text());
            }
            Note::HandingOver { to, why: None } => {
                tracing::info!(%node, to = ?to.map(|node| node.0), "transferring leadership");
            }
            Note::DiskFull => {
                let Shortage { needed, free } = self.disk.shortage();
                let text = "the disk is full: unless enough other nodes have space, only requests that free \
                            something are accepted"
                    .hint("free disk space, and this node will resume automatically");
                tracing::error!(
                    %node,
                    dir = %self.dir.display(),
                    free_bytes = free,
                    needed_bytes = (needed > 0).then_some(needed),
                    "{text}"
                );
            }
            Note::DiskHasRoom => tracing::info!(%node, "the disk has free space again"),
            Note::Suspecting { leader } => {
                tracing::info!(
                    %node,
                    %leader,
                    "the leader is silent or disconnected; checking with the other nodes"
                );
            }
            Note::HandOverGivenUp => {
                tracing::warn!(%node, "the leadership transfer timed out; this node remains the leader")
            }
            Note::Deposed { term, why } => log_deposal(node, *term, *why),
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
                tracing::info!(%node, last = %id.last, bytes = id.bytes, "saved a snapshot");
            }
            Note::SnapshotInstalled(id) => {
                tracing::info!(
                    %node,
                    last = %id.last,
                    bytes = id.bytes,
                    "installed a snapshot from the leader"
                );
            }
            Note::BackupBegun { last } => {
                tracing::info!(%node, %last, "a client started a backup");
            }
            Note::SnapshotGivenUp { last, why } => {
                let why = why.to_string();
                tracing::warn!(%node, %last, why, "discarded a snapshot; another will be taken later");
            }
            Note::SnapshotUnreadable { last, fault } => {
                tracing::error!(%node, %last, %fault, "cannot read the newest snapshot; taking another");
                // A process that is short of memory or descriptors says nothing about the disk.
                if !matches!(fault, DiskFault::Io { errno: libc::EMFILE | libc::ENFILE | libc::ENOMEM, .. }) {
                    self.damage = Some(format!("the newest snapshot is unreadable: {fault}"));
                }
            }
            Note::Repaired { last } => {
                tracing::info!(
                    %node,
                    %last,
                    "the repair is complete: this node votes and counts toward the quorum again"
                );
            }
            Note::Members(members) => {
                let of =
                    |m: &palisade_types::MemberRecord| format!("{}={} ({:?})", m.node, m.address, m.suffrage);
                let members: Vec<String> = members.nodes().iter().map(of).collect();
                tracing::info!(%node, members = members.join(", "), "using this cluster membership");
            }
            Note::Stalled { ms } => {
                tracing::warn!(
                    %node,
                    ms,
                    "this node stalled; session leases are extended by the length of the stall"
                )
            }
        }
    }
}

fn log_deposal(node: NodeId, term: Term, why: Deposal) {
    let cause = match why {
        Deposal::Transferred => {
            return tracing::info!(%node, %term, "no longer leading: leadership was transferred");
        }
        Deposal::Removed => {
            return tracing::info!(%node, %term, "no longer leading: this node is no longer a voter");
        }
        Deposal::NoQuorum => "no majority of the voters answered within an election timeout",
        Deposal::Replaced => "other voters had not heard from this node in time, and began an election",
    };
    let why = cause.hint("look for pauses of the hosts, and for lost packets");
    tracing::warn!(%node, %term, "no longer leading: {why}");
}

/// What may be nowhere else, and how an operator gets it out of the directory.
fn how_to_save(stop: &Stop, dir: &Path) -> Diagnostic {
    let dir = dir.display().to_string().replace('\'', r"'\''");
    stop.append(
        ". A member was probably started from an old copy of its data directory. This \
         node's log is unchanged",
    )
    .hint(format!(
        "before you do anything else, run `palisade backup --offline '{dir}' FILE`; `palisade restore` can \
         create a new cluster from that backup"
    ))
}
