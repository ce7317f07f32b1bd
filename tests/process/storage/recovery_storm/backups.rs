//! Taking backups, and finding the last good one again.

use rustix::process::Signal;
use serde_json::Value;

use super::hosts::{Host, Hosts};
use super::operator::{Operator, revisions_in};
use super::plan::{Way, pick};
use super::resource::Entries;
use crate::storage::backup::lines;

/// The name that every `--force` writes to.
const NIGHTLY: &str = "nightly";

#[derive(Clone)]
pub(super) struct Backup {
    name: String,
    /// What the cluster had acknowledged when the backup began.
    pub(super) entries: Entries,
    /// The output of `--verify`, which identifies the backup under any name.
    contents: Vec<Value>,
}

impl Backup {
    /// The start of a shell line in which this command of `palisade` reads the backup.
    pub(super) fn read_by(&self, command: &str) -> String {
        reading(&self.name, command)
    }
}

fn reading(name: &str, command: &str) -> String {
    match name.ends_with(".gz") {
        true => format!("gunzip <{name} | palisade {command} -"),
        false => format!("palisade {command} {name}"),
    }
}

/// A line for each shard, or the error if the backup cannot be restored.
fn verify(hosts: &Hosts, name: &str) -> Result<Vec<Value>, String> {
    let end = hosts.attempt(&reading(name, "--json backup --verify"));
    if end.code != Some(0) {
        return Err(end.stderr);
    }
    let mut shards = lines(&end);
    shards.iter_mut().for_each(|shard| shard["file"] = Value::Null);
    Ok(shards)
}

impl Operator {
    pub(super) fn back_up(&mut self, way: Way) {
        let (name, entries) = (self.unused_name(), self.acknowledged());
        let (name, script) = match way {
            Way::Running => (name.clone(), format!("palisade backup {name}")),
            Way::RunningForced => (NIGHTLY.to_owned(), format!("palisade backup --force {NIGHTLY}")),
            Way::Piped => (format!("{name}.gz"), format!("palisade backup - | gzip >{name}.gz")),
            Way::Offline | Way::OfflineForced => {
                let host = pick(&self.hosts.members, &mut self.random);
                self.until_stored(host, &entries);
                self.hosts.end(&[host], Signal::TERM);
                self.back_up_offline(host, way == Way::OfflineForced, entries);
                return self.hosts.start(&[host]);
            }
        };
        self.hosts.run(&script);
        self.accept(name, entries);
    }

    /// Backs up a stopped node, which has stored these entries.
    pub(super) fn back_up_offline(&mut self, host: Host, is_forced: bool, entries: Entries) {
        if is_forced {
            let end = self.hosts.attempt(&format!("palisade backup --offline node-{host} --force {NIGHTLY}"));
            if end.code == Some(0) {
                return self.accept(NIGHTLY.to_owned(), entries);
            }
            // With several shards the command adds to a directory, and so refuses the directory of another cluster.
            assert!(end.stderr.contains("not a backup of this node's cluster"), "{}", end.stderr);
            self.find_last_good();
        }
        let name = self.unused_name();
        self.hosts.run(&format!("palisade backup --offline node-{host} {name}"));
        self.accept(name, entries);
    }

    /// The nightly job runs against a cluster that lacks the data. Returns the good backup, which must have survived.
    pub(super) fn back_up_wrong_cluster(&mut self) -> Backup {
        // The second run replaces the wrong cluster's own backup.
        for _ in 0..self.random.between(1, 2) {
            self.hosts.run(&format!("palisade backup --force {NIGHTLY}"));
        }
        self.find_last_good()
    }

    fn unused_name(&self) -> String {
        format!("backup-{}", self.archive.len())
    }

    /// Checks a new backup, which becomes the last good one. Its keys are compared one by one if it is restored.
    fn accept(&mut self, name: String, entries: Entries) {
        let contents = verify(&self.hosts, &name).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(contents.len(), self.hosts.shards as usize, "{contents:?}");
        for (line, shard) in contents.iter().zip(0..) {
            let revisions = || revisions_in(&entries, shard, self.hosts.shards);
            let (count, last) = (revisions().count() as u64, revisions().max());
            assert!(
                line["lasting_keys"].as_u64() >= Some(count),
                "{name} lacks some of {count} acknowledged keys, up to revision {last:?}: {line}"
            );
        }
        let backup = Backup { name, entries, contents };
        if backup.name != NIGHTLY {
            self.archive.push(backup.clone());
        }
        self.last_good = Some(backup);
    }

    /// Fails unless the last good backup is intact, under its own name or as a renamed nightly backup.
    pub(super) fn find_last_good(&mut self) -> Backup {
        let good = self.last_good.as_mut().expect("the storm begins with a backup");
        let renamed = (1..).map(|n| format!("{NIGHTLY}.kept-{n}"));
        let mut names =
            [good.name.clone()].into_iter().chain(renamed.take_while(|name| self.hosts.path(name).exists()));
        let found = names.find(|name| verify(&self.hosts, name).is_ok_and(|it| it == good.contents));
        good.name = found.unwrap_or_else(|| {
            panic!(
                "the last good backup, {}, is gone. These files are left:\n{}",
                good.name,
                self.hosts.run("ls")
            )
        });
        good.clone()
    }
}
