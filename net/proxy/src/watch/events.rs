//! Server-sent events. The data of each is one line of JSON, in which a line break is escaped, so nobody's text can
//! end an event or begin one.

use bytes::Bytes;
use palisade_client::upstream::News;
use palisade_client::{Listing, NoteItem, WatchItem};
use palisade_types::{Cursor, Event, Happened, NoteEvent, Revision, SessionId};
use serde::Serialize;
use serde_json::json;

use super::buffer::{Entry, Kind, Position};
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
            space: event.space(),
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

fn id_line(id: Option<&Position>) -> String {
    id.map(|position| format!("id: {}\n", position.cursor())).unwrap_or_default()
}

fn encode(event: &str, id: Option<&Position>, data: &impl Serialize) -> Bytes {
    let data = serde_json::to_string(data).expect("the keys of all maps are strings");
    ["event: ", event, "\n", &id_line(id), "data: ", &data, "\n\n"].concat().into()
}

/// An event with another `id` than its own, or with none.
pub(super) fn with_id(entry: &Entry, id: Option<&Position>) -> Bytes {
    if entry.upto.as_ref() == id {
        return entry.bytes.clone();
    }
    let mut lines = entry.bytes.split_inclusive(|byte| *byte == b'\n');
    let (event, data) = (lines.next(), lines.find(|line| line.starts_with(b"data: ")));
    [event.unwrap_or_default(), id_line(id).as_bytes(), data.unwrap_or_default(), b"\n"].concat().into()
}

pub(super) fn listing(why: Listing) -> Bytes {
    encode("listing", None, &json!({ "why": why.word() }))
}

pub(super) fn error(problem: &Problem) -> Bytes {
    encode("error", None, problem)
}

/// The event of an item that is the same for all who read it. Its feed has told all up to `head`.
pub(super) fn entry(news: &News, head: Option<&Position>) -> Option<Entry> {
    let told =
        |name, revision, cursor: Option<&Cursor>, data| Some(told(name, revision, cursor, head, &data));
    match news {
        News::Item(WatchItem::Row(event)) => told("row", event.revision, None, Data::of(event, false)),
        News::Item(WatchItem::Change { event, coalesced, cursor }) => {
            told("change", event.revision, cursor.as_ref(), Data::of(event, *coalesced))
        }
        News::Note(NoteItem { event, coalesced, cursor }) => {
            let name = if event.is_present { "row" } else { "change" };
            told(name, event.revision, cursor.as_ref(), Data::of_note(event, *coalesced))
        }
        News::Item(WatchItem::Listed { cursor }) => mark("listed", cursor, Kind::Listing),
        News::Item(WatchItem::Progress { cursor }) => mark("progress", cursor, Kind::Progress),
        News::Item(WatchItem::Listing(_)) | News::Broken | News::Failed(_) => None,
    }
}

/// Only an event that completes its revision has an `id`.
fn told(
    name: &str,
    revision: Revision,
    cursor: Option<&Cursor>,
    head: Option<&Position>,
    data: &Data<'_>,
) -> Entry {
    let mut reach = cursor.and_then(Position::of);
    let point = reach.as_ref().or(head).map(|position| (position.shard_of(data.key), revision));
    let upto = reach.clone().filter(|upto| point.is_some_and(|point| upto.has(point)));
    reach.iter_mut().for_each(|reach| reach.raise(point));
    let kind = if reach.is_some() { Kind::Change } else { Kind::Listing };
    Entry { bytes: encode(name, upto.as_ref(), data), kind, point, upto, reach }
}

fn mark(name: &str, cursor: &Cursor, kind: Kind) -> Option<Entry> {
    let upto = Some(Position::of(cursor)?);
    Some(Entry {
        bytes: encode(name, upto.as_ref(), &json!({})),
        kind,
        point: None,
        reach: upto.clone(),
        upto,
    })
}
