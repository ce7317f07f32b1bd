//! What the operator knows, and the waits and checks that all steps share.

use std::collections::BTreeSet;
use std::time::Instant;

use palisade_client::ClientConfig;
use palisade_client::blocking::Client;
use palisade_types::{Rng, shard_of};

use super::backups::Backup;
use super::clients::{Clients, Role};
use super::hosts::{Host, Hosts};
use super::plan::{Step, Way, pick};
use super::resource::{Entries, Resource};
use crate::support::{PATIENCE, until};

pub(super) struct Operator {
    pub(super) clients: Option<Clients>,
    pub(super) hosts: Hosts,
    pub(super) resource: Resource,
    pub(super) random: Rng,
    /// When the present cluster was created. No earlier cluster has answered a request that was made later.
    pub(super) created: Instant,
    /// What the present cluster must have got from its backup.
    pub(super) inherited: Entries,
    pub(super) last_good: Option<Backup>,
    /// The backups whose names are used only once, oldest first.
    pub(super) archive: Vec<Backup>,
    /// The survivor of a move, and the two hosts that were left behind.
    pub(super) old_members: Option<[Host; 3]>,
}

impl Operator {
    /// Forms a cluster, starts the clients, and takes a first backup.
    pub(super) fn begin(shards: u32, random: Rng) -> Operator {
        let mut operator = Operator {
            clients: None,
            hosts: Hosts::new(shards),
            resource: Resource::default(),
            random,
            created: Instant::now(),
            inherited: Entries::new(),
            last_good: None,
            archive: Vec::new(),
            old_members: None,
        };
        operator.hosts.form();
        operator.start_clients();
        operator.until_whole();
        let way = pick(&[Way::Running, Way::Piped], &mut operator.random);
        operator.back_up(way);
        operator
    }

    pub(super) fn take(&mut self, number: usize, step: Step, random: Rng) {
        self.resource.begin_step(number);
        self.random = random;
        match step {
            Step::Backup(way) => self.back_up(way),
            Step::LoseAll(leases) => self.lose_all(leases),
            Step::LoseMajority(leases) => self.lose_majority(leases),
            Step::Redo(leases, first) => self.redo(leases, first),
            Step::FormEmpty(leases) => self.form_empty(leases),
            Step::Move(leases) => self.move_to_new_hosts(leases),
            Step::BootOldHosts => self.boot_old_hosts(),
            Step::CopyAmongAll => self.copy_among_all(),
            Step::CopyWithOneWitness => self.copy_with_one_witness(),
        }
        self.until_whole();
        self.find_last_good();
    }

    /// Stops the clients, and returns how much they have done.
    pub(super) fn end(&mut self) -> String {
        self.clients = None;
        self.resource.check();
        self.resource.summary()
    }

    /// Replaces the clients by new ones that have the members' addresses.
    pub(super) fn start_clients(&mut self) {
        self.clients =
            Some(self.clients_at(self.hosts.members, &[Role::Worker, Role::Keeper, Role::CronJob]));
    }

    pub(super) fn clients_at(&mut self, hosts: [Host; 3], roles: &[Role]) -> Clients {
        let endpoints = self.hosts.endpoints(hosts);
        Clients::start(roles, endpoints, self.hosts.shards, &self.resource, &mut self.random)
    }

    /// Waits for a condition. Fails as soon as a rule is violated or a node exits.
    pub(super) fn until<T>(&mut self, what: &str, mut look: impl FnMut(&Hosts) -> Option<T>) -> T {
        until(what, || {
            self.resource.check();
            self.hosts.check_alive(&[]);
            look(&self.hosts)
        })
    }

    /// Starts nodes that must not run, and waits until each has exited with 78.
    pub(super) fn start_in_vain(&mut self, what: &str, hosts: &[Host]) {
        self.hosts.start(hosts);
        until(&format!("exit status 78 of {what}, on hosts {hosts:?}"), || {
            self.resource.check();
            self.hosts.check_alive(hosts);
            hosts.iter().all(|&host| self.hosts.was_refused(host)).then_some(())
        });
    }

    /// Waits until the clients have got a new grant and made a new write in every shard.
    pub(super) fn until_served(&mut self) {
        let (resource, now) = (self.resource.clone(), Instant::now());
        self.until("every shard serves", |hosts| resource.is_served_since(now, hosts.shards).then_some(()));
    }

    /// The entries that the present cluster must have.
    pub(super) fn acknowledged(&self) -> Entries {
        self.inherited.clone().into_iter().chain(self.resource.entries_since(self.created)).collect()
    }

    /// Waits until a node has applied and synced these entries.
    pub(super) fn until_stored(&mut self, host: Host, entries: &Entries) {
        for shard in 0..self.hosts.shards {
            let last = revisions_in(entries, shard, self.hosts.shards).max().unwrap_or(0);
            self.until(&format!("host {host} has revision {last} of shard {shard}"), |hosts| {
                hosts.revision(host, shard).filter(|revision| *revision >= last)?;
                hosts.status(host, shard).filter(|status| status.durable >= status.applied)
            });
        }
    }

    /// Waits until the cluster serves and all members take part. Fails if an acknowledged write is missing.
    pub(super) fn until_whole(&mut self) {
        self.until_served();
        let entries = self.acknowledged();
        for host in self.hosts.members {
            self.until_stored(host, &entries);
        }
        let mut config = ClientConfig::new(self.hosts.endpoints(self.hosts.members));
        config.call_timeout = PATIENCE;
        let rows = Client::connect(config).expect("a client").list("").expect("a listing");
        let keys = BTreeSet::from_iter(rows.iter().map(|row| row.key.to_string()));
        let lost = Vec::from_iter(entries.iter().filter(|(key, _)| !keys.contains(*key)));
        assert!(lost.is_empty(), "the cluster lacks acknowledged writes: {lost:?}");
    }
}

pub(super) fn revisions_in(entries: &Entries, shard: u32, shards: u32) -> impl Iterator<Item = u64> {
    entries.iter().filter(move |(key, _)| shard_of(key, shards).0 == shard).map(|(_, revision)| *revision)
}
