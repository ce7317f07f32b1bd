//! The witness check: a naive machine, written from the design alone, is replayed over the committed
//! log. Every answer a client gets must be the naive machine's answer to that command, at an index
//! that was not committed yet when the request arrived (so order respects real time); every push
//! must tell of something that happened; every read must show the naive machine's state at its
//! revision (R11; that the revision is new enough is the business of `reads.rs`).

mod conflicts;
mod kept;
mod rights;
mod shown;
mod subjects;
mod tokens;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use palisade_machine::model::Model;
use palisade_machine::{Applied, Effect};
use palisade_types::limits::{THE_LOG, TTL_MAX, TTL_MIN};
use palisade_types::reply::Consistency;
use palisade_types::{
    BadRequestKind, Block, Cause, Class, ClusterLimits, ClusterVersion, Epoch, Fence, Key, LimitKind,
    LogIndex, Name, OperatorAct, Outcome, Refusal, Reply, Revision, SessionId, SessionToken, SlotRun, Ticket,
    Time,
};
use palisade_wire::{Push, Query, Request};

pub(crate) use self::kept::Grant;
pub(crate) use self::rights::Viewer;
use self::shown::{one_leads, shows};
use self::subjects::{subject_of_command, subject_of_request};
use super::notes::NotesCheck;
use super::outcomes::{
    Counts, kind_of_command, kind_of_reply, kind_of_request, kind_of_service, kind_of_service_refusal,
};
use super::pools::PoolsCheck;
use super::reads::mark_of;
use super::reservations::ReservationsCheck;
use super::sessions::SessionsCheck;
use super::slots::SlotsCheck;
use super::tally::{Rule, Tally};
use super::values::ValuesCheck;
use super::{Checked, Violation, demand, gains, unwrapped};
use crate::environment::links::Asked;
use crate::nodes::node::SHARD;
use crate::workloads::pools::pool_or_key;

/// Whom an answer belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Claim(SessionId, Ticket),
    Session(SessionId),
    Token(SessionToken),
    /// An operator's action, as text.
    Act(String),
    /// A key's claim to a resource.
    Resource(Name, Key),
    /// The access document.
    Access,
    /// The size of a pool.
    Pool(Key),
    /// The reservation of a key with an ID.
    Reservation(Key, Name),
}

pub struct Witness {
    model: Model,
    replayed: usize,
    /// The revision of the last command.
    revision: Revision,
    /// For each index from 0 on, the revision that clients see of the state there.
    shown: Vec<Revision>,
    /// The naive machine's answers, with their revisions.
    said: BTreeMap<Subject, Vec<(Revision, Reply)>>,
    granted: BTreeMap<(SessionId, Ticket), Fence>,
    /// Those of them that the log made as offers.
    offered: BTreeSet<(SessionId, Ticket)>,
    /// The offers whose fence no push may tell: those of jobs, and others until they are accepted.
    untold: BTreeSet<(SessionId, Ticket)>,
    /// The grants that callers of proxies have heard of.
    callers_grants: BTreeSet<(SessionId, Ticket)>,
    /// Grants that an operator ended, of which their holders may not know yet.
    ousted: BTreeSet<(Key, Epoch)>,
    /// Claims whose key an operator took away.
    forced: BTreeSet<(SessionId, Ticket)>,
    /// The newest epoch of each key: it outlives the key's record.
    epochs: BTreeMap<Key, Epoch>,
    opened: BTreeMap<SessionId, SessionToken>,
    ended: BTreeMap<SessionId, Cause>,
    /// Reads to be compared when the run is over, by their revision.
    read: BTreeMap<Revision, Vec<(Request, Reply)>>,
    pub(crate) values: ValuesCheck,
    pub(crate) notes: NotesCheck,
    slots: SlotsCheck,
    pub(crate) pools: Option<PoolsCheck>,
    pub(crate) reserved: Option<ReservationsCheck>,
    rights: rights::Rights,
    conflicts: conflicts::Conflicts,
    /// Waiters that the end of a run has answered.
    slots_over: BTreeMap<(SessionId, Ticket), Box<SlotRun>>,
    limits: ClusterLimits,
    answers: u64,
    /// Claims to resources that were acknowledged, and those of them without a command in the log.
    claims: u64,
    claims_read: u64,
    over_quota: u64,
    /// Wrong tokens that were refused.
    pub(crate) forged: u64,
    outcomes: Counts,
    served: Counts,
    pub(crate) tally: Tally,
}

impl Witness {
    /// A witness of an empty log.
    pub fn new(limits: ClusterLimits) -> Witness {
        Witness {
            model: Model::new(limits, SHARD),
            replayed: 0,
            revision: Revision(0),
            shown: vec![Revision(0)],
            said: BTreeMap::new(),
            granted: BTreeMap::new(),
            offered: BTreeSet::new(),
            untold: BTreeSet::new(),
            callers_grants: BTreeSet::new(),
            ousted: BTreeSet::new(),
            forced: BTreeSet::new(),
            epochs: BTreeMap::new(),
            opened: BTreeMap::new(),
            ended: BTreeMap::new(),
            read: BTreeMap::new(),
            values: ValuesCheck::default(),
            notes: NotesCheck::default(),
            slots: SlotsCheck::default(),
            pools: None,
            reserved: None,
            rights: rights::Rights::default(),
            conflicts: conflicts::Conflicts::default(),
            slots_over: BTreeMap::new(),
            limits,
            answers: 0,
            claims: 0,
            claims_read: 0,
            over_quota: 0,
            forged: 0,
            outcomes: Counts::new(),
            served: Counts::new(),
            tally: Tally::default(),
        }
    }

    /// Whether an operator ended this grant, so that its holder may believe in it in vain.
    pub fn ousted(&self, fence: &Fence) -> bool {
        self.ousted.contains(&(fence.key().clone(), fence.epoch()))
    }

    /// The newest epoch at which the log grants a key, as far as it was taken in; 0 before any.
    pub fn last_epoch(&self, key: &Key) -> Epoch {
        self.epochs.get(key).copied().unwrap_or_default()
    }

    /// How many grants operators ended.
    pub fn ousted_count(&self) -> u64 {
        self.ousted.len() as u64
    }

    /// Ended sessions whose keys are in quarantine, as far as the log was taken in.
    pub fn quarantined(&self) -> Vec<SessionId> {
        let (rows, _) = self.model.list_sessions(None, 1_000);
        rows.into_iter().filter(|row| row.quarantined).map(|row| row.session).collect()
    }

    /// How often each command got each kind of answer in the log.
    pub fn outcomes(&self) -> &Counts {
        &self.outcomes
    }

    /// How often requests got each kind of answer that is not from the log.
    pub fn served(&self) -> &Counts {
        &self.served
    }

    /// The bytes by which the committed state may still grow.
    pub(crate) fn state_room(&self) -> u64 {
        self.model.state_room()
    }

    /// Whether the committed log has yet to raise the version, as the first command of a new cluster does.
    pub(crate) fn is_new_cluster(&self) -> bool {
        self.model.version() == ClusterVersion::FIRST
    }

    /// How many answers were compared.
    pub fn answers(&self) -> u64 {
        self.answers
    }

    /// How many different puts were acknowledged.
    pub fn puts(&self) -> u64 {
        self.values.acknowledged
    }

    /// How many claims to resources were acknowledged, and how many of them without a command in the log.
    pub fn resource_claims(&self) -> (u64, u64) {
        (self.claims, self.claims_read)
    }

    /// How many requests the quota on the state refused.
    pub fn over_quota(&self) -> u64 {
        self.over_quota
    }

    /// The revision that clients see of the state at an index. If no node has applied that index yet, the result is
    /// above every revision that a client can have seen.
    pub(crate) fn revision_at(&self, index: LogIndex) -> Revision {
        self.shown.get(index.0 as usize).copied().unwrap_or(self.revision.next())
    }

    /// Takes in what was committed meanwhile. `blocks` is the whole committed log.
    ///
    /// # Errors
    /// S5 when a session ends before its client's lease has.
    pub fn replay(&mut self, now: Time, blocks: &[Block], sessions: &mut SessionsCheck) -> Checked {
        while let Some(block) = blocks.get(self.replayed) {
            self.replayed += 1;
            for (place, command) in block.commands().enumerate() {
                let index = LogIndex(block.first().0 + place as u64);
                self.apply(now, Applied { index, clock_ms: block.clock_ms() }, command, sessions)?;
            }
        }
        Ok(())
    }

    fn apply(&mut self, now: Time, at: Applied, command: &[u8], sessions: &mut SessionsCheck) -> Checked {
        let mut effects = Vec::new();
        let decoded = unwrapped(command);
        decoded.iter().for_each(|command| self.kept_before(command));
        decoded.iter().try_for_each(|command| self.judge_close(command))?;
        if let Some(machine) = &mut self.rights.machine {
            gains::judge(machine, &self.model, at, command)?;
        }
        self.pools.iter_mut().try_for_each(|pools| pools.on_command(at, command))?;
        if let Some(reserved) = &mut self.reserved {
            *self.outcomes.entry(("reservation", "expired")).or_default() +=
                reserved.on_command(at, command)?;
        }
        let offers = self.offers_at_risk(decoded.as_ref());
        self.model.apply(at, command, &mut effects).map_err(|e| Violation::new("R5", e.to_string()))?;
        self.revision = self.model.revision();
        self.shown.push(self.revision);
        self.forget_withdrawn(offers);
        self.kept_after();
        self.rights.documents.extend(self.model.access().map(|it| (it.revision, it.document.clone())));
        decoded.iter().for_each(|command| self.values.on_command(command));
        sessions.on_committed(at.index, decoded.as_ref());
        let kind = decoded.as_ref().map_or("nothing", kind_of_command);
        for effect in &effects {
            if let (Some(command), Effect::Reply(reply)) = (&decoded, effect) {
                self.conflicts.on_applied(&self.model, self.revision, command, reply);
            }
        }
        let subject = decoded.and_then(subject_of_command);
        for effect in effects {
            match effect {
                Effect::Reply(reply) => {
                    if let Reply::Granted { session, ticket, fence } = &reply {
                        if kind != "once" && self.untold.remove(&(*session, *ticket)) {
                            *self.outcomes.entry(("offer", "accepted")).or_default() += 1;
                            self.on_accepted(*session, *ticket, fence);
                        }
                        self.on_grant(*session, *ticket, fence)?;
                    }
                    *self.outcomes.entry((kind, kind_of_reply(&reply))).or_default() += 1;
                    if let Some(subject) = subject.clone() {
                        self.said.entry(subject).or_default().push((self.revision, reply));
                    }
                }
                Effect::Granted { session, ticket, fence } => self.on_grant(session, ticket, &fence)?,
                Effect::Offered { session, ticket } => self.on_offer(session, ticket)?,
                Effect::SlotOver { session, ticket, run } => {
                    self.slots_over.insert((session, ticket), run);
                }
                Effect::Forced { session, ticket } => {
                    self.forced.insert((session, ticket));
                    self.oust(session, ticket..=ticket);
                }
                Effect::SessionOpened { session, ttl_ms } => {
                    sessions.on_opened(now, session, ttl_ms);
                    if let Some(Subject::Token(token)) = &subject {
                        self.opened.insert(session, *token);
                    }
                }
                Effect::Dismissed { session, ticket } => {
                    let said = Reply::Finished { session, ticket, outcome: Outcome::Refused };
                    self.said.entry(Subject::Claim(session, ticket)).or_default().push((self.revision, said));
                    *self.outcomes.entry(("wait", "not allowed")).or_default() += 1;
                }
                Effect::Leaderships => {}
                Effect::SessionEnded { session, cause } => {
                    self.ended.insert(session, cause);
                    self.values.on_ended(session, self.revision);
                    if matches!(cause, Cause::ReportedDead { .. } | Cause::Evicted { .. }) {
                        self.oust(session, Ticket(0)..=Ticket(u64::MAX));
                    }
                    sessions.on_ended(now, session, cause)?;
                }
            }
        }
        Ok(())
    }

    /// An operator ended what these tickets of a session were ever granted.
    fn oust(&mut self, session: SessionId, tickets: RangeInclusive<Ticket>) {
        let taken = self.granted.range((session, *tickets.start())..=(session, *tickets.end()));
        self.ousted.extend(taken.map(|(_, fence)| (fence.key().clone(), fence.epoch())));
    }

    /// The log grants a key: always under a higher epoch than ever before, unless it repeats itself.
    fn on_grant(&mut self, session: SessionId, ticket: Ticket, fence: &Fence) -> Checked {
        self.notes.on_grant(self.revision, fence);
        if self.granted.get(&(session, ticket)) == Some(fence) {
            return Ok(());
        }
        let newest = self.epochs.entry(fence.key().clone()).or_default();
        demand(fence.epoch() > *newest, "S2", || {
            format!("{fence} is granted to {session}/{ticket} after epoch {newest}")
        })?;
        *newest = fence.epoch();
        let before = self.granted.insert((session, ticket), fence.clone());
        demand(before.is_none(), "S8", || {
            format!("claim {session}/{ticket} is granted {before:?}, then {fence}")
        })
    }

    /// A node answers a request.
    ///
    /// # Errors
    /// S8 when the naive machine never said so, or not since the request arrived.
    pub fn on_reply(&mut self, asked: &Asked, reply: &Reply) -> Checked {
        if let Request::WithToken { token, .. } = asked.request {
            return self.on_reply_with_token(asked, token, reply);
        }
        self.answers += 1;
        self.kept_reply(asked, reply)?;
        self.conflicts.on_reply(asked, reply)?;
        let of_the_state = |refusal: &Refusal| matches!(refusal, Refusal::QuotaExceeded { what, .. } if what == "the state in bytes");
        self.over_quota += u64::from(matches!(reply, Reply::Refused(refusal) if of_the_state(refusal)));
        self.count_service(&asked.request, reply);
        let by_shard = matches!(reply, Reply::Refused(refusal) if is_the_shards(refusal));
        if !self.tally.judges(Rule::S8, !by_shard) {
            return Ok(());
        }
        match (&asked.request, reply) {
            (request, Reply::Refused(Refusal::BadRequest { .. })) if self.is_bad(request) => Ok(()),
            (Request::Status, Reply::Status(_))
            | (Request::Unwatch { .. }, Reply::Unwatched { .. })
            | (Request::StandBy | Request::Unreached { .. }, Reply::Leader { .. }) => Ok(()),
            (
                Request::Watch { .. },
                Reply::Watching { .. }
                | Reply::Refused(
                    Refusal::Compacted { .. } | Refusal::ClusterReset | Refusal::BadRequest { .. },
                ),
            ) => Ok(()),
            (Request::Watch { .. }, Reply::Refused(refusal))
                if refusal.limit_kind() == Some(LimitKind::WatchesPerConnection) =>
            {
                Ok(())
            }
            // T2 judges which claims it names.
            (Request::Await { .. }, Reply::Awaiting { .. }) => Ok(()),
            (
                Request::Await { session, .. } | Request::Share { session, .. },
                Reply::Refused(Refusal::SessionEnded { cause, .. }),
            ) => self.is_ended(*session, *cause),
            (Request::Share { session, ticket, key }, reply) => {
                demand(self.is_share((*session, *ticket), key, reply), "G3", || {
                    format!("{asked:?} got {reply:?}")
                })
            }
            (Request::Attach { session, token }, reply) => self.attached(*session, *token, reply),
            (Request::Renew { sessions }, Reply::Renewed { refused }) => {
                refused.iter().try_for_each(|refusal| match refusal {
                    Refusal::SessionEnded { session, cause } if sessions.contains(session) => {
                        self.is_ended(*session, *cause)
                    }
                    refusal => demand(is_the_shards(refusal), "S8", || format!("{asked:?} got {reply:?}")),
                })
            }
            (Request::RenewWithTokens { sessions }, Reply::RenewedWithTokens { refused, lost }) => {
                self.renewed_with_tokens(sessions, refused, lost)
            }
            (Request::Put { session, key, .. }, Reply::PutDone { revision, .. }) => {
                self.values.on_put(key, *session, *revision)?;
                self.said_since(asked, reply)
            }
            // Apply answers before old claims give way. Any other answer shows the state of its revision.
            (Request::ClaimResource { .. }, Reply::ResourceClaimed { revision, .. }) => {
                self.claims += 1;
                if !self.is_said(asked, reply) {
                    self.read.entry(*revision).or_default().push((asked.request.clone(), reply.clone()));
                    self.claims_read += 1;
                    let kind = kind_of_request(&asked.request);
                    *self.served.entry((kind, kind_of_service(reply))).or_default() += 1;
                }
                demand(*revision >= asked.committed, "R11", || {
                    format!("{asked:?} is answered as of {revision}, before it arrived")
                })
            }
            (Request::Read { .. }, reply) => {
                if let Some(read) = mark_of(reply) {
                    self.read.entry(read.revision).or_default().push((asked.request.clone(), reply.clone()));
                    if read.consistency == Consistency::Stale {
                        return Ok(());
                    }
                    return self.values_shown(asked, reply);
                }
                Err(Violation::new("S8", format!("{asked:?} got {reply:?}")))
            }
            _ => self.said_since(asked, reply),
        }
    }

    /// Counts an answer that is not from the log.
    fn count_service(&mut self, request: &Request, reply: &Reply) {
        let of_apply = match reply {
            Reply::Refused(Refusal::BadRequest { .. }) => {
                !self.is_bad(request) && subject_of_request(request).is_some()
            }
            Reply::Refused(refusal) => !is_the_shards(refusal) && subject_of_request(request).is_some(),
            _ => subject_of_request(request).is_some(),
        };
        if of_apply {
            return;
        }
        let kind = kind_of_request(request);
        *self.served.entry((kind, kind_of_service(reply))).or_default() += 1;
        if let Reply::Renewed { refused } = reply {
            for refusal in refused {
                *self.served.entry((kind, kind_of_service_refusal(refusal))).or_default() += 1;
            }
        }
    }

    /// Whether a request breaks a rule that the shard looks after by itself.
    fn is_bad(&self, request: &Request) -> bool {
        let elsewhere = |session: &SessionId| session.shard != SHARD;
        let ttl = |ttl_ms: u32| Duration::from_millis(u64::from(ttl_ms));
        match request {
            Request::OpenSession { ttl_ms, .. } => {
                *ttl_ms > 0 && !(TTL_MIN..=TTL_MAX).contains(&ttl(*ttl_ms))
            }
            Request::Attach { session, token } => self.opened.get(session).is_some_and(|own| own != token),
            Request::Acquire { session, class, resource, .. }
            | Request::AcquireStep { session, class, resource, .. }
            | Request::AcquirePlace { session, class, resource, .. } => {
                elsewhere(session) || (*class == Class::Fenced && resource.is_none())
            }
            Request::Read { query, .. } => query.rows() == Some(0),
            Request::Operate { act: OperatorAct::ChangeVoters { come, go }, .. } => come == go,
            Request::Operate { act, .. } => act.ends().as_ref().is_some_and(elsewhere),
            Request::CloseSession { session }
            | Request::Release { session, .. }
            | Request::ReleaseOverheld { session, .. }
            | Request::Cancel { session, .. }
            | Request::Downgrade { session, .. }
            | Request::Campaign { session, .. }
            | Request::Proclaim { session, .. }
            | Request::Put { session, .. }
            | Request::Delete { session, .. } => elsewhere(session),
            _ => false,
        }
    }

    fn values_shown(&self, asked: &Asked, reply: &Reply) -> Checked {
        let arrived = asked.committed;
        match (&asked.request, reply) {
            (_, Reply::Value { read, row: Some(row) }) => self.values.on_row(arrived, read.revision, row),
            (Request::Read { query: Query::Get { key }, .. }, Reply::Value { read, row: None }) => {
                self.values.on_nothing(arrived, read.revision, key)
            }
            (_, Reply::Values { read, rows, .. }) => {
                rows.iter().try_for_each(|row| self.values.on_row(arrived, read.revision, row))
            }
            _ => Ok(()),
        }
    }

    fn attached(&self, session: SessionId, token: SessionToken, reply: &Reply) -> Checked {
        match reply {
            Reply::Attached { session: attached, .. } => {
                demand(session == *attached && self.opened.get(&session) == Some(&token), "S8", || {
                    format!("session {session} is attached, which was not opened with that token")
                })
            }
            Reply::Refused(Refusal::SessionEnded { session: ended, cause }) if *ended == session => {
                self.is_ended(session, *cause)
            }
            other => Err(Violation::new("S8", format!("an attach of {session} got {other:?}"))),
        }
    }

    /// Whether the naive machine gave this answer to a claim to a resource. The answer includes its revision.
    fn is_said(&self, asked: &Asked, reply: &Reply) -> bool {
        let said = subject_of_request(&asked.request).and_then(|subject| self.said.get(&subject));
        said.is_some_and(|said| said.iter().any(|(_, said)| said == reply))
    }

    /// The answer of apply: the same command, the same answer, after the request arrived.
    fn said_since(&mut self, asked: &Asked, reply: &Reply) -> Checked {
        let subject = subject_of_request(&asked.request);
        let known = subject.as_ref().and_then(|s| self.said.get(s)).map_or(&[][..], Vec::as_slice);
        let since = known.iter().filter(|(index, _)| *index > asked.committed);
        demand(since.clone().any(|(_, said)| same(said, reply)), "S8", || {
            format!("{:?} got {reply:?}, the model said {:?}", asked.request, since.collect::<Vec<_>>())
        })
    }

    fn is_ended(&self, session: SessionId, cause: Cause) -> Checked {
        let known = self.ended.get(&session);
        // Of what never was nobody can tell it from what was forgotten.
        let forgotten = cause == Cause::Forgotten && (known.is_some() || !self.opened.contains_key(&session));
        demand(forgotten || known == Some(&cause), "S8", || {
            format!("session {session} is said to have ended ({cause}), the log says {known:?}")
        })
    }

    /// A node tells something unasked.
    ///
    /// # Errors
    /// S8 when it did not happen.
    pub fn on_push(&mut self, push: &Push) -> Checked {
        self.kept_push(push)?;
        match push {
            Push::Granted { session, ticket, fence } => {
                demand(self.granted.get(&(*session, *ticket)) == Some(fence), "S8", || {
                    format!("{push:?} is in no committed log")
                })
            }
            Push::GrantedWithNote(grant) => {
                demand(self.granted.get(&(grant.session, grant.ticket)) == Some(&grant.fence), "S8", || {
                    format!("{push:?} is in no committed log")
                })
            }
            Push::Offered { session, ticket } => {
                demand(self.offered.contains(&(*session, *ticket)), "S8", || {
                    format!("{push:?} is in no committed log")
                })
            }
            Push::SlotOver { session, ticket, run } => {
                demand(self.slots_over.get(&(*session, *ticket)) == Some(run), "S8", || {
                    format!("{push:?} is in no committed log")
                })
            }
            Push::Finished { session, ticket, outcome: Outcome::Forced } => {
                demand(self.forced.contains(&(*session, *ticket)), "S8", || {
                    format!("{push:?} is in no committed log")
                })
            }
            Push::Finished { session, ticket, outcome } => {
                let said = self.said.get(&Subject::Claim(*session, *ticket));
                let fits = said.into_iter().flatten().any(|(_, reply)| outcome_of(reply) == Some(*outcome));
                demand(fits, "S8", || format!("{push:?} is in no committed log"))
            }
            Push::SessionEnded { session, cause } => self.is_ended(*session, *cause),
            Push::Registering => demand(self.model.version() >= ClusterVersion::REGISTERING, "S8", || {
                "acquires are said to register before the cluster has that version".to_owned()
            }),
            Push::Conflict(conflict) => {
                *self.served.entry(("acquire", "conflict")).or_default() += 1;
                self.conflicts.on_push(conflict)
            }
            // What watches are told is held against the log by its own check.
            Push::LeaderChanged { .. }
            | Push::OverRate { .. }
            | Push::Dismissed { .. }
            | Push::AwaitedElsewhere { .. }
            | Push::MembersChanged { .. }
            | Push::Events { .. }
            | Push::Progress { .. }
            | Push::WatchEnded { .. } => Ok(()),
        }
    }

    /// The run is over: compares every read with the naive machine at its revision.
    ///
    /// # Errors
    /// R11.
    pub fn finish(&self, blocks: &[Block]) -> Checked {
        let mut model = Model::new(self.limits, SHARD);
        let mut effects = Vec::new();
        self.compare(&model, Revision(0))?;
        for block in blocks {
            for (place, command) in block.commands().enumerate() {
                let index = LogIndex(block.first().0 + place as u64);
                effects.clear();
                model
                    .apply(Applied { index, clock_ms: block.clock_ms() }, command, &mut effects)
                    .map_err(|e| Violation::new("R5", e.to_string()))?;
                self.compare(&model, model.revision())?;
            }
        }
        let unknown = self.read.iter().find(|(revision, _)| self.shown.binary_search(revision).is_err());
        demand(unknown.is_none(), "R11", || format!("the log has no state with the revision of {unknown:?}"))
    }

    fn compare(&self, model: &Model, index: Revision) -> Checked {
        self.rights.compare_pages(model, index)?;
        for (request, reply) in self.read.get(&index).into_iter().flatten() {
            let holds = match request {
                Request::Read { query, .. } => shows(model, query, reply),
                Request::ClaimResource { resource, key } => {
                    // Under a document the first keys may be hidden. The check of rights judges the one that is shown.
                    let is_shown = |key: &Key| match reply {
                        Reply::ResourceClaimed { other: Some(other), .. } if model.access().is_some() => {
                            other == key
                        }
                        _ => true,
                    };
                    // The claim of a place is that of its pool, if there was one when it arrived.
                    [key, &pool_or_key(key)].into_iter().any(|key| {
                        model.claims_resource(resource, key)
                            && model.resource_claimed(index, resource, key, is_shown) == *reply
                    })
                }
                _ => continue,
            };
            demand(holds, "R11", || format!("{request:?} at {index} got {reply:?}"))?;
            demand(one_leads(reply), "S9", || format!("several lead: {reply:?}"))?;
        }
        Ok(())
    }
}

/// Refusals that the shard makes by itself, without an entry in the log.
fn is_the_shards(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::NotLeader { .. }
        | Refusal::Interrupted { .. }
        | Refusal::Busy { .. }
        | Refusal::DiskFull { .. }
        | Refusal::NotAVoter { .. }
        | Refusal::NotCaughtUp { .. }
        | Refusal::Members(_)
        | Refusal::OtherTerm { .. }
        | Refusal::NotHandedOver { .. }
        | Refusal::NotYet { .. }
        | Refusal::NotAttached { .. } => true,
        Refusal::QuotaExceeded { what, .. } => what == THE_LOG,
        _ => refusal.bad_request_kind() == Some(BadRequestKind::Disruptive),
    }
}

fn outcome_of(reply: &Reply) -> Option<Outcome> {
    match reply {
        Reply::Finished { outcome, .. } => Some(*outcome),
        _ => None,
    }
}

/// Whether two answers are the same, but for what only the leader knows.
fn same(said: &Reply, reply: &Reply) -> bool {
    match (said, reply) {
        (Reply::Opened { session: a, ttl_ms: b, .. }, Reply::Opened { session: c, ttl_ms: d, .. }) => {
            (a, b) == (c, d)
        }
        // The note is judged by N1.
        (Reply::Granted { session, ticket, fence }, Reply::GrantedWithNote(grant)) => {
            (*session, *ticket, fence) == (grant.session, grant.ticket, &grant.fence)
        }
        (said, reply) => said == reply,
    }
}
