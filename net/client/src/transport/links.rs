//! The I/O driver of one pure client: its sockets and its alarm. Sessions, watches and proxies all use it.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use palisade_client_core::{Driven, Input, LinkError, LinkId, LinkRole, Output, Relay};
use palisade_types::{Diagnostic, Refusal, ShardId, Time};
use palisade_wire::{Frames, RefusedReason, ServerHello};
use tokio::io::ReadBuf;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::errors::rejections::{AuthenticationError, Rejections};
use crate::settings::addresses::{AddressBook, Seen};
use crate::settings::choice::ClusterIds;
use crate::settings::config::ClientConfig;
use crate::system::clock::{self, Alarm};
use crate::transport::cluster_check::{ClusterCheck, Greeting, Verdict};
use crate::transport::diagnosis::Diagnosis;
use crate::transport::link::{Dialer, Link, LinkEvent, Tally};

/// Bytes read from a link at a time. The room lies on the stack, because most links are idle.
const READ_BYTES: usize = 16 * 1024;
/// Events of the links' tasks that may wait.
const EVENTS_MAX: usize = 16;

/// Counts a standby while it lives.
struct Counted(Arc<Tally>);

impl Counted {
    fn new(tally: &Arc<Tally>) -> Counted {
        tally.standbys.fetch_add(1, Ordering::Relaxed);
        Counted(Arc::clone(tally))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.standbys.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What is left to the task that owns the links.
pub(crate) enum Notice<E> {
    Event(E),
    /// A node of this shard, at this endpoint, has let the client in.
    Up(ShardId, String),
    /// The nodes of this shard refuse the client's credentials, or it refuses theirs.
    Rejected(ShardId, AuthenticationError),
    /// The endpoints belong to two clusters. No request has been sent to either.
    Mixed(Diagnostic),
}

/// A node's hello, with the bytes that have followed it, which the client has not got yet.
struct Withheld {
    link: LinkId,
    ids: ClusterIds,
    bytes: Vec<u8>,
}

struct Entry {
    link: Link,
    standby: Option<Counted>,
    /// The node's address and its first bytes, until they are a whole hello. `None` if hellos are not checked.
    greeting: Option<(SocketAddr, Vec<u8>)>,
}

impl Entry {
    fn note_role(&mut self, role: Option<LinkRole>, tally: &Arc<Tally>) {
        if role == Some(LinkRole::Main) {
            self.link.follow_certificate();
        }
        let is_standby = role == Some(LinkRole::Standby);
        if is_standby != self.standby.is_some() {
            self.standby = is_standby.then(|| Counted::new(tally));
        }
    }
}

/// Dropping this ends them all.
pub(crate) struct Links {
    pub(crate) dialer: Dialer,
    pub(crate) diagnosis: Diagnosis,
    /// How often a node has rejected the client because of a limit.
    pub(crate) limits_met: usize,
    addresses: AddressBook,
    seen: Seen,
    alarm: Alarm,
    teller: mpsc::Sender<LinkEvent>,
    events: mpsc::Receiver<LinkEvent>,
    all: BTreeMap<LinkId, Entry>,
    nodes: Vec<String>,
    rejections: BTreeMap<ShardId, Rejections>,
    rejected: VecDeque<(ShardId, AuthenticationError)>,
    check: Option<ClusterCheck>,
    /// The cluster of the last hello that has passed the check.
    passed: Option<ClusterIds>,
    /// The check of one hello, or none.
    checking: JoinSet<(Withheld, Verdict)>,
    mixture: Option<Diagnostic>,
}

impl Links {
    /// Fails when the kernel gives no timer.
    pub(crate) fn new(config: &ClientConfig, dialer: Dialer, diagnosis: Diagnosis) -> io::Result<Links> {
        let ((teller, events), (all, rejections, rejected)) = (mpsc::channel(EVENTS_MAX), Default::default());
        let (alarm, nodes) = (Alarm::new()?, config.endpoints.clone());
        let addresses = config.addresses.clone().unwrap_or_default();
        Ok(Links {
            check: ClusterCheck::of(config, &addresses, &dialer),
            passed: None,
            checking: JoinSet::new(),
            mixture: None,
            dialer,
            diagnosis,
            limits_met: 0,
            addresses,
            seen: Seen::default(),
            alarm,
            teller,
            events,
            all,
            nodes,
            rejections,
            rejected,
        })
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = LinkId> {
        self.all.keys().copied()
    }

    /// Does what the client asks of its sockets, up to the next thing that concerns the task.
    pub(crate) fn poll<C: Driven>(&mut self, client: &mut C, now: Time) -> Option<Notice<C::Event>> {
        if self.addresses.exchange(client, &mut self.seen)
            && let Some(layout) = client.layout()
        {
            self.diagnosis.note_members(layout);
        }
        if let Some(rate) = client.take_exceeded_rate() {
            self.diagnosis.note_rate(rate);
        }
        while let Some(output) = client.poll(now) {
            match output {
                Output::Event(event) => return Some(Notice::Event(event)),
                Output::Dial { link: id, endpoint } => {
                    self.dialer.tally.dials.fetch_add(1, Ordering::Relaxed);
                    let (relay, is_standby) =
                        (client.relay(id).cloned(), client.role(id) == Some(LinkRole::FutureStandby));
                    let link = Link::start(
                        id,
                        endpoint,
                        relay,
                        is_standby,
                        self.dialer.clone(),
                        self.teller.clone(),
                    );
                    self.all.insert(id, Entry { link, standby: None, greeting: None });
                }
                Output::Hangup { link } => drop(self.all.remove(&link)),
                Output::Send { link, bytes } => {
                    if let Some(entry) = self.all.get_mut(&link) {
                        entry.note_role(client.role(link), &self.dialer.tally);
                        entry.link.send(bytes);
                    }
                }
                Output::Up { shard, endpoint, node, leader } => {
                    tracing::debug!(endpoint, %node, ?leader, "connected");
                    self.rejections(shard).admitted(&endpoint);
                    self.diagnosis.note_hello(client.layout());
                    if leader.is_none() {
                        // The client may stay there until there is one.
                        self.diagnosis.note_link(shard, &endpoint, &LinkError::NotLeader { leader });
                    }
                    return Some(Notice::Up(shard, endpoint));
                }
                Output::Down { shard, endpoint, error } => {
                    tracing::debug!(endpoint, ?error, "disconnected");
                    self.diagnosis.note_link(shard, &endpoint, &error);
                    if let LinkError::Refusing(Refusal::QuotaExceeded { .. })
                    | LinkError::Refused { reason: RefusedReason::Full, .. } = error
                    {
                        self.limits_met += 1;
                    }
                    let rejection = self.rejections(shard).left(&endpoint, &error);
                    self.rejected.extend(rejection.map(|error| (shard, error)));
                }
            }
        }
        let mixed = self.mixture.take().map(Notice::Mixed);
        mixed.or_else(|| self.rejected.pop_front().map(|(shard, error)| Notice::Rejected(shard, error)))
    }

    /// Waits until something happens on a link, or until the client's deadline or `until`, and hands that to the client. No
    /// link is read at other times. The alarm never rings later than `expiry`. Dropping the future loses nothing.
    pub(crate) async fn wait(
        &mut self,
        client: &mut impl Driven,
        until: Time,
        expiry: Time,
    ) -> io::Result<()> {
        if !self.checking.is_empty() {
            return self.wait_for_check(client, until, expiry).await;
        }
        self.alarm.set_before(client.next_deadline().min(until), expiry)?;
        poll_fn(|context| {
            if let Poll::Ready(Some(event)) = self.events.poll_recv(context) {
                self.take(event, client);
                return Poll::Ready(Ok(()));
            }
            // The sockets come first, because a node whose answer lies here is not late.
            let has_read = self.poll_sockets(context, client);
            if !self.checking.is_empty() {
                return Poll::Ready(Ok(()));
            }
            match self.alarm.poll_rung(context)? {
                Poll::Ready(()) => client.handle(clock::now(), Input::Tick),
                Poll::Pending if has_read => {}
                Poll::Pending => return Poll::Pending,
            }
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// The client gets no input during a check, and its own deadlines wait. It would otherwise leave the node whose hello
    /// is withheld.
    async fn wait_for_check(
        &mut self,
        client: &mut impl Driven,
        until: Time,
        expiry: Time,
    ) -> io::Result<()> {
        self.alarm.set_before(until.min(expiry), expiry)?;
        poll_fn(|context| {
            if let Poll::Ready(Some(ended)) = self.checking.poll_join_next(context) {
                let (hello, verdict) = ended?;
                self.obey(hello, verdict, client);
            } else {
                ready!(self.alarm.poll_rung(context))?;
                client.handle(clock::now(), Input::Tick);
            }
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// Passes a link's bytes to the client. A hello must first pass the check of its cluster.
    fn receive(&mut self, link: LinkId, arrived: &[u8], client: &mut impl Driven) {
        let Some(entry) = self.all.get_mut(&link) else { return };
        let Some((check, (address, mut bytes))) = self.check.as_ref().zip(entry.greeting.take()) else {
            return self.deliver(link, arrived, client);
        };
        bytes.extend_from_slice(arrived);
        let hello = match Frames::new(&bytes).next_frame() {
            Ok(None) => return entry.greeting = Some((address, bytes)),
            Ok(Some(frame)) => ServerHello::decode(&frame).ok(),
            Err(_) => None,
        };
        // The client itself reports a refusal, or bytes that are not the protocol.
        let Some(hello) = hello else { return self.deliver(link, &bytes, client) };
        let greeting = Greeting::new(&hello, &entry.link.endpoint, address);
        let hello = Withheld { link, ids: greeting.ids, bytes };
        // A task stays with the cluster that it uses, even if a newer task has already chosen the successor.
        let is_in_use = self.passed == Some(greeting.ids) && client.layout().is_some();
        match is_in_use.then_some(Verdict::Use).or_else(|| check.decide(&greeting)) {
            Some(verdict) => self.obey(hello, verdict, client),
            None => {
                let verdict = check.clone().ask_others(greeting);
                self.checking.spawn(async move { (hello, verdict.await) });
            }
        }
    }

    fn obey(&mut self, Withheld { link, ids, bytes }: Withheld, verdict: Verdict, client: &mut impl Driven) {
        match verdict {
            Verdict::Use => {
                self.passed = Some(ids);
                return self.deliver(link, &bytes, client);
            }
            Verdict::Mixed(mixture) if client.layout().is_none() => self.mixture = Some(mixture),
            // Work that has begun in one cluster continues there.
            Verdict::Mixed(_) | Verdict::Skip => {
                self.all.get(&link).inspect(|entry| self.diagnosis.note_stranger(&entry.link.endpoint));
            }
        }
        self.end(link, io::Error::other("belongs to another cluster"), client);
    }

    fn deliver(&mut self, link: LinkId, bytes: &[u8], client: &mut impl Driven) {
        let Some(entry) = self.all.get_mut(&link) else { return };
        client.handle(clock::now(), Input::Received { link, bytes });
        entry.note_role(client.role(link), &self.dialer.tally);
    }

    fn rejections(&mut self, shard: ShardId) -> &mut Rejections {
        self.rejections.entry(shard).or_insert_with(|| Rejections::new(&self.nodes, shard))
    }

    fn take(&mut self, event: LinkEvent, client: &mut impl Driven) {
        let now = clock::now();
        match event {
            LinkEvent::Up(link, shown) => {
                client.show_token(shown.token_bytes());
                client.handle(now, Input::Connected { link });
            }
            LinkEvent::Queued(link) => client.queued(now, link),
            LinkEvent::Secured(link) => client.secured(now, link),
            LinkEvent::Outdated(link) => client.reconnect(now, link),
            LinkEvent::Made(link, stream, address) => {
                let Some(entry) = self.all.get_mut(&link) else { return };
                entry.link.socket.connect(stream);
                entry.greeting = self.check.is_some().then(|| (address, Vec::new()));
            }
            LinkEvent::Down(link, cause) => self.end(link, cause, client),
        }
    }

    /// Reads each link once at most, so that none keeps the others waiting. Returns whether anything has happened.
    fn poll_sockets(&mut self, context: &mut Context<'_>, client: &mut impl Driven) -> bool {
        let (mut room, mut ended, mut has_read) = ([MaybeUninit::uninit(); READ_BYTES], Vec::new(), false);
        let mut next = LinkId(0);
        while self.checking.is_empty()
            && let Some((&link, entry)) = self.all.range_mut(next..).next()
        {
            next = LinkId(link.0 + 1);
            let (mut room, is_first) = (ReadBuf::uninit(&mut room), !entry.link.is_answered);
            let Poll::Ready(result) = entry.link.poll_read(context, &mut room) else { continue };
            has_read = true;
            if let Err(cause) = result {
                ended.push((link, cause));
                continue;
            }
            self.receive(link, room.filled(), client);
            if is_first {
                if let Some(Relay { follower, leader }) = client.relay(link) {
                    tracing::warn!(%leader, follower, "cannot reach the leader directly: a follower relays the connection");
                }
                self.dialer.tally.handshakes.fetch_add(1, Ordering::Relaxed);
            }
        }
        ended.into_iter().for_each(|(link, cause)| self.end(link, cause, client));
        has_read
    }

    fn end(&mut self, link: LinkId, cause: io::Error, client: &mut impl Driven) {
        let Some(Entry { link: Link { ref endpoint, .. }, .. }) = self.all.remove(&link) else { return };
        tracing::debug!(endpoint, error = %cause, "link ended");
        // The end of a side link says nothing of why calls fail.
        if client.role(link) == Some(LinkRole::Main) {
            let (shard, cause) = (link.shard(), self.dialer.explained(endpoint, cause));
            self.diagnosis.note_end(shard, endpoint, &cause);
            let rejection = self.rejections(shard).ended(endpoint, &cause);
            self.rejected.extend(rejection.map(|error| (shard, error)));
        }
        client.handle(clock::now(), Input::Disconnected { link });
    }
}
