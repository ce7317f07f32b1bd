//! What nodes show and refuse under access documents, judged by the naive reading of those.
//!
//! - P2: reads, pages and watches show only what the newest document applied at the node allows.
//! - P3: a node that has had no leader for [`REVOKED_WITHIN`] shows nothing.
//! - P4: a session that is opened or attached under a document belongs to a name of the connection.

use core::time::Duration;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use palisade_machine::Machine;
use palisade_machine::model::{Model, allows};
use palisade_shard::REVOKED_WITHIN;
use palisade_types::access::{Document, Need, Verb};
use palisade_types::reply::Consistency;
use palisade_types::write::Guard;
use palisade_types::{AnyEvent, Caller, Key, Mutants, Refusal, Reply, Revision, Selector};
use palisade_wire::{Push, Query, Request};

use super::Witness;
use crate::check::gains::need_of_act;
use crate::check::notes::is_listed;
use crate::check::outcomes::{kind_of_request, kind_of_service};
use crate::check::reads::mark_of;
use crate::check::tally::Rule;
use crate::check::{Checked, Violation, demand};
use crate::environment::links::Asked;
use crate::nodes::node::SHARD;

/// Clocks may be off by half a percent.
const SLACK: Duration = Duration::from_millis(100);

/// A connection in one turn of its node.
pub(crate) struct Viewer {
    pub(crate) caller: Arc<Caller>,
    /// What the node had applied before the turn, and after it.
    pub(crate) applied: RangeInclusive<Revision>,
    /// For how long the node has known no leader.
    pub(crate) leaderless: Duration,
}

/// A page of a listing whose caller may not read all keys.
struct Page {
    caller: Arc<Caller>,
    query: Query,
    keys: Vec<Key>,
    more: bool,
}

#[derive(Default)]
pub(super) struct Rights {
    /// For P1, in runs that have documents.
    pub(super) machine: Option<Machine>,
    pub(super) documents: BTreeMap<Revision, Arc<Document>>,
    pages: BTreeMap<Revision, Vec<Page>>,
}

impl Rights {
    fn at(&self, index: Revision) -> Option<&Document> {
        self.documents.range(..=index).next_back().map(|(_, document)| &**document)
    }

    /// Whether any document that was in force during the turn gives this verdict.
    fn ever(&self, viewer: &Viewer, need: Need<'_>, verdict: bool) -> bool {
        let changes = self.documents.range(viewer.applied.clone()).map(|(at, _)| at);
        changes
            .chain([viewer.applied.start()])
            .any(|at| allows(self.at(*at), &viewer.caller, need) == verdict)
    }

    fn shown(&self, viewer: &Viewer, at: Revision, need: Need<'_>) -> Checked {
        let Viewer { caller, leaderless, .. } = viewer;
        demand(allows(self.at(at), caller, need), "P2", || {
            format!("at {at} {caller} sees what needs {need}")
        })?;
        demand(self.at(at).is_none() || *leaderless <= REVOKED_WITHIN + SLACK, "P3", || {
            format!("{caller} sees what needs {need}, at a node without a leader for {leaderless:?}")
        })
    }

    /// Such a page may be short, but it leaves out no readable key, and hidden keys do not count as more.
    pub(super) fn compare_pages(&self, model: &Model, at: Revision) -> Checked {
        for Page { caller, query, keys, more } in self.pages.get(&at).into_iter().flatten() {
            let locks = model.list_locks(None, 1_000, 0).0.into_iter().map(|row| row.key);
            let (mut all, prefix, after): (Vec<Key>, _, _) = match query {
                Query::ListLocks { after, .. } => (locks.collect(), &None, after),
                Query::ListJobs { prefix, after, .. } => {
                    (locks.filter(|key| !model.runs(key, 0).is_empty()).collect(), prefix, after)
                }
                Query::ListNotes { prefix, after, .. } => {
                    (model.notes().into_iter().map(|row| row.key).collect(), prefix, after)
                }
                Query::ListValues { prefix, after, .. } => (
                    model.list_values("", None, 1_000).0.into_iter().map(|row| row.key).collect(),
                    prefix,
                    after,
                ),
                _ => continue,
            };
            all.retain(|key| is_listed(key, prefix.as_deref(), after.as_deref()));
            all.retain(|key| allows(self.at(at), caller, Need::Key(Verb::Read, key)));
            let fits = all.starts_with(keys)
                && all.is_empty() == keys.is_empty()
                && *more == (all.len() > keys.len());
            demand(fits, "P2", || {
                format!("at {at} {query:?} shows {caller} {keys:?} of {all:?}, more: {more}")
            })?;
        }
        Ok(())
    }
}

fn need_of_query(query: &Query) -> Need<'_> {
    match query {
        Query::Describe { key }
        | Query::Get { key }
        | Query::GetNote { key }
        | Query::ListRuns { key, .. }
        | Query::KeyActors { key } => Need::Key(Verb::Read, key),
        Query::ListLocks { .. } => Need::Some(Verb::Read, ""),
        Query::ListValues { prefix, .. }
        | Query::ListNotes { prefix, .. }
        | Query::ListJobs { prefix, .. } => Need::Some(Verb::Read, prefix.as_deref().unwrap_or_default()),
        Query::Access => Need::All(Verb::Access),
        _ => Need::All(Verb::Read),
    }
}

fn keys_of_page(reply: &Reply) -> Option<(Vec<Key>, bool)> {
    Some(match reply {
        Reply::Locks { rows, more, .. } => (rows.iter().map(|row| row.key.clone()).collect(), *more),
        Reply::Values { rows, more, .. } => (rows.iter().map(|row| row.key.clone()).collect(), *more),
        Reply::Notes { rows, more, .. } => (rows.iter().map(|row| row.key.clone()).collect(), *more),
        Reply::Runs { rows, more, .. } => (rows.iter().map(|row| row.key.clone()).collect(), *more),
        _ => return None,
    })
}

impl Witness {
    /// Switches P1 on.
    pub(crate) fn judge_gains(&mut self, mutants: Mutants) {
        self.rights.machine = Some(Machine::new(self.limits, SHARD, 0, mutants));
    }

    /// The revision of the newest committed document, or 0.
    pub(crate) fn access_revision(&self) -> Revision {
        self.model.access().map_or(Revision(0), |in_force| in_force.revision)
    }

    fn count(&mut self, what: &'static str, answer: &'static str) {
        *self.served.entry((what, answer)).or_default() += 1;
    }

    fn need<'a>(&'a self, request: &'a Request) -> Option<Need<'a>> {
        Some(match request {
            Request::OpenSession { .. } => Need::Session,
            Request::Acquire { key, .. }
            | Request::Campaign { key, .. }
            | Request::OnceOnOffer { key, .. }
            | Request::ClaimResource { key, .. } => Need::Key(Verb::Lock, key),
            Request::Put { key, .. } | Request::Delete { key, .. } => Need::Key(Verb::Put, key),
            Request::Downgrade { session, holds, .. }
            | Request::Proclaim { session, leads: holds, .. }
            | Request::SetNote { session, holds, .. } => {
                Need::Key(Verb::Lock, self.granted.get(&(*session, *holds)).map_or("", |fence| fence.key()))
            }
            Request::Operate { act, .. } => need_of_act(act),
            Request::SetAccess { .. } | Request::SetLimits { .. } => Need::All(Verb::Access),
            Request::Read { query, .. } => need_of_query(query),
            Request::Watch { selector, .. } => match selector {
                Selector::Key(key) => Need::Key(Verb::Read, key),
                Selector::Prefix(prefix) => Need::Some(Verb::Read, prefix),
                Selector::Keys => Need::Some(Verb::Read, ""),
                Selector::Sessions => Need::All(Verb::Read),
            },
            _ => return None,
        })
    }

    /// Whether a node had a reason to refuse a request for lack of a right.
    fn may_refuse(&self, viewer: &Viewer, request: &Request) -> bool {
        if !self.tally.judges(Rule::P2, !matches!(request, Request::Status)) {
            return true;
        }
        let is_foreign = |session| {
            let owner = self.model.caller_of(session);
            !owner.is_anonymous() && !viewer.caller.holds(owner.name())
        };
        match request {
            Request::Attach { session, .. } => is_foreign(*session),
            Request::WithToken { .. } if request.session().is_some_and(is_foreign) => true,
            Request::Write { write, .. } => {
                let lacks = |verb, key| self.rights.ever(viewer, Need::Key(verb, key), false);
                write.as_ref().changes().any(|change| lacks(Verb::Put, change.key()))
                    || write.as_ref().guards().any(|guard| match guard {
                        Guard::Revision { key, .. } => lacks(Verb::Read, key),
                        Guard::Held { key, .. } => lacks(Verb::Read, key) && lacks(Verb::Lock, key),
                    })
            }
            _ => self.need(request).is_some_and(|need| self.rights.ever(viewer, need, false)),
        }
    }

    /// A node answers a caller. An answer that rights do not explain goes on to [`Witness::on_reply`].
    pub(crate) fn on_reply_to(&mut self, viewer: &Viewer, asked: &Asked, reply: &Reply) -> Checked {
        let (caller, request) = (&viewer.caller, &asked.request);
        let is_explained = match (request, reply) {
            (_, Reply::Refused(refusal)) if refusal.is_not_allowed() => self.may_refuse(viewer, request),
            (Request::Read { query: Query::Audit { .. }, .. }, Reply::Refused(Refusal::Compacted { .. })) => {
                true
            }
            (Request::Read { query, .. }, _) if let Some(read) = mark_of(reply) => {
                self.on_read(viewer, query, read.revision, reply)?
            }
            (Request::Read { consistency: Consistency::Stale, .. }, _)
                if viewer.leaderless > REVOKED_WITHIN =>
            {
                self.count("stale read", "withheld");
                false
            }
            (_, Reply::ResourceClaimed { revision, other: Some(key), .. }) => {
                self.rights.shown(viewer, *revision, Need::Key(Verb::Read, key)).map(|()| false)?
            }
            (_, Reply::ResourceClaimed { keys: 2.., .. }) => {
                self.rights.ever(viewer, Need::All(Verb::Read), false)
            }
            (_, Reply::Watching { .. }) => {
                let may = self.need(request).is_some_and(|need| self.rights.ever(viewer, need, true));
                demand(may, "P2", || format!("{caller} is allowed {request:?}")).map(|()| false)?
            }
            (_, Reply::Opened { session, .. } | Reply::Attached { session, .. })
                if !caller.is_anonymous() =>
            {
                let owner = self.model.caller_of(*session);
                let fits = caller.holds(owner.name()) || self.rights.at(asked.committed).is_none();
                demand(fits, "P4", || format!("{caller} gets session {session} of {owner}"))
                    .map(|()| false)?
            }
            _ => false,
        };
        if !is_explained {
            return self.on_reply(asked, reply);
        }
        self.count(kind_of_request(request), kind_of_service(reply));
        Ok(())
    }

    /// Judges the answer to a read. False if it must also equal the model's whole answer.
    fn on_read(
        &mut self,
        viewer: &Viewer,
        query: &Query,
        at: Revision,
        reply: &Reply,
    ) -> Result<bool, Violation> {
        let need = need_of_query(query);
        self.rights.shown(viewer, at, need)?;
        if let (Need::Some(verb, prefix), Some((keys, more))) = (need, keys_of_page(reply))
            && !allows(self.rights.at(at), &viewer.caller, Need::Key(verb, prefix))
        {
            let page = Page { caller: Arc::clone(&viewer.caller), query: query.clone(), keys, more };
            self.rights.pages.entry(at).or_default().push(page);
            self.count("page", "in part");
            return Ok(true);
        }
        Ok(match reply {
            Reply::Access { report, .. } => {
                report.document.as_ref().map(|(it, _)| &**it) == self.rights.at(at)
            }
            _ => matches!(reply, Reply::Actors { .. } | Reply::Audit { .. }),
        })
    }

    /// A node pushes something to a caller. Watches are fed at the end of a turn.
    pub(crate) fn on_push_to(&mut self, viewer: &Viewer, push: &Push) -> Checked {
        if let Push::Conflict(conflict) = push {
            let may = self.rights.ever(viewer, Need::Key(Verb::Read, &conflict.other), true);
            return demand(may, "P2", || format!("{} is shown {conflict:?}", viewer.caller));
        }
        let (Push::Events { events, .. }, at) = (push, *viewer.applied.end()) else { return Ok(()) };
        if !allows(self.rights.at(at), &viewer.caller, Need::All(Verb::Read)) {
            self.count("events", "in part");
        }
        events.decode_all().map_err(|e| Violation::new("W6", e.to_string()))?.iter().try_for_each(|event| {
            let key = match event {
                AnyEvent::Plain(event) => event.key.as_deref().unwrap_or_default(),
                AnyEvent::Note(event) => &event.key,
            };
            self.rights.shown(viewer, at, Need::Key(Verb::Read, key))
        })
    }
}
