//! The steps in which a cluster is lost and restored.

use std::time::Instant;

use rustix::process::Signal;

use super::backups::Backup;
use super::clients::{Role, TTL};
use super::hosts::{HOSTS, Host};
use super::operator::Operator;
use super::plan::{FirstFile, Leases, Way, pick, shuffled};

impl Operator {
    pub(super) fn lose_all(&mut self, leases: Leases) {
        self.end_members(Signal::KILL);
        self.restore_last_good(leases);
    }

    pub(super) fn lose_majority(&mut self, leases: Leases) {
        self.save_survivor();
        self.restore_last_good(leases);
    }

    pub(super) fn redo(&mut self, leases: Leases, first: FirstFile) {
        self.back_up(Way::RunningForced);
        // Clients see fences that no backup has.
        self.until_served();
        self.end_members(Signal::KILL);
        let first = match first {
            FirstFile::Older => pick(&self.archive, &mut self.random),
            FirstFile::Same => self.find_last_good(),
        };
        self.restore(&first, leases);
        self.until_whole();
        let good = self.back_up_wrong_cluster();
        self.end_members(Signal::TERM);
        self.restore(&good, leases);
    }

    pub(super) fn form_empty(&mut self, leases: Leases) {
        self.back_up(Way::RunningForced);
        self.until_served();
        self.end_members(Signal::KILL);
        // An empty cluster knows of no earlier fence, so only a pinned client would be safe with it.
        self.clients = None;
        self.hosts.form();
        self.back_up_wrong_cluster();
        self.end_members(Signal::TERM);
        self.restore_last_good(leases);
    }

    pub(super) fn move_to_new_hosts(&mut self, leases: Leases) {
        let old @ [survivor, ..] = self.save_survivor();
        let spare = Vec::from_iter(HOSTS.into_iter().filter(|host| !old.contains(host)));
        self.hosts.members = [survivor, spare[0], spare[1]];
        self.hosts.members.sort_unstable();
        self.old_members = Some(old);
        self.restore_last_good(leases);
        // The clients with the old endpoints run until the new cluster serves.
        self.until_served();
        self.start_clients();
    }

    /// The two old hosts are a majority of the old cluster, and only the survivor's address tells them of the restore.
    pub(super) fn boot_old_hosts(&mut self) {
        let Some(old) = self.old_members.take() else { return };
        let _forgotten = self.clients_at(old, &[Role::CronJob; 3]);
        self.start_in_vain("the old hosts", &old[1..]);
        // They must remember the verdict while they cannot reach the successor.
        self.hosts.end(&old[..1], Signal::TERM);
        self.start_in_vain("the restarted old hosts", &old[1..]);
        self.hosts.start(&old[..1]);
    }

    fn end_members(&mut self, signal: Signal) {
        self.hosts.end(&self.hosts.members.clone(), signal);
    }

    /// Kills two nodes, and backs up the third. Returns the members, with the survivor first.
    fn save_survivor(&mut self) -> [Host; 3] {
        let (members, entries) = (shuffled(self.hosts.members, &mut self.random), self.acknowledged());
        self.until_stored(members[0], &entries);
        self.hosts.end(&members[1..], Signal::KILL);
        self.hosts.end(&members[..1], Signal::TERM);
        let is_forced = self.random.per_mille(500);
        self.back_up_offline(members[0], is_forced, entries);
        members
    }

    fn restore_last_good(&mut self, leases: Leases) {
        let good = self.find_last_good();
        self.restore(&good, leases);
    }

    /// Restores and starts all members. No node of the old cluster may be running.
    fn restore(&mut self, backup: &Backup, leases: Leases) {
        if leases == Leases::Dropped {
            self.clients = None;
        }
        // The host that waits is not always the first, so the commands run in different seconds.
        let waiting = pick(&self.hosts.members, &mut self.random);
        for host in self.hosts.members {
            let wait = match leases == Leases::Awaited && host == waiting {
                true => format!("--wait {}ms", TTL.as_millis()),
                false => "--no-wait".to_owned(),
            };
            self.hosts.run(&format!("{} {wait} {}", backup.read_by("restore"), self.hosts.wipe(host)));
        }
        (self.created, self.inherited) = (Instant::now(), backup.entries.clone());
        self.hosts.start(&self.hosts.members.clone());
        if self.clients.is_none() {
            self.start_clients();
        }
    }
}
