//! What reads learn from the events that are kept for watches: the audit, and the owners of sessions that have ended.

use alloc::vec::Vec;

use palisade_machine::Machine;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::reply::ReadMark;
use palisade_types::{
    Actor, AnyEvent, AuditRow, Epoch, Event, Happened, Name, Reader, Refusal, Reply, Revision, SessionId,
};

use super::Watches;
use super::history::revision_of;

impl Watches {
    /// The owner tag of a session, if the history still has its opening.
    pub(crate) fn owner_of(&self, session: SessionId) -> Option<Name> {
        let event = Event::decode(&mut Reader::new(self.records_at(session.opened).next()?)).ok()?;
        event.owner.filter(|_| event.session == session)
    }

    /// The event by which a session lost a grant of a key or of a place of it, if the history still has it.
    pub(crate) fn release_of(
        &self,
        revision: Revision,
        key: &str,
        session: SessionId,
        epoch: Epoch,
    ) -> Option<(Event, Option<Actor>)> {
        let is_meant = |record: &&[u8]| {
            let rest = Event::key_in(record).strip_prefix(key.as_bytes());
            matches!(rest, Some([] | [b'#', ..]))
                && Event::grant_in(record).is_some_and(|(of, _)| of == epoch)
        };
        self.records_at(revision).filter(is_meant).find_map(|record| {
            match AnyEvent::decode(&mut Reader::new(record)) {
                Ok((AnyEvent::Plain(event), actor))
                    if event.session == session && matches!(event.what, Happened::Released { .. }) =>
                {
                    Some((event, actor))
                }
                _ => None,
            }
        })
    }

    /// A page of the audit: all of the history behind a revision, nothing coalesced.
    pub(crate) fn audit(
        &self,
        machine: &Machine,
        read: ReadMark,
        after: Revision,
        skip: u32,
        rows: u32,
    ) -> Reply {
        if let Some(oldest) = self.resumes_from(after) {
            return Reply::Refused(Refusal::Compacted { oldest });
        }
        let first = self.history.after(after) + u64::from(skip);
        let end = self.history.end().min(first + u64::from(rows.min(PAGE_ROWS_MAX)));
        let row = |number| {
            let record = self.history.get(number)?;
            let mut row = AuditRow::of_record(record).expect("the history holds records");
            row.time = self.dates.of(row.revision);
            if AuditRow::begins(record) {
                row.owner = self.owner_in(machine, &row, number);
            }
            Some(row)
        };
        let rows: Vec<AuditRow> = (first..end).filter_map(row).collect();
        Reply::Audit { read, rows, more: end < self.history.end() }
    }

    /// The owner of the session that an action is about. The first effect of an operator's action names that owner.
    fn owner_in(&self, machine: &Machine, action: &AuditRow, number: u64) -> Option<Name> {
        let effect = self.history.get(number + 1).filter(|record| revision_of(record) == action.revision);
        let effect = effect.and_then(|record| Event::decode(&mut Reader::new(record)).ok());
        let lost =
            effect.filter(|it| matches!(it.what, Happened::Released { .. } | Happened::SessionEnded { .. }));
        let session = || {
            let session = action.session?;
            self.owner_of(session).or_else(|| machine.session(session)?.owner.cloned())
        };
        lost.and_then(|event| event.owner).or_else(session)
    }

    /// The records of one revision that are still kept.
    fn records_at(&self, revision: Revision) -> impl Iterator<Item = &[u8]> {
        let first = self.history.after(Revision(revision.0.saturating_sub(1)));
        (first..).map_while(move |number| self.history.get(number).filter(|it| revision_of(it) == revision))
    }
}
