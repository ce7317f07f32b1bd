//! The first renewal of each session under a leadership: it is acknowledged only once the log says that the
//! session was heard. All others never touch the log.
//!
//! After a change of leader all sessions come within moments, so those of a turn go into the log together, and before everything
//! else: such an entry passes as releases do, and is never refused. Its commit also confirms the leadership, so these
//! renewals need no confirmation round. Where a disk has no room for lists, one small entry says that
//! everybody was heard, so that the dead live a little longer and renewals are not held up.
//!
//! While a session is unheard, the leader also logs again and again how long ago leaderships began. Only memory knows
//! the time since the last such entry, so without them a dead session would live for as long as nodes keep restarting.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::take;
use core::time::Duration;

use palisade_machine::{Command, CommandRef, HEARD_MAX, Leadership};
use palisade_types::{Mutant, Revision, SessionId, Time};

use crate::lead::Lead;
use crate::lead::leadership::confirmation::Item;
use crate::lead::proposals::pending::Origin;
use crate::replica::Replica;

/// The least time between entries that need a block of their own. Clients that come one by one would cost a sync each.
const GATHER: Duration = Duration::from_millis(10);

/// In a long leadership, the time between two entries with ages is this part of its length.
const AGES_PART: u32 = 100;
/// Sessions that one turn looks at in search of an unheard one.
const LOOKS_PER_TURN: usize = 1_000;

/// When a leader logs how long ago leaderships began.
#[derive(Clone, Copy, Debug, Default)]
enum Ages {
    /// Never again: all sessions were heard.
    #[default]
    Done,
    /// As soon as there is room. A new leader may know more than the log does.
    Owed,
    /// At this time, if a session is still unheard.
    Due(Time),
    /// The next entry is due at this time, but not before the last one is applied.
    UnderWay(Time),
}

/// What a leader has still to write of sessions and leaderships, and who waits for it.
#[derive(Debug, Default)]
pub(crate) struct Roll {
    /// When this leader began to serve.
    began: Time,
    ages: Ages,
    /// All live sessions that were opened up to here were heard.
    heard_upto: Revision,
    /// Sessions that were heard, and are not in the open block yet.
    called: Vec<[u8; 8]>,
    /// Until then they are written only into a block that is begun already.
    gathers_until: Time,
    /// Renewals that wait for the last of these.
    gathering: Vec<Item>,
    /// Renewals that wait for entries on their way, in the order of these.
    waiting: VecDeque<Vec<Item>>,
}

impl Roll {
    /// Leadership was lost: everybody who waits.
    pub(crate) fn take_all(&mut self) -> Vec<Item> {
        let Roll { gathering, waiting, .. } = take(self);
        waiting.into_iter().flatten().chain(gathering).collect()
    }

    /// When something is to be written.
    pub(crate) fn due(&self) -> Time {
        let ages = match self.ages {
            Ages::Owed => Time::ZERO,
            Ages::Due(at) => at,
            Ages::Done | Ages::UnderWay(_) => Time::FAR,
        };
        if self.called.is_empty() { ages } else { ages.min(self.gathers_until) }
    }

    fn next_ages(&self, replica: &Replica, now: Time) -> Time {
        now + replica.config.ages_every.max(now.since(self.began) / AGES_PART)
    }

    /// Ages are owed if a session is unheard. Who was heard stays so, and the search goes on where it stopped.
    fn look_for_unheard(&mut self, replica: &Replica, now: Time) {
        let mut sessions = replica.machine.sessions_after(self.heard_upto);
        for _ in 0..LOOKS_PER_TURN {
            self.ages = match sessions.next() {
                Some(live) if replica.machine.is_heard(live.session) => {
                    self.heard_upto = live.session.opened;
                    continue;
                }
                Some(_) if replica.has_room_for_lists() => Ages::Owed,
                Some(_) => Ages::Due(self.next_ages(replica, now)),
                None => Ages::Done,
            };
            return;
        }
    }
}

fn renewed(item: &Item) -> &[SessionId] {
    match item {
        Item::Renew { sessions, .. } => sessions,
        Item::RenewWithTokens(renewals) => &renewals.accepted,
        _ => &[],
    }
}

impl Lead {
    /// This leader serves from here on.
    pub(crate) fn begin_roll(&mut self, replica: &Replica, now: Time) {
        self.roll.began = now;
        let has_past = replica.machine.leaderships().len() > 1;
        self.roll.ages = if has_past { Ages::Owed } else { Ages::Due(self.roll.next_ages(replica, now)) };
    }

    /// Renewals have arrived. They wait for a round of confirmation, or for the entry that says that they were heard.
    pub(crate) fn hear(&mut self, replica: &Replica, item: Item) {
        let by_tokens = matches!(item, Item::RenewWithTokens(_));
        if replica.config.mutants.has(if by_tokens {
            Mutant::TokenRenewalWithoutRound
        } else {
            Mutant::RenewWithoutRound
        }) {
            return self.rounds.skip(item);
        }
        let sessions = renewed(&item);
        let before = self.roll.called.len();
        let is_heard = |session| self.clocks.is_heard(session) || replica.machine.is_heard(session);
        let new = sessions.iter().filter(|session| !is_heard(**session));
        self.roll.called.extend(new.map(|session| session.opened.0.to_le_bytes()));
        if self.roll.called.len() == before || replica.config.mutants.has(Mutant::RenewBeforeHeard) {
            self.rounds.join(item);
        } else {
            self.roll.gathering.push(item);
        }
    }

    /// Puts into the open block what is owed, as far as there is room.
    pub(crate) fn call_roll(&mut self, replica: &Replica, now: Time) {
        if matches!(self.roll.ages, Ages::Due(at) if at <= now) {
            self.roll.look_for_unheard(replica, now);
        }
        if matches!(self.roll.ages, Ages::Owed) && self.has_room_for_roll() {
            self.roll.ages = Ages::UnderWay(self.roll.next_ages(replica, now));
            let began: Vec<_> =
                replica.leaderships.to_tell(now).into_iter().map(Leadership::to_bytes).collect();
            self.push(replica, CommandRef::Leaderships { began: &began }, Origin::Ages);
        }
        if now < self.roll.gathers_until && self.open.is_empty() {
            return;
        }
        while !self.roll.called.is_empty() && self.has_room_for_roll() {
            // From the end, so that the rest does not move.
            let mut sessions = self.roll.called.split_off(self.roll.called.len().saturating_sub(HEARD_MAX));
            if !replica.has_room_for_lists() {
                // Nobody named: all of them.
                sessions.clear();
                self.roll.called.clear();
            }
            let is_last = self.roll.called.is_empty();
            self.push(replica, CommandRef::Heard { sessions: &sessions }, Origin::Roll { is_last });
            if is_last {
                self.roll.gathers_until = now + GATHER;
                let gathered = take(&mut self.roll.gathering);
                self.roll.waiting.push_back(gathered);
            }
        }
    }

    /// Whether the open block takes any command of a roll call.
    pub(crate) fn has_room_for_roll(&self) -> bool {
        self.open.fits(Command::ROLL_BYTES_MAX)
    }

    /// The entry with ages is applied.
    pub(crate) fn ages_logged(&mut self) {
        if let Ages::UnderWay(next) = self.roll.ages {
            self.roll.ages = Ages::Due(next);
        }
    }

    /// An entry with those who were heard is applied: who waited for it goes on.
    pub(crate) fn roll_called(&mut self, replica: &Replica) {
        self.rounds.confirmed_by_commit(replica.applied, self.roll.waiting.pop_front().unwrap_or_default());
        // If the disks are slow, these sessions have renewed again in the meantime, and must not wait for a second write.
        // The entry is older than those renewals, so it does not confirm them.
        let is_heard = |item: &mut Item| renewed(item).iter().all(|id| replica.machine.is_heard(*id));
        for later in self.roll.waiting.iter_mut().chain([&mut self.roll.gathering]) {
            later.extract_if(.., is_heard).for_each(|item| self.rounds.join(item));
        }
    }
}
