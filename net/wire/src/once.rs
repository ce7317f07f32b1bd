//! The fields of notes and of jobs that run once.

use alloc::boxed::Box;

use palisade_types::{DecodeError, Epoch, Note, NoteRow, NotedGrant, Reader, RunState, SlotRun, Writer};

use crate::parts::{claim, fence, put_claim, put_fence};
use crate::signed::signature;

/// The note comes first. What follows it is the body of a plain grant, with its optional signature.
pub(crate) fn put_noted_grant(w: &mut Writer<'_>, grant: &NotedGrant) {
    grant.note.encode(w);
    put_claim(w, grant.session, grant.ticket);
    put_fence(w, &grant.fence);
}

pub(crate) fn noted_grant(r: &mut Reader<'_>) -> Result<Box<NotedGrant>, DecodeError> {
    let (note, (session, ticket), fence) = (Note::decode(r)?, claim(r)?, fence(r)?);
    signature(r)?;
    Ok(Box::new(NotedGrant { session, ticket, fence, note }))
}

pub(crate) fn put_note_row(w: &mut Writer<'_>, row: &NoteRow) {
    w.name(&row.key);
    row.note.encode(w);
}

pub(crate) fn note_row(r: &mut Reader<'_>) -> Result<NoteRow, DecodeError> {
    Ok(NoteRow { key: r.name()?, note: Note::decode(r)? })
}

pub(crate) fn put_run(w: &mut Writer<'_>, run: &SlotRun) {
    w.name(&run.key);
    w.name(&run.slot);
    w.u16(run.state.number());
    w.u16(run.tries);
    w.u64(run.epoch.0);
    w.opt_name(run.owner.as_deref());
    w.u64(run.ago_ms);
}

pub(crate) fn run(r: &mut Reader<'_>) -> Result<SlotRun, DecodeError> {
    let (key, slot, number) = (r.name()?, r.name()?, r.u16()?);
    let unknown = DecodeError::Unknown { what: "state of a run", value: number.into() };
    let state = RunState::of_number(number).ok_or(unknown)?;
    let (tries, epoch) = (r.u16()?, Epoch(r.u64()?));
    Ok(SlotRun { key, slot, state, tries, epoch, owner: r.opt_name()?, ago_ms: r.u64()? })
}
