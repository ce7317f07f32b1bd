//! Following an election: the events of its key become who leads, and what the leader says.
//!
//! Only what could be seen is said. Where one leader follows another under one revision, nobody could have
//! found the election vacant in between, so no vacancy is said.

use alloc::collections::VecDeque;

use palisade_types::{Cursor, Epoch, Event, Fence, Happened, Key, Name, Revision, SessionId, Value};

use crate::watch::{Listing, WatchItem};

/// The leader of an election. Its value tells you, for example, where to send work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The leader's value.
    pub value: Value,
    /// The leader's session.
    pub session: SessionId,
    /// The owner tag of that session.
    pub owner: Option<Name>,
    /// The fencing token of this leadership. An announcement with a lower epoch is out of date.
    pub fence: Fence,
}

/// An update from an election observer: a new leader, a new value, or a vacancy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The revision of the change, or the revision of the current state.
    pub revision: Revision,
    /// The leader, or `None` if the election has no leader.
    pub leader: Option<Leader>,
    /// The last epoch granted, to the current leader or to the previous leader. If the election is unknown, the next
    /// leader will have a higher epoch than this.
    pub epoch: Epoch,
    /// Set if this update is the current state rather than a change, and gives the reason. For any reason other than
    /// [`Listing::Asked`], earlier changes may have been missed.
    pub present: Option<Listing>,
    /// Whether earlier changes were skipped because the stream was read too slowly.
    pub coalesced: bool,
    /// The position from which to resume after you have handled this update. A resumed observer may report this update
    /// again.
    pub cursor: Option<Cursor>,
}

/// The observed key is held as a lock. Check the name of the election.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key} is a lock, not an election")]
pub struct NotAnElection {
    pub key: Key,
}

/// Makes of the items of a watch of one key what observers of an election are told.
#[derive(Debug)]
pub struct Observer {
    /// What is known; unknown before the first of it is told.
    seat: Option<Seat>,
    /// The present state is being told, and why.
    listing: Option<Listing>,
    /// A leadership is over: vacant, unless the next begins under the same revision.
    vacated: Option<Vacated>,
    /// Changes were left out since the last that was told.
    coalesced: bool,
    told: VecDeque<Observed>,
    cursor: Option<Cursor>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Seat {
    epoch: Epoch,
    leader: Option<Leader>,
}

#[derive(Debug)]
struct Vacated {
    revision: Revision,
    epoch: Epoch,
    cursor: Option<Cursor>,
}

/// What an event says of an election.
enum Said {
    Leads(Seat),
    Vacant(Epoch),
    Nothing,
}

impl Observer {
    /// Of nothing yet.
    pub fn new() -> Observer {
        Observer {
            seat: None,
            listing: None,
            vacated: None,
            coalesced: false,
            told: VecDeque::new(),
            cursor: None,
        }
    }

    /// What is to be told next.
    pub fn poll(&mut self) -> Option<Observed> {
        let next = self.told.pop_front()?;
        if next.cursor.is_some() {
            self.cursor.clone_from(&next.cursor);
        }
        Some(next)
    }

    /// Where to go on behind what [`Observer::poll`] has given: it moves on also while nothing happens.
    pub fn cursor(&self) -> Option<&Cursor> {
        self.cursor.as_ref()
    }

    /// Takes the next item of the watch.
    ///
    /// # Errors
    /// [`NotAnElection`] when a lock is held under this name.
    pub fn take(&mut self, item: WatchItem) -> Result<(), NotAnElection> {
        match item {
            WatchItem::Listing(why) => {
                // One that is told anew still is told for the first reason.
                let why = self.listing.filter(|_| why == Listing::Interrupted).unwrap_or(why);
                (self.listing, self.seat, self.vacated) = (Some(why), None, None);
            }
            WatchItem::Row(event) | WatchItem::Change { event, cursor: None, .. } => match said(event)? {
                Said::Leads(seat) => self.seat = Some(seat),
                Said::Vacant(epoch) => self.seat = Some(Seat { epoch, leader: None }),
                Said::Nothing => {}
            },
            WatchItem::Listed { cursor } => {
                let seat = self.seat.take().unwrap_or(Seat { epoch: Epoch(0), leader: None });
                let revision = revision_of(&cursor);
                // The present state leaves nothing out that it does not say itself.
                self.coalesced = false;
                self.tell(revision, seat, Some(cursor));
            }
            WatchItem::Change { event, coalesced, cursor: Some(cursor) } => {
                self.coalesced |= coalesced;
                self.change(event, cursor)?;
            }
            WatchItem::Progress { cursor } => self.move_to(cursor),
        }
        Ok(())
    }

    fn change(&mut self, event: Event, cursor: Cursor) -> Result<(), NotAnElection> {
        let revision = event.revision;
        if self.vacated.as_ref().is_some_and(|vacated| vacated.revision < revision) {
            self.tell_vacancy(None);
        }
        match said(event)? {
            Said::Leads(seat) => {
                self.vacated = None;
                self.tell(revision, seat, Some(cursor.clone()));
            }
            Said::Vacant(epoch) => {
                self.vacated = Some(Vacated { revision, epoch, cursor: Some(cursor.clone()) });
            }
            Said::Nothing => {}
        }
        self.move_to(cursor);
        Ok(())
    }

    /// All is known up to a cursor.
    fn move_to(&mut self, cursor: Cursor) {
        let upto = revision_of(&cursor);
        if self.vacated.as_ref().is_some_and(|vacated| vacated.revision <= upto) {
            self.tell_vacancy(Some(cursor.clone()));
        }
        if self.told.is_empty() && self.vacated.is_none() && self.listing.is_none() {
            self.cursor = Some(cursor);
        }
    }

    fn tell_vacancy(&mut self, cursor: Option<Cursor>) {
        let Some(vacated) = self.vacated.take() else { return };
        let seat = Seat { epoch: vacated.epoch, leader: None };
        // That an operator forgets a record changes nothing here.
        if self.seat.as_ref() != Some(&seat) {
            self.tell(vacated.revision, seat, cursor.or(vacated.cursor));
        }
    }

    fn tell(&mut self, revision: Revision, seat: Seat, cursor: Option<Cursor>) {
        self.told.push_back(Observed {
            revision,
            leader: seat.leader.clone(),
            epoch: seat.epoch,
            present: self.listing.take(),
            coalesced: ::core::mem::take(&mut self.coalesced),
            cursor,
        });
        self.seat = Some(seat);
    }
}

impl Default for Observer {
    fn default() -> Observer {
        Observer::new()
    }
}

fn revision_of(cursor: &Cursor) -> Revision {
    cursor.revisions.first().map_or(Revision(0), |(_, revision)| *revision)
}

fn said(event: Event) -> Result<Said, NotAnElection> {
    let Event { key: Some(key), session, owner, what, .. } = event else { return Ok(Said::Nothing) };
    Ok(match what {
        Happened::Leads { epoch, value, .. }
        | Happened::Elected { epoch, value }
        | Happened::Proclaimed { epoch, value } => match Fence::new(key, epoch, epoch) {
            Ok(fence) => Said::Leads(Seat { epoch, leader: Some(Leader { value, session, owner, fence }) }),
            // No grant has such an epoch.
            Err(_) => Said::Nothing,
        },
        Happened::Free { epoch } | Happened::Released { epoch, .. } | Happened::Retired { epoch } => {
            Said::Vacant(epoch)
        }
        Happened::Held { .. } | Happened::Granted { .. } => return Err(NotAnElection { key }),
        // An ephemeral key of the same name.
        _ => Said::Nothing,
    })
}
