//! The profile `rights`: the work of `notes` by clients that have names, while an administrator keeps replacing the
//! access document.

use core::time::Duration;
use std::sync::Arc;

use palisade_client_core::{CallRequest, Query};
use palisade_shard::{Actions, Input, Shard};
use palisade_types::access::{Document, Limit, Rule, Verb};
use palisade_types::{Caller, ConnId, LogIndex, Rng, Time};

use crate::runs::options::{Options, Profile, Rate};
use crate::workloads::kept::name;
use crate::workloads::workload::{draw_key, draw_query};
use crate::world::World;

/// Client 0. Every document gives it all keys, so that there is always progress.
const ADMIN: &str = "cn:admin";
/// Watcher 0. Every document lets it read all keys, so that all rules of watches apply to it.
const AUDITOR: &str = "cn:auditor";
const WHO: [&str; 7] =
    ["*", "anonymous", "uri:team/*", "uri:team/0", "uri:team/1", "uri:{org}/2", "dns:*.example"];
const PREFIXES: [&str; 9] = ["", "hot-", "hot-0", "hot-1", "cold-", "value-", "value-1", "election-", "job-"];

/// Bends a draw of `notes` towards rights.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    options.workload.schedule = None;
    options.workload.watchers += 1;
    if rng.per_mille(500) {
        // Longer than a revocation may take.
        options.faults.cuts = Some(Rate::draw(rng, (6_000, 12_000), 14_000, 20_000));
    }
}

fn pick(rng: &mut Rng, all: &[&'static str]) -> &'static str {
    all[rng.below(all.len() as u64) as usize]
}

fn draw_limit(rng: &mut Rng) -> Limit {
    let mut limit = Limit::default();
    limit.bounds.keys = Some(rng.between(2, 8) as u32);
    limit.bounds.waiters = Some(rng.below(4) as u32);
    if rng.per_mille(500) {
        limit.prefix = Some(pick(rng, &PREFIXES).into());
    } else {
        limit.who.push(pick(rng, &WHO[1..]).into());
        limit.bounds.sessions = Some(rng.between(1, 6) as u32);
        limit.bounds.requests_per_second = Some(rng.between(3, 40) as u32);
    }
    limit
}

fn draw_document(rng: &mut Rng) -> Arc<Document> {
    let verbs = [Verb::Read, Verb::Lock, Verb::Put, Verb::Operate];
    let mut rules = vec![Rule::new(&[ADMIN], &verbs, &[""]), Rule::new(&[AUDITOR], &[Verb::Read], &[""])];
    for verb in verbs {
        for _ in 0..rng.between(1, 4) {
            let who = [(); 2].map(|()| pick(rng, &WHO));
            rules.push(Rule::new(&who, &[verb], &[(); 3].map(|()| pick(rng, &PREFIXES))));
        }
    }
    rules.push(Rule::new(&[pick(rng, &WHO)], &[Verb::Access], &[]));
    let limits = (0..rng.below(3)).map(|_| draw_limit(rng)).collect();
    Arc::new(Document::new(rules, limits).expect("a document"))
}

impl World {
    pub(crate) fn has_tenants(&self) -> bool {
        self.options.profile == Profile::Rights
    }

    /// Whether documents may hide keys from a watcher, or refuse it.
    pub(crate) fn is_tenant_watcher(&self, watcher: usize) -> bool {
        self.has_tenants() && watcher > 0
    }

    /// The names that a client proves on a new connection. Every other tenant begins without one, and all get a
    /// second name later.
    fn caller(&self, client: usize) -> Caller {
        let seconds = self.now.since(Time::ZERO).as_secs() as usize;
        let team = name(&format!("uri:team/{}", client % 3));
        let names = match client {
            0 => vec![name(ADMIN)],
            _ if self.as_watcher(client) == Some(0) => vec![name(AUDITOR)],
            _ if client % 2 == 1 && seconds < 4 + 2 * client => Vec::new(),
            _ if seconds < 20 + 2 * client => vec![team],
            _ => vec![name(&format!("dns:host-{client}.example")), team],
        };
        Caller::new(names, None).expect("few names").with_admins(&[name(ADMIN)])
    }

    /// Tells a shard who is on a connection.
    pub(crate) fn identify(&mut self, conn: ConnId, local: Time, shard: &mut Shard, out: &mut Actions) {
        if self.has_tenants() {
            let caller = Arc::new(self.caller(self.links.get(conn).client));
            self.links.get_mut(conn).caller = Some(Arc::clone(&caller));
            shard.handle(local, Input::Identified { conn, caller }, out);
        }
    }

    /// The call that a client makes in place of its usual step, if any.
    pub(crate) fn tenant_call(&mut self, client: usize) -> Option<CallRequest> {
        // The last reader needs no leader, so it stays at a node that is cut off.
        let stays = client + 1 == self.clients.len();
        let (c, o) = (&mut self.clients[client], &self.options.workload);
        let rng = &mut c.rng;
        let chance = if client == 0 { o.gap.min(Duration::from_millis(300)).as_millis() as u64 } else { 5 };
        if !stays && c.calls.len() < 4 && rng.per_mille(chance) {
            let if_revision = rng.per_mille(200).then(|| self.witness.access_revision());
            return Some(CallRequest::SetAccess { document: draw_document(rng), if_revision });
        }
        let query = match rng.below(100) {
            0 => Query::Access,
            1 => Query::KeyActors { key: draw_key(rng, o) },
            2 => {
                let after = self.witness.revision_at(LogIndex(self.raft.committed().0.saturating_sub(9)));
                Query::Audit { after, skip: 0, rows: 20 }
            }
            _ if stays => draw_query(rng, o),
            _ => return None,
        };
        Some(CallRequest::ReadStale { query })
    }
}
