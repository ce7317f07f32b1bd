//! Renewals of many callers, packed into few frames.
//!
//! A frame that has room left waits for the answer to the last such frame, but only briefly. So a lone renewal leaves at
//! once, and under load the frames fill by themselves. No renewal joins a frame that has left.

use ::core::time::Duration;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::vec::Vec;
use palisade_types::{Refusal, Reply, SessionId, SessionToken, Ticket, Time};
use palisade_wire::{ATTACH_SESSIONS_MAX, Request};

use super::types::{Action, CallId, Channel, Chunk, Failure, Frame, Renewal, Subject, Timeout};
use crate::channel::ConnectionId;
use crate::io::LinkError;
use crate::retry::is_transient;
use crate::timeouts::backoff;
use crate::timers::Timers;

/// Full frames on their way. More would only stand in front of the next single renewal.
const FULL_FRAMES_MAX: usize = 16;
/// The longest wait of a frame for another. That one may wait for a slow disk, because of a single session.
const GATHER_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
struct Renewing {
    so_far: Renewal,
    /// Chunks that are unsent or on their way.
    chunks: usize,
    /// Sessions in no chunk. Those that the leader was too busy for come back here, until the rest is answered.
    todo: Vec<(SessionToken, SessionId)>,
    attempts: u32,
    timeout: Timeout,
    timer: Time,
}

/// The renewals for one shard.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    pub(super) connection: ConnectionId,
    timers: Timers<CallId>,
    calls: BTreeMap<CallId, Renewing>,
    /// Unsent chunks of one session, which go ahead of the lists.
    singles: VecDeque<Chunk>,
    lists: VecDeque<Chunk>,
    /// Sessions in both queues.
    unsent: usize,
    /// Full frames on their way.
    full_frames: usize,
    /// Until when the next frame with room left waits, if it does.
    gathers_until: Option<Time>,
    pub(super) frames: u64,
}

impl Renewals {
    pub(super) fn new(connection: ConnectionId) -> Renewals {
        Renewals { connection, ..Renewals::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn remove(&mut self, channel: &mut Channel, id: CallId) -> Option<Renewal> {
        let mut call = self.calls.remove(&id)?;
        self.timers.set(id, &mut call.timer, Time::FAR);
        channel.touch(self.connection);
        // Calls mostly end in the order in which they came, so this keeps the queues short while there is no leader.
        for queue in [&mut self.singles, &mut self.lists] {
            while let Some(gone) = queue.pop_front_if(|chunk| !self.calls.contains_key(&chunk.call)) {
                self.unsent -= gone.sessions.len();
            }
        }
        Some(call.so_far)
    }

    pub(super) fn deadline(&self) -> Time {
        self.gathers_until.filter(|_| self.unsent > 0).unwrap_or(Time::FAR).min(self.timers.next())
    }

    /// A frame is no longer on its way.
    fn landed(&mut self, frame: &Frame) {
        match frame.is_full {
            true => self.full_frames -= 1,
            false => self.gathers_until = None,
        }
    }

    pub(super) fn put_back(&mut self, frame: Frame) {
        self.landed(&frame);
        for chunk in frame.chunks.into_iter().rev() {
            self.unsent += chunk.sessions.len();
            self.queue_of(&chunk).push_front(chunk);
        }
    }

    fn queue_of(&mut self, chunk: &Chunk) -> &mut VecDeque<Chunk> {
        if chunk.sessions.len() == 1 { &mut self.singles } else { &mut self.lists }
    }

    /// Queues what a call has to do.
    fn enqueue(&mut self, id: CallId) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let sessions = ::core::mem::take(&mut call.todo);
        (call.chunks, call.attempts) = (sessions.len().div_ceil(ATTACH_SESSIONS_MAX), call.attempts + 1);
        self.unsent += sessions.len();
        for sessions in sessions.chunks(ATTACH_SESSIONS_MAX) {
            let chunk = Chunk { call: id, sessions: sessions.to_vec() };
            self.queue_of(&chunk).push_back(chunk);
        }
    }

    /// The next frame, if one may leave now.
    fn next_frame(&mut self, now: Time) -> Option<(Frame, Request)> {
        let is_full = self.unsent >= ATTACH_SESSIONS_MAX && self.full_frames < FULL_FRAMES_MAX;
        if self.unsent == 0 || (!is_full && self.gathers_until.is_some()) {
            return None;
        }
        // The answer names sessions by their ids, so an id stands in a frame with one token only.
        let (mut tokens, mut chunks) = (BTreeMap::new(), Vec::new());
        let fits = |chunk: &Chunk, tokens: &BTreeMap<SessionId, SessionToken>| {
            tokens.len() + chunk.sessions.len() <= ATTACH_SESSIONS_MAX
                && chunk.sessions.iter().all(|(token, id)| tokens.get(id).is_none_or(|other| other == token))
        };
        for queue in [&mut self.singles, &mut self.lists] {
            while let Some(chunk) = queue.pop_front_if(|chunk| fits(chunk, &tokens)) {
                self.unsent -= chunk.sessions.len();
                if self.calls.contains_key(&chunk.call) {
                    tokens.extend(chunk.sessions.iter().map(|(token, id)| (*id, *token)));
                    chunks.push(chunk);
                }
            }
        }
        if chunks.is_empty() {
            return None;
        }
        match is_full {
            true => self.full_frames += 1,
            false => self.gathers_until = Some(now + GATHER_MAX),
        }
        let sessions = tokens.into_iter().map(|(id, token)| (token, id)).collect();
        Some((Frame { chunks, is_full }, Request::RenewWithTokens { sessions }))
    }

    pub(super) fn add(
        &mut self,
        channel: &mut Channel,
        id: CallId,
        mut sessions: Vec<(SessionToken, SessionId)>,
    ) {
        sessions.sort_unstable_by_key(|(_, session)| *session);
        sessions.dedup();
        let twice = sessions.windows(2).find(|pair| pair[0].1 == pair[1].1).map(|pair| pair[0].1);
        if twice.is_some() || sessions.is_empty() {
            let reason =
                twice.map(|session| format!("session {session} is listed with two different secrets"));
            let refusal =
                reason.map(|reason| Failure::Refused(Refusal::BadRequest { reason: reason.into() }));
            return channel
                .emit(Action::Renewed { call: id, result: refusal.map_or(Ok(Renewal::default()), Err) });
        }
        let (timeout, mut timer) = (Timeout::new(channel.now), Time::FAR);
        self.timers.set(id, &mut timer, timeout.until);
        let so_far = Renewal::default();
        self.calls.insert(id, Renewing { so_far, chunks: 0, todo: sessions, attempts: 0, timeout, timer });
        self.enqueue(id);
        channel.touch(self.connection).hurry();
    }

    fn end(&mut self, channel: &mut Channel, id: CallId, end: Result<(), Failure>) {
        if let Some(renewal) = self.remove(channel, id) {
            channel.emit(Action::Renewed { call: id, result: end.map(|()| renewal) });
        }
    }

    pub(super) fn fail_all(&mut self, channel: &mut Channel, failure: &Failure) {
        while let Some(&id) = self.calls.keys().next() {
            self.end(channel, id, Err(failure.clone()));
        }
    }

    pub(super) fn send(&mut self, channel: &mut Channel) {
        while channel.peer_with_room(self.connection).is_some_and(|peer| peer.leads())
            && let Some((frame, request)) = self.next_frame(channel.now)
        {
            self.frames += 1;
            channel.send(self.connection, Subject::Renewals(frame), &request);
        }
    }

    pub(super) fn reply(
        &mut self,
        channel: &mut Channel,
        frame: Frame,
        reply: Reply,
    ) -> Result<(), LinkError> {
        let (mut refused, mut lost) = match reply {
            Reply::RenewedWithTokens { refused, lost } => (refused, lost),
            Reply::Refused(refusal) => {
                self.frame_refused(channel, frame, &refusal);
                return Ok(());
            }
            _ => {
                self.put_back(frame);
                return Err(LinkError::wrong_answer());
            }
        };
        refused.sort_by_key(|(session, _)| *session);
        lost.sort_unstable();
        self.frame_answered(channel, frame, |call, token, session| match of(&refused, session).first() {
            Some((_, refusal)) if refusal.is_final() => call.so_far.refused.push((session, refusal.clone())),
            Some(_) => call.todo.push((token, session)),
            None => call.so_far.lost.extend_from_slice(of::<Ticket>(&lost, session)),
        });
        Ok(())
    }

    fn frame_refused(&mut self, channel: &mut Channel, frame: Frame, refusal: &Refusal) {
        if !is_transient(refusal) {
            let failure = Failure::Refused(refusal.clone());
            frame.chunks.iter().for_each(|chunk| self.end(channel, chunk.call, Err(failure.clone())));
        }
        self.frame_answered(channel, frame, |call, token, session| call.todo.push((token, session)));
    }

    fn frame_answered(
        &mut self,
        channel: &mut Channel,
        frame: Frame,
        record: impl Fn(&mut Renewing, SessionToken, SessionId),
    ) {
        self.landed(&frame);
        for Chunk { call: id, sessions } in frame.chunks {
            let Some(call) = self.calls.get_mut(&id) else { continue };
            sessions.into_iter().for_each(|(token, session)| record(call, token, session));
            call.chunks -= 1;
            match (call.chunks, call.todo.is_empty()) {
                (0, true) => self.end(channel, id, Ok(())),
                (0, false) => {
                    let again =
                        channel.now + backoff(&channel.cluster.config, call.attempts - 1, &mut channel.rng);
                    self.timers.set(id, &mut call.timer, again.min(call.timeout.until));
                }
                _ => {}
            }
        }
    }

    pub(super) fn tick(&mut self, channel: &mut Channel) {
        let now = channel.now;
        if self.gathers_until.take_if(|until| now >= *until).is_some() {
            channel.touch(self.connection);
        }
        while let Some(id) = self.timers.due(now)
            && let Some(call) = self.calls.get_mut(&id)
        {
            let is_paused = call.chunks == 0;
            if !call.timeout.lasts(now, !is_paused && channel.has_live_leader(self.connection)) {
                self.end(channel, id, Err(Failure::Unavailable));
                continue;
            }
            self.timers.set(id, &mut call.timer, call.timeout.until);
            if is_paused {
                self.enqueue(id);
                channel.touch(self.connection);
            }
        }
    }
}

/// The rows of one session, from rows in the order of their sessions.
fn of<T>(rows: &[(SessionId, T)], session: SessionId) -> &[(SessionId, T)] {
    let rest = &rows[rows.partition_point(|(other, _)| *other < session)..];
    &rest[..rest.partition_point(|(other, _)| *other == session)]
}
