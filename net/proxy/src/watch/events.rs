//! Server-sent events. The data of each is one line of JSON, in which a line break is escaped, so nobody's text can
//! end an event or begin one.

use bytes::Bytes;
use palisade_client::upstream::News;
use palisade_client::{Listing, NoteItem, WatchItem};
use palisade_types::{Cursor, Event, Happened, LogIndex, NoteEvent, SessionId};
use serde::Serialize;
use serde_json::json;

use super::ring::{Entry, Place};
use crate::fields::{Digits, SessionName, Shown, cause_word};
use crate::problem::Problem;

/// The data of a row or a change.
#[derive(Default, Serialize)]
struct Data<'a> {
    what: &'a str,
    space: &'a str,
    key: &'a str,
    revision: Option<Digits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session_id: Option<SessionName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch: Option<Digits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    barrier: Option<Digits>,
    #[serde(flatten)]
    value: Option<Shown>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<Digits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    modified: Option<Digits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ending: Option<bool>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    coalesced: bool,
}

impl<'a> Data<'a> {
    fn of(event: &'a Event, coalesced: bool) -> Data<'a> {
        let what = &event.what;
        let (created, modified, ending) = match *what {
            Happened::Stands { created, modified, ending, .. } => {
                (Some(created), Some(modified), Some(ending))
            }
            Happened::Put { created, .. } => (Some(created), None, None),
            Happened::Held { ending, .. } | Happened::Leads { ending, .. } => (None, None, Some(ending)),
            _ => (None, None, None),
        };
        let has_fence = !matches!(what, Happened::Free { .. } | Happened::Retired { .. });
        Data {
            what: what.word(),
            space: if what.is_of_value() { "ephemeral" } else { "lock" },
            key: event.key.as_deref().unwrap_or_default(),
            revision: Some(Digits(event.revision.0)),
            session_id: session_name(event.session),
            owner: event.owner.as_deref(),
            epoch: what.grant().map(|(epoch, _)| Digits(epoch.0)),
            barrier: what.grant().filter(|_| has_fence).map(|(_, barrier)| Digits(barrier.0)),
            value: what.value().cloned().map(Shown),
            created: created.map(|revision| Digits(revision.0)),
            modified: modified.map(|revision| Digits(revision.0)),
            cause: what.cause_word(cause_word),
            ending,
            coalesced,
        }
    }

    fn of_note(event: &'a NoteEvent, coalesced: bool) -> Data<'a> {
        Data {
            what: event.word(),
            space: "note",
            key: &event.key,
            revision: Some(Digits(event.revision.0)),
            session_id: session_name(event.session),
            owner: event.owner.as_deref(),
            epoch: Some(Digits(event.note.epoch.0)),
            value: Some(Shown(event.note.value.clone())),
            coalesced,
            ..Data::default()
        }
    }
}

fn session_name(session: SessionId) -> Option<SessionName> {
    (session != SessionId::default()).then_some(SessionName(session))
}

fn encode(event: &str, id: Option<Place>, data: &impl Serialize) -> Bytes {
    let id = id.map(|place| format!("id: {}\n", place.cursor())).unwrap_or_default();
    let data = serde_json::to_string(data).expect("the keys of all maps are strings");
    ["event: ", event, "\n", &id, "data: ", &data, "\n\n"].concat().into()
}

pub(super) fn listing(why: Listing) -> Bytes {
    encode("listing", None, &json!({ "why": why.word() }))
}

pub(super) fn error(problem: &Problem) -> Bytes {
    encode("error", None, problem)
}

/// The event of an item that is the same for all who read it.
pub(super) fn entry(news: &News) -> Option<Entry> {
    match news {
        News::Item(WatchItem::Row(event)) => Some(told("row", event.revision, None, &Data::of(event, false))),
        News::Item(WatchItem::Change { event, coalesced, cursor }) => {
            Some(told("change", event.revision, cursor.as_ref(), &Data::of(event, *coalesced)))
        }
        News::Note(NoteItem { event, coalesced, cursor }) => {
            let name = if event.is_present { "row" } else { "change" };
            Some(told(name, event.revision, cursor.as_ref(), &Data::of_note(event, *coalesced)))
        }
        News::Item(WatchItem::Listed { cursor }) => mark("listed", cursor, false),
        News::Item(WatchItem::Progress { cursor }) => mark("progress", cursor, true),
        News::Item(WatchItem::Listing(_)) | News::Broken | News::Failed(_) => None,
    }
}

/// Only an event that completes its revision has an `id`.
fn told(name: &str, revision: LogIndex, cursor: Option<&Cursor>, data: &Data<'_>) -> Entry {
    let upto = cursor.and_then(Place::of).filter(|upto| upto.revision >= revision);
    Entry { bytes: encode(name, upto, data), revision, upto, is_progress: false }
}

fn mark(name: &str, cursor: &Cursor, is_progress: bool) -> Option<Entry> {
    let upto = Place::of(cursor)?;
    Some(Entry {
        bytes: encode(name, Some(upto), &json!({})),
        revision: upto.revision,
        upto: Some(upto),
        is_progress,
    })
}
