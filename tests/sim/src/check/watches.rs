//! The watch rules: what watchers are told, held against the events of the committed log.
//!
//! - W1: a change that is told is in the committed log, as it is told.
//! - W2: nothing that is selected is left out, unless the stream says that changes were coalesced, or
//!   begins anew and says why.
//! - W3: nothing is told twice, and nothing out of the order of revisions, whichever nodes tell it and
//!   whatever became of them.
//! - W4: the present state is that of the committed log at the revision it is told for.
//! - W5: a cursor claims no more than was told.
//! - W6: no node breaks the protocol of watches.
//! - W7: in the end everybody has been told everything.
//! - W8: a stream begins anew only if it must, and says why: because it was asked to, because the present
//!   state was not whole when the connection broke, or because more has happened since its cursor than a
//!   node keeps.
//!
//! W9, of observers of elections, is in [`super::observers`], and K4, of half a write, in [`super::writes`].

use palisade_client_core::{Listing, NoteItem, WatchItem};
use palisade_machine::model::Model;
use palisade_machine::{Applied, Command, Effect};
use palisade_types::write::Write;
use palisade_types::{
    AnyEvent, Block, ClusterLimits, Cursor, Epoch, Event, Happened, Key, LogIndex, Reply, Revision, Selector,
    ShardId, Writer,
};
use palisade_wire::Push;

use super::observers::Observing;
use super::tally::{Rule, Tally};
use super::view::View;
use super::writes::demand_whole;
use super::{Checked, Violation, demand, unwrapped};

/// The events of the committed log, as the naive machine tells them.
pub struct Committed {
    shard: ShardId,
    model: Model,
    /// What they come to.
    view: View,
    replayed: usize,
    /// In the order of the log.
    events: Vec<AnyEvent>,
    /// The guarded writes that have succeeded.
    writes: Vec<(Revision, Write)>,
    last: Revision,
    /// So many events every node keeps at least.
    kept: usize,
    /// The newest snapshot that a node has begun behind: of what was before, it knows no event.
    begun_behind: Revision,
    pub(crate) tally: Tally,
}

impl Committed {
    /// Of an empty log, on nodes with histories of so many events. They forget them a segment at a time.
    pub fn new(limits: ClusterLimits, shard: ShardId, history: usize) -> Committed {
        let model = Model::new(limits, shard);
        let (view, events) = (View::default(), Vec::new());
        Committed {
            shard,
            model,
            view,
            replayed: 0,
            events,
            writes: Vec::new(),
            last: Revision(0),
            kept: history / 2,
            begun_behind: Revision(0),
            tally: Tally::default(),
        }
    }

    /// A node has begun behind a snapshot, at a start or by an installation.
    pub fn on_begun_behind(&mut self, snapshot: Revision) {
        self.begun_behind = self.begun_behind.max(snapshot);
    }

    /// Whether so much has happened since a revision that nodes may have forgotten some of it.
    fn may_be_forgotten(&self, revision: Revision) -> bool {
        let is_old = self.events.len() - self.after(revision) >= self.kept;
        let is_behind = !is_old && revision < self.begun_behind;
        !self.tally.judges(Rule::W8, !is_behind) || is_old
    }

    /// Takes in what was committed meanwhile. `blocks` is the whole committed log.
    ///
    /// # Errors
    /// R5 when a command does not apply; W4 when the events do not come to what the state is.
    pub fn replay(&mut self, blocks: &[Block]) -> Checked {
        let mut effects = Vec::new();
        let before = self.last;
        while let Some(block) = blocks.get(self.replayed) {
            self.replayed += 1;
            for (place, command) in block.commands().enumerate() {
                let index = LogIndex(block.first().0 + place as u64);
                effects.clear();
                let at = Applied { index, clock_ms: block.clock_ms() };
                self.model
                    .apply(at, command, &mut effects)
                    .map_err(|e| Violation::new("R5", e.to_string()))?;
                self.last = self.model.revision();
                if let [Effect::Reply(Reply::Written { revision, .. })] = effects[..]
                    && revision == self.last
                    && let Some(Command::Write { write, .. }) = unwrapped(command)
                {
                    self.writes.push((revision, write));
                }
                let noted = self.model.noted().iter().cloned().map(AnyEvent::Note);
                for event in noted.chain(self.model.news().iter().cloned().map(AnyEvent::Plain)) {
                    self.view.learn(&event);
                    self.events.push(event);
                }
            }
        }
        if self.last == before {
            return Ok(());
        }
        let state = View::of(&self.model.present(), self.model.notes());
        let known = self.view.of_keys();
        demand(known == state, "W4", || {
            format!("at {} the events come to {known:?}, the state is {state:?}", self.last)
        })
    }

    pub(crate) fn writes(&self) -> &[(Revision, Write)] {
        &self.writes
    }

    /// The revision of the first grant of a lock that excludes the one with this epoch.
    pub(crate) fn successor(&self, lock: &str, epoch: Epoch) -> Option<Revision> {
        let excludes = |event: &Event| {
            event.what.grant().is_some_and(|(_, barrier)| barrier > epoch)
                && event.key.as_deref() == Some(lock)
        };
        self.events
            .iter()
            .find(|event| matches!(event, AnyEvent::Plain(event) if excludes(event)))
            .map(AnyEvent::revision)
    }

    /// What is known of one key alone.
    pub fn view_of(&self, key: &Key, upto: Revision) -> View {
        self.view(&Selector::Key(key.clone()), upto)
    }

    /// What happened to an election from one revision on and before another.
    pub fn changes_of_election<'a>(
        &'a self,
        election: &'a Key,
        (from, to): (Revision, Revision),
    ) -> impl Iterator<Item = &'a Event> {
        let (first, end) = (self.after(from.prev()), self.after(to.prev()));
        let events = self.events.get(first..end).unwrap_or_default().iter();
        let changes = |event: &&Event| !matches!(event.what, Happened::Retired { .. });
        events
            .filter_map(|event| if let AnyEvent::Plain(event) = event { Some(event) } else { None })
            .filter(|event| event.key.as_ref() == Some(election) && !event.what.is_of_value())
            .filter(changes)
    }

    /// Where the events behind a revision begin.
    fn after(&self, revision: Revision) -> usize {
        self.events.partition_point(|event| event.revision() <= revision)
    }

    fn holds(&self, event: &AnyEvent) -> bool {
        let of_revision = &self.events[self.after(event.revision().prev())..self.after(event.revision())];
        of_revision.contains(event)
    }

    /// What somebody knows who was told all that is selected up to a revision.
    fn view(&self, selector: &Selector, upto: Revision) -> View {
        let mut view = View::default();
        let all = &self.events[..self.after(upto)];
        all.iter().filter(|event| selects(selector, event)).for_each(|event| view.learn(event));
        view
    }

    /// A node pushes something for a watch.
    ///
    /// # Errors
    /// W1 when it did not happen.
    pub fn on_push(&self, push: &Push) -> Checked {
        let Push::Events { events, present, upto, .. } = push else { return Ok(()) };
        let events = events.decode_all().map_err(|e| Violation::new("W6", e.to_string()))?;
        for event in &events {
            let is_row = match event {
                AnyEvent::Plain(event) => event.what.is_present(),
                AnyEvent::Note(event) => event.is_present,
            };
            let fits = if is_row { *present && event.revision() <= *upto } else { self.holds(event) };
            demand(fits, "W1", || format!("{event:?} is told, and is not in the committed log"))?;
        }
        demand(*upto <= self.last, "W5", || {
            format!("all is said to be told up to {upto}, {} is committed", self.last)
        })
    }
}

fn selects(selector: &Selector, event: &AnyEvent) -> bool {
    let mut bytes = Vec::new();
    event.encode(&mut Writer(&mut bytes));
    selector.selects(&bytes)
}

/// What one watcher has been told.
#[derive(Debug)]
pub struct Stream {
    selector: Selector,
    /// Of an election: the observer on top of it.
    observing: Option<Observing>,
    /// All is told up to here; unknown before the first cursor.
    known: Option<Revision>,
    /// Of the events behind that, so many.
    ahead: usize,
    /// What it knows, if it began with the present state.
    view: Option<View>,
    listing: bool,
}

impl Stream {
    /// A stream that goes on behind a revision, or begins now, or with the present state.
    pub fn new(selector: Selector, known: Option<Revision>) -> Stream {
        let observing = match &selector {
            Selector::Key(key) if key.starts_with("election") => Some(Observing::new(key.clone())),
            _ => None,
        };
        Stream { selector, observing, known, ahead: 0, view: None, listing: false }
    }

    /// The application died, and goes on behind the cursor it had kept, with what it knew then.
    pub fn restart(&mut self, committed: &Committed, cursor: Revision) {
        self.observing.iter_mut().for_each(Observing::restart);
        self.known = Some(cursor);
        self.ahead = 0;
        self.listing = false;
        if self.view.is_some() {
            self.view = Some(committed.view(&self.selector, cursor));
        }
    }

    /// Where its application goes on when it dies, given where its watch would: an observer says it itself.
    pub fn keeps(&self, cursor: Option<Cursor>) -> Option<Cursor> {
        match &self.observing {
            Some(observing) => observing.cursor().cloned(),
            None => cursor,
        }
    }

    /// What an observer on top of it has told.
    pub fn observed(&self) -> u64 {
        self.observing.as_ref().map_or(0, |observing| observing.told)
    }

    /// Where the next event is looked for.
    fn next<'a>(&self, committed: &'a Committed) -> Option<&'a AnyEvent> {
        let from = committed.after(self.known?);
        committed.events[from..].iter().filter(|event| selects(&self.selector, event)).nth(self.ahead)
    }

    /// The watcher is told something.
    ///
    /// # Errors
    /// The rule it breaks.
    pub fn on_item(&mut self, committed: &Committed, item: &WatchItem) -> Checked {
        self.check(committed, item)?;
        match &mut self.observing {
            Some(observing) => observing.on_item(committed, item),
            None => Ok(()),
        }
    }

    /// The watcher is told of a note.
    ///
    /// # Errors
    /// The rule it breaks.
    pub fn on_note(&mut self, committed: &Committed, item: &NoteItem) -> Checked {
        let event = AnyEvent::Note(item.event.clone());
        match item.event.is_present {
            true => self.row(&event),
            false => self.change_at(committed, &event, item.coalesced, item.cursor.as_ref()),
        }
    }

    /// W8: whether it has this reason to begin anew.
    pub fn may_list(&self, committed: &Committed, why: Listing) -> bool {
        match why {
            Listing::Asked => self.known.is_none() && !self.listing,
            Listing::Interrupted => self.listing,
            Listing::Compacted | Listing::Lagged => {
                self.listing || self.known.is_none_or(|known| committed.may_be_forgotten(known))
            }
        }
    }

    /// A change of another shard has come with this cursor.
    ///
    /// # Errors
    /// The rule it breaks.
    pub fn on_passing_cursor(&mut self, committed: &Committed, cursor: &Cursor) -> Checked {
        match self.known.is_some() && cursor.revision(committed.shard) == self.known {
            true => Ok(()),
            false => self.check(committed, &WatchItem::Progress { cursor: cursor.clone() }),
        }
    }

    fn check(&mut self, committed: &Committed, item: &WatchItem) -> Checked {
        match item {
            WatchItem::Listing(_) => {
                (self.listing, self.view) = (true, Some(View::default()));
                Ok(())
            }
            WatchItem::Row(event) => self.row(&AnyEvent::Plain(event.clone())),
            WatchItem::Listed { cursor } => {
                self.listing = false;
                self.move_to(committed, cursor.revision(committed.shard))
            }
            WatchItem::Change { event, coalesced, cursor } => {
                self.change_at(committed, &AnyEvent::Plain(event.clone()), *coalesced, cursor.as_ref())
            }
            WatchItem::Progress { cursor } => {
                self.view.iter().try_for_each(|view| demand_whole(view.values()))?;
                let upto = cursor.revision(committed.shard);
                if self.known.is_some() && upto.is_some_and(|upto| Some(upto) > self.known) {
                    let missing = self.next(committed).filter(|event| Some(event.revision()) <= upto);
                    demand(missing.is_none(), "W2", || {
                        format!("all is said to be told up to {upto:?}, but {missing:?} was not: {self:?}")
                    })?;
                }
                self.move_to(committed, upto)
            }
        }
    }

    fn row(&mut self, event: &AnyEvent) -> Checked {
        demand(self.listing, "W4", || format!("{event:?} out of place"))?;
        self.learn(event);
        Ok(())
    }

    fn change_at(
        &mut self,
        committed: &Committed,
        event: &AnyEvent,
        coalesced: bool,
        cursor: Option<&Cursor>,
    ) -> Checked {
        self.change(committed, event, coalesced)?;
        let Some(upto) = cursor.map(|cursor| cursor.revision(committed.shard)) else { return Ok(()) };
        // Here a proxy gives the event an id, and a follower shows what it knows.
        if let Some(view) = self.view.as_ref().filter(|_| upto == Some(event.revision())) {
            demand_whole(view.values())?;
        }
        self.move_within(committed, upto, event)
    }

    fn learn(&mut self, event: &AnyEvent) {
        if let Some(view) = &mut self.view {
            view.learn(event);
        }
    }

    fn change(&mut self, committed: &Committed, event: &AnyEvent, coalesced: bool) -> Checked {
        demand(committed.holds(event), "W1", || format!("{event:?} is in no committed log"))?;
        demand(selects(&self.selector, event), "W1", || format!("{event:?} was not asked for"))?;
        self.learn(event);
        if self.listing || self.known.is_none() {
            return Ok(());
        }
        while let Some(next) = self.next(committed) {
            self.ahead += 1;
            if next == event {
                return Ok(());
            }
            demand(coalesced, "W2", || format!("{event:?} is told, {next:?} was left out: {self:?}"))?;
        }
        Err(Violation::new("W3", format!("{event:?} is told again, or too late: {self:?}")))
    }

    /// A cursor that comes with a change: it may be in the midst of what a push tells.
    fn move_within(&mut self, committed: &Committed, upto: Option<Revision>, event: &AnyEvent) -> Checked {
        let (Some(upto), Some(known)) = (upto, self.known) else {
            self.known = upto.or(self.known);
            return Ok(());
        };
        demand(upto <= event.revision() && upto >= known, "W5", || {
            format!("the cursor {upto} comes with {event:?}, after {known}")
        })?;
        let from = committed.after(known);
        let passed = committed.events[from..committed.after(upto)].iter();
        let passed = passed.filter(|event| selects(&self.selector, event)).count();
        demand(passed <= self.ahead, "W5", || {
            format!("the cursor {upto} passes over what was not told: {self:?}")
        })?;
        (self.known, self.ahead) = (Some(upto), self.ahead - passed);
        Ok(())
    }

    /// All is told up to a revision.
    fn move_to(&mut self, committed: &Committed, upto: Option<Revision>) -> Checked {
        let Some(upto) = upto else { return Err(Violation::new("W5", "a cursor of nothing".to_string())) };
        demand(self.known.is_none_or(|known| known <= upto), "W3", || {
            format!("a watch went back to {upto}: {self:?}")
        })?;
        (self.known, self.ahead) = (Some(upto), 0);
        let Some(view) = &self.view else { return Ok(()) };
        let wanted = committed.view(&self.selector, upto);
        demand(*view == wanted, "W4", || format!("at {upto} it knows {view:?}, it should {wanted:?}"))
    }

    /// The run is over.
    ///
    /// # Errors
    /// W7 when something was never told.
    pub fn finish(&self, committed: &Committed) -> Checked {
        let missing = self.next(committed);
        demand(!self.listing && self.known.is_some() && missing.is_none(), "W7", || {
            format!("{missing:?} was never told, or nothing at all: {self:?}")
        })
    }
}
