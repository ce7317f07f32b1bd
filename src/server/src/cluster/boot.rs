//! Writes the BOOT record, which says whom this node has met, through the group's disk.

use palisade_types::Time;
use palisade_wal::DiskResult;

use super::Cluster;
use crate::error::disk_failure;
use crate::exit::fatal;
use crate::group::Group;
use crate::inbox::Owner;
use crate::sockets::Sockets;

impl Cluster {
    /// Writes BOOT, if it has changed.
    pub(crate) fn write_boot(&mut self, group: &mut Group) {
        if let Some(op) = self.members.write() {
            group.disk.start(Owner::Boot, op);
        }
    }

    pub(crate) fn on_boot_written(
        &mut self,
        result: DiskResult,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) {
        if let Err(fault) = result {
            fatal(disk_failure(&fault));
        }
        let was_formed = self.members.is_formed();
        let (next, done) = self.members.on_written();
        if let Some(op) = next {
            group.disk.start(Owner::Boot, op);
        }
        if self.members.is_formed() && !was_formed {
            tracing::info!(
                cluster = %self.members.cluster_identity(),
                "the cluster is formed: all initial members have connected"
            );
        }
        if done {
            self.meet_again(now, sockets, group);
        }
    }
}
