//! The client of one shard. It carries its token in each request, so it can use any leader immediately.

use std::collections::{BTreeMap, BTreeSet};

use palisade_shard::Actions;
use palisade_types::reply::Consistency;
use palisade_types::write::{Change, Write};
use palisade_types::{
    Class, ConnId, Cursor, Mode, OnDeath, Refusal, Reply, RequestId, Revision, Selector, SessionId,
    SessionToken, ShardId, Ticket,
};
use palisade_wire::{Push, Query, Request, Wait};

use super::Disasters;
use super::replica::Arrival;
use crate::check::{Checked, Violation, demand};

const TTL_MS: u32 = 5_000;
const SESSION: &str = "a session";
const GRANT: &str = "a grant";
const WRITE: &str = "a write";
const READ: &str = "a read";

/// A watch on a node.
struct Watch {
    node: usize,
    cursor: Option<Cursor>,
    /// Its cursor comes from a history that the last disaster has destroyed.
    is_lost: bool,
}

/// It lives from one disaster to the next. What nodes say on the connections of earlier clients reaches nobody.
pub(super) struct Client {
    conn: ConnId,
    pub(super) session: Option<(SessionId, SessionToken)>,
    /// The data that the disaster has left has no higher revision.
    kept: Revision,
    /// Cursors of the lost history that are still to be tried.
    lost: Vec<Cursor>,
    watches: BTreeMap<u64, Watch>,
    /// How far the one watch has got that follows the present history.
    cursor: Option<Revision>,
    /// The kinds of numbers that it has got.
    got: BTreeSet<&'static str>,
}

impl Client {
    pub(super) fn new(conn: ConnId, kept: Revision, lost: Vec<Cursor>) -> Client {
        let (session, watches, cursor, got) = Default::default();
        Client { conn, session, kept, lost, watches, cursor, got }
    }

    /// What it has not got yet.
    pub(super) fn lack(&self) -> Option<&'static str> {
        let is_trying = !self.lost.is_empty() || self.watches.values().any(|watch| watch.is_lost);
        let number = [SESSION, GRANT, WRITE, READ].into_iter().find(|kind| !self.got.contains(kind));
        number.or(is_trying.then_some("the end of a watch"))
    }

    pub(super) fn on_restart(&mut self, node: usize) {
        self.watches.retain(|_, watch| watch.node != node);
    }
}

fn revision_of(cursor: &Option<Cursor>, shard: usize) -> Option<Revision> {
    cursor.as_ref()?.revision(ShardId(shard as u32))
}

impl Disasters {
    fn send(&mut self, shard: usize, node: usize, request: Request) {
        let arrival = Arrival::Request(self.clients[shard].conn, RequestId(self.unique()), request);
        self.groups[shard][node].image.inbox.push(arrival);
    }

    /// The client asks this node for a number.
    pub(super) fn ask(&mut self, shard: usize, node: usize) {
        let keys = self.numbers.keys_of(ShardId(shard as u32));
        let key = keys[self.rng.below(keys.len() as u64) as usize].clone();
        let Some((session, token)) = self.clients[shard].session.filter(|_| self.rng.per_mille(850)) else {
            // The request's ID, so that the reply tells the token.
            let token = SessionToken((self.last_unique + 1).into());
            let open = Request::OpenSession { token, ttl_ms: TTL_MS, owner: None, incarnation: None };
            return self.send(shard, node, open);
        };
        let ticket = Ticket(self.unique());
        let requests = match self.rng.below(5) {
            0 => {
                let read =
                    Request::Read { consistency: Consistency::Linearizable, query: Query::Get { key } };
                return self.send(shard, node, read);
            }
            1 | 2 => {
                let write =
                    Write::new(&[], &[Change::Lasting { key: &key, value: b"1" }]).expect("a valid write");
                vec![Request::Write { session, ticket, write }]
            }
            _ => {
                let (class, mode, wait, on_death) =
                    (Class::Advisory, Mode::Exclusive, Wait::No, OnDeath::Release);
                let acquire =
                    Request::Acquire { session, ticket, key, class, resource: None, mode, wait, on_death };
                vec![acquire, Request::Release { session, ticket }]
            }
        };
        for request in requests {
            self.send(shard, node, Request::WithToken { token, request: Box::new(request) });
        }
    }

    /// Tries a lost cursor at this node, or else moves the watch of the present history there.
    pub(super) fn watch(&mut self, shard: usize, node: usize) {
        let (id, client) = (ShardId(shard as u32), &mut self.clients[shard]);
        let lost = client.lost.pop();
        let is_lost = lost.is_some();
        let cluster = self.groups[shard][node].image.start.cluster;
        let cursor = lost.or(client.cursor.map(|revision| Cursor::new(cluster, id, revision)));
        if let Some((watch, old)) = client.watches.extract_if(.., |_, it| !is_lost && !it.is_lost).next() {
            self.send(shard, old.node, Request::Unwatch { watch });
            self.report.disasters.moved_watches += 1;
        }
        // The request's ID, so that a refusal tells the watch.
        let watch = self.last_unique + 1;
        self.clients[shard].watches.insert(watch, Watch { node, cursor: cursor.clone(), is_lost });
        self.send(shard, node, Request::Watch { watch, selector: Selector::Keys, present: false, cursor });
    }

    /// The client reads what a node has said in a turn.
    pub(super) fn hear(&mut self, shard: usize, out: &Actions) -> Checked {
        let conn = self.clients[shard].conn;
        for (_, id, reply) in out.replies.iter().filter(|(to, ..)| *to == conn) {
            self.trace.event(self.now, 1, &[id.0]);
            self.trace.line(|| format!("shard {shard} says {reply:?}"));
            self.on_reply(shard, *id, reply)?;
        }
        for (_, push) in out.pushes.iter().filter(|(to, _)| *to == conn) {
            match push {
                Push::Events { watch, upto, .. } | Push::Progress { watch, upto } => {
                    self.on_told(shard, *watch, *upto)?
                }
                Push::WatchEnded { watch, .. } => self.on_watch_ended(shard, *watch)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn on_reply(&mut self, shard: usize, id: RequestId, reply: &Reply) -> Checked {
        let client = &mut self.clients[shard];
        let (kind, revision, kept) = match reply {
            Reply::Opened { session, .. } => {
                client.session = Some((*session, SessionToken(id.0.into())));
                (SESSION, session.opened, Revision(0))
            }
            Reply::Written { revision, .. } => (WRITE, *revision, Revision(0)),
            Reply::Value { read, .. } => (READ, read.revision, client.kept),
            Reply::Granted { fence, .. } => {
                client.got.insert(GRANT);
                self.report.grants += 1;
                return self.numbers.on_fence(fence);
            }
            Reply::Refused(Refusal::Compacted { .. } | Refusal::ClusterReset) => {
                return self.on_watch_ended(shard, id.0);
            }
            // A node that knows no leader takes no watch.
            Reply::Refused(_) => {
                client
                    .lost
                    .extend(client.watches.remove(&id.0).filter(|it| it.is_lost).and_then(|it| it.cursor));
                return Ok(());
            }
            _ => return Ok(()),
        };
        client.got.insert(kind);
        self.trace.event(self.now, 2, &[revision.0]);
        self.numbers.on_revision(ShardId(shard as u32), kind, revision, kept)
    }

    fn on_told(&mut self, shard: usize, watch: u64, upto: Revision) -> Checked {
        let client = &mut self.clients[shard];
        match client.watches.get(&watch) {
            Some(Watch { is_lost: true, cursor, .. }) => {
                demand(Some(upto) <= revision_of(cursor, shard), "D3", || {
                    format!("a watch of shard {shard} continues from {cursor:?}, which was rolled back")
                })
            }
            Some(_) => {
                client.cursor = client.cursor.max(Some(upto));
                self.report.told += 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn on_watch_ended(&mut self, shard: usize, watch: u64) -> Checked {
        let client = &mut self.clients[shard];
        let Some(Watch { cursor, is_lost, .. }) = client.watches.remove(&watch) else { return Ok(()) };
        if !is_lost {
            let text =
                format!("a watch of shard {shard} starts again after {cursor:?}, although nothing is lost");
            return Err(Violation::new("D4", text));
        }
        self.report.anew += 1;
        self.report.disasters.cursors_one_ahead +=
            u64::from(revision_of(&cursor, shard) == Some(client.kept.next()));
        Ok(())
    }
}
