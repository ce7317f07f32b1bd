//! What must hold of several shards once the faults are over.

use core::time::Duration;
use std::collections::BTreeSet;

use palisade_client_core::{CallRequest, Driven, Home, Query, ReadFrom, scatter};
use palisade_types::{Epoch, Key, Reply, ShardId};
use palisade_wire::Wait;

use super::apps::{App, Kind};
use super::ways::Peer;
use super::{STEP, Sharded, names};
use crate::check::{Checked, Violation, demand};

/// Far more than a question takes on sound ways.
const STEPS_MAX: usize = 200;

impl Sharded {
    /// L11: no fault has struck yet, but shard 0 may have been down from the start.
    pub(super) fn judge_start(&mut self) -> Checked {
        let apps = self.apps.iter().filter(|app| app.kind != Kind::Stray).map(|app| app.router.layout());
        let watchers = self.watchers.iter_mut().map(|watcher| watcher.machine()?.layout());
        // The first callers may all have gone to one proxy.
        let proxies = [self.proxies.all.iter().find_map(|proxy| proxy.upstream.layout())];
        let known: Vec<bool> = apps.chain(watchers).chain(proxies).map(|layout| layout.is_some()).collect();
        demand(!known.contains(&false), "L11", || format!("not all know the layout: {known:?}"))
    }

    /// Clients have kept what they had for a while.
    pub(super) fn judge_rest(&mut self) -> Checked {
        let rows = || self.groups.iter().flat_map(|group| group.machine().list_locks(None, 1_000, 0).0);
        let all: BTreeSet<(Key, Epoch)> = rows().map(|row| (row.key, row.epoch)).collect();
        let at = self.apps.len();
        self.apps.push(App::new(Kind::Roving, self.mutants, &mut self.rng, self.now));
        let listed = self.list(at)?;
        demand(listed.iter().eq(&all), "V2", || format!("the pages have {listed:?} of {all:?}"))?;
        self.judge_registry(at)?;
        self.judge_connections()
    }

    /// Pages through all locks, two at a time.
    fn list(&mut self, at: usize) -> Result<Vec<(Key, Epoch)>, Violation> {
        let mut listed: Vec<(Key, Epoch)> = Vec::new();
        loop {
            let query = Query::ListLocks { after: listed.last().map(|(key, _)| key.clone()), rows: 2 };
            let mut calls = Vec::new();
            for (shard, query) in scatter::split(&query, self.shards()).unwrap_or_default() {
                let request = CallRequest::Read { query, from: ReadFrom::Leader };
                calls.push(self.apps[at].router.call_at(self.now, Some(shard), request));
            }
            self.wait(at, "V2", |app| calls.iter().all(|call| app.answers.contains_key(call)))?;
            let replies = calls.iter().filter_map(|call| self.apps[at].answers.remove(call)).collect();
            let Reply::Locks { rows, more, .. } = scatter::merge(&query, replies) else {
                return Err(Violation::new("V2", "a page is refused"));
            };
            listed.extend(rows.into_iter().map(|row| (row.key, row.epoch)));
            if !more {
                return Ok(listed);
            }
        }
    }

    /// Two keys of different shards claim one resource.
    fn judge_registry(&mut self, at: usize) -> Checked {
        let session = self.apps[at].open(self.now, Duration::from_secs(3), Home::Any, &mut self.rng);
        let resource = Key::new("contested").expect("a name");
        for shard in [ShardId(0), ShardId(1)] {
            let key = names("rival", shard, self.shards()).next().expect("a name");
            self.apps[at].acquire(self.now, session, key, resource.clone(), Wait::No);
        }
        self.wait(at, "V3", |app| app.conflicts > 0)
    }

    /// A client that uses one shard has no connection to the first, which has told it the layout, unless it keeps resources.
    fn judge_connections(&mut self) -> Checked {
        let (at, shard) = (self.apps.len(), ShardId(self.shards() - 1));
        self.apps.push(App::new(Kind::Roving, self.mutants, &mut self.rng, self.now));
        let home = Home::Near(self.keys[shard.0 as usize][0].clone());
        let session = self.apps[at].open(self.now, Duration::from_secs(3), home, &mut self.rng);
        self.wait(at, "V4", |app| app.router.deadline(session).is_some())?;
        let used: Vec<ShardId> = self.ways.used_by(Peer::App(at)).collect();
        demand(used == [shard], "V4", || format!("a client of shard {shard} is connected to {used:?}"))
    }

    /// Lets time pass for the shards and one client.
    fn wait(&mut self, at: usize, rule: &'static str, is_done: impl Fn(&App) -> bool) -> Checked {
        for _ in 0..STEPS_MAX {
            self.obey(at)?;
            if is_done(&self.apps[at]) {
                return Ok(());
            }
            self.now = self.now + STEP;
            (0..self.groups.len()).try_for_each(|shard| self.run_group(shard))?;
        }
        Err(Violation::new(rule, "what a new client waits for does not come"))
    }

    /// All sessions were closed, or were lost, more than a TTL ago.
    pub(super) fn judge_end(&mut self) -> Checked {
        let left: Vec<_> = self
            .groups
            .iter()
            .flat_map(|group| group.machine().sessions_iter())
            .map(|it| it.session)
            .collect();
        demand(left.is_empty(), "L5", || format!("{left:?} outlive their clients"))?;
        let busy = self.apps.iter().position(|app| !app.router.is_idle());
        demand(busy.is_none(), "L6", || format!("client {busy:?} has work without end"))?;
        demand(self.proxies.is_idle(), "L4", || "a call at a proxy never ends".into())?;
        for ((mut writers, log), group) in self.writers.drain(..).zip(&self.logs).zip(&self.groups) {
            writers.finish(log, group.machine())?;
            self.report.guarded.written += writers.check.counts.written;
            self.report.guarded.untold += writers.check.counts.untold;
        }
        self.watchers.iter().try_for_each(|watcher| watcher.finish(&self.logs))
    }

    /// V7: all have found the cluster that has taken the place of theirs.
    pub(super) fn judge_replacement(&mut self) -> Checked {
        let apps = self.apps.iter().map(|app| app.was_served);
        let served: Vec<bool> = apps.chain(self.proxies.all.iter().map(|proxy| proxy.has_served)).collect();
        demand(!served.contains(&false), "V7", || format!("the new cluster has not served all: {served:?}"))?;
        self.watchers.iter().try_for_each(|watcher| watcher.finish(&self.logs))
    }
}
