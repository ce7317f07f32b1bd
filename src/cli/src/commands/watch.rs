//! `watch`: prints what changes, one line each, until it is signalled.

use std::cell::Cell;
use std::convert::Infallible;

use palisade_client::{
    CallError, Cause, Client, Cursor, Event, Happened, Listing, NoteEvent, NoteItem, Refusal, Selector,
    SessionId, TransitionKind, Watch, WatchError, WatchItem, Watched,
};
use palisade_os::stdio;
use serde_json::{Value, json};

use crate::args::{Global, WatchArgs};
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::names;
use crate::output::stored::keyed_note_json;
use crate::output::{self, Output, bytes_text, cause_name, hex_unless_text};

/// Watches until signalled, or until nobody reads it any more.
pub(crate) async fn run(global: &Global, args: &WatchArgs) -> Result<u8, Failure> {
    tokio::select! {
        end = watch(global, args) => end,
        gone = output::reader_gone() => Err(gone),
    }
}

async fn watch(global: &Global, args: &WatchArgs) -> Result<u8, Failure> {
    let usage =
        |e: &dyn std::fmt::Display| Failure::usage(format!("invalid key or prefix {:?}: {e}", args.prefix));
    let selector = match (args.sessions, args.key) {
        (true, _) => Selector::Sessions,
        (false, true) => Selector::key(&args.prefix).map_err(|e| usage(&e))?,
        (false, false) => Selector::prefix(&args.prefix).map_err(|e| usage(&e))?,
    };
    let client = connect::client(global)?;
    let request = client.watch(selector);
    let request = match (&args.from, args.now) {
        (Some(text), _) => {
            let cursor: Cursor = text.parse().map_err(|e| Failure::usage(format!("--from: {e}")))?;
            request.after(cursor)
        }
        (None, true) => request.from_now(),
        (None, false) => request,
    };
    let mut watch = request.start();
    // From then on it waits for ever: the stream goes on when the cluster comes back.
    let first = tokio::select! {
        biased;
        first = watch.next_with_notes() => first,
        error = client.unavailable() => return Err(connect::failure(&error)),
    };
    let stands = Cell::new(false);
    tokio::select! {
        end = print_all(first, &mut watch, Output::new(global.json), args.progress, &stands) => end,
        never = say_if_incomplete(&client, &stands) => match never {},
    }
}

/// Rows and changes of some shards would hide that another has not answered at all.
async fn say_if_incomplete(client: &Client, stands: &Cell<bool>) -> Infallible {
    if let CallError::Unavailable { last, .. } = client.unavailable().await
        && !stands.get()
        && client.shards().await.is_ok_and(|shards| shards > 1)
    {
        stdio::say(format_args!(
            "palisade: the watch is still waiting for some shards: {last}; hint: run `palisade status` to \
             see which shards are healthy"
        ));
    }
    std::future::pending().await
}

async fn print_all(
    first: Result<Watched, WatchError>,
    watch: &mut Watch,
    mut out: Output,
    progress: bool,
    stands: &Cell<bool>,
) -> Result<u8, Failure> {
    let mut next = first;
    loop {
        let (actor, name) = (watch.actor(), names::text(watch.actor()));
        if let Ok(Watched::Item(WatchItem::Listed { .. } | WatchItem::Progress { .. })) = next {
            stands.set(true);
        }
        match next.map_err(|e| failure(&e))? {
            Watched::Item(item) if progress || !matches!(item, WatchItem::Progress { .. }) => {
                out.line(|| names::add_to(item_json(&item), actor), || item_text(&item, &name))?;
            }
            Watched::Note(note) => {
                out.line(|| names::add_to(note_json(&note), actor), || note_text(&note, &name))?
            }
            _ => (),
        }
        out.flush()?;
        next = watch.next_with_notes().await;
    }
}

pub(crate) fn failure(error: &WatchError) -> Failure {
    let code = match error {
        WatchError::ClusterReset => exit::REFUSED,
        WatchError::Authentication(_) => exit::NOT_ALLOWED,
        _ if error.is_not_allowed() => exit::NOT_ALLOWED,
        WatchError::Refused(Refusal::BadRequest { .. }) => exit::USAGE,
        _ => exit::SOFTWARE,
    };
    Failure::new(code, error.to_string())
}

fn why_text(why: Listing) -> &'static str {
    match why {
        Listing::Asked => "the present state:",
        Listing::Compacted => "GAP: what happened meanwhile is no longer kept; the present state:",
        Listing::Lagged => "GAP: this watch was read too slowly, or its rights changed; the present state:",
        Listing::Interrupted => "the present state, from the beginning:",
    }
}

fn item_json(item: &WatchItem) -> Value {
    match item {
        WatchItem::Listing(why) => json!({ "what": "listing", "why": why.word() }),
        WatchItem::Row(event) => event_json(event, false, None),
        WatchItem::Listed { cursor } => json!({ "what": "listed", "cursor": cursor.to_string() }),
        WatchItem::Change { event, coalesced, cursor } => event_json(event, *coalesced, cursor.as_ref()),
        WatchItem::Progress { cursor } => json!({ "what": "progress", "cursor": cursor.to_string() }),
    }
}

/// The operator's action behind it, if there is one.
fn action_of(event: &Event) -> Option<u64> {
    let of_cause = |cause| match cause {
        Cause::ReportedDead { action } | Cause::Evicted { action } => Some(action.0),
        _ => None,
    };
    match event.what {
        Happened::Released { how: TransitionKind::Forced, .. } | Happened::Retired { .. } => {
            Some(event.revision.0)
        }
        Happened::Released { how: TransitionKind::SessionEnded(cause), .. }
        | Happened::Vanished { cause }
        | Happened::SessionEnded { cause } => of_cause(cause),
        _ => None,
    }
}

fn event_json(event: &Event, coalesced: bool, cursor: Option<&Cursor>) -> Value {
    let (what, cause) = (event.what.word(), event.what.cause_word(|cause| cause_name(&cause)));
    let mut line = json!({
        "what": what,
        "revision": event.revision.0,
        "key": event.key.as_deref(),
        "space": event.key.as_ref().map(|_| event.space()),
        "session": (!event.is_lasting()).then(|| event.session.to_string()),
        "owner": event.owner.as_deref(),
        "cause": cause,
        "action": action_of(event),
    });
    fill(&mut line, &event.what);
    with_place(line, coalesced, cursor)
}

/// Adds where in the stream a change stands.
fn with_place(mut line: Value, coalesced: bool, cursor: Option<&Cursor>) -> Value {
    if coalesced {
        line["coalesced"] = true.into();
    }
    if let Some(cursor) = cursor {
        line["cursor"] = cursor.to_string().into();
    }
    line
}

/// Adds what only some events have.
fn fill(line: &mut Value, what: &Happened) {
    if let Some((epoch, barrier)) = what.grant() {
        line["epoch"] = epoch.0.into();
        if !matches!(what, Happened::Free { .. } | Happened::Retired { .. }) {
            line["barrier"] = barrier.0.into();
        }
    }
    if let Some(value) = what.value() {
        line["value"] = std::str::from_utf8(value).ok().into();
        line["hex"] = hex_unless_text(value).into();
    }
    match what {
        Happened::SessionLives { ttl_ms } | Happened::SessionOpened { ttl_ms } => {
            line["ttl_ms"] = (*ttl_ms).into();
        }
        Happened::Held { ending, .. } | Happened::Leads { ending, .. } => line["ending"] = (*ending).into(),
        Happened::Stands { created, modified, ending, .. } => {
            line["created"] = created.0.into();
            line["modified"] = modified.0.into();
            line["ending"] = (*ending).into();
        }
        Happened::Put { created, .. } => line["created"] = created.0.into(),
        _ => {}
    }
}

fn note_json(NoteItem { event, coalesced, cursor, .. }: &NoteItem) -> Value {
    let mut line = keyed_note_json(&event.key, Some(&event.note));
    line["what"] = event.word().into();
    line["revision"] = event.revision.0.into();
    line["space"] = "note".into();
    line["session"] = event.session.to_string().into();
    line["owner"] = event.owner.as_deref().into();
    with_place(line, *coalesced, cursor.as_ref())
}

fn note_text(item: &NoteItem, name: &str) -> String {
    let NoteEvent { revision, key, session, owner, note, .. } = &item.event;
    let owner = owner.as_deref().map(|o| format!("{o}, ")).unwrap_or_default();
    let who = if *session == SessionId::default() {
        String::new()
    } else {
        format!("{owner}session {session}{name}, ")
    };
    let value = if note.value.is_empty() { String::new() } else { format!(": {}", bytes_text(&note.value)) };
    let left_out = if item.coalesced { "  (earlier changes left out)" } else { "" };
    format!("{revision:>8}  {key} {}: {who}epoch {}{value}{left_out}", item.event.word(), note.epoch)
}

fn item_text(item: &WatchItem, name: &str) -> String {
    match item {
        WatchItem::Listing(why) => why_text(*why).to_owned(),
        WatchItem::Row(event) => event_text(event, name),
        WatchItem::Listed { cursor } => format!("changes:  (cursor {cursor})"),
        WatchItem::Change { event, coalesced, .. } => {
            let left_out = if *coalesced { "  (earlier changes left out)" } else { "" };
            format!("{}{left_out}", event_text(event, name))
        }
        WatchItem::Progress { cursor } => format!("nothing else so far  (cursor {cursor})"),
    }
}

fn event_text(event: &Event, name: &str) -> String {
    let owner = event.owner.as_deref().map(|o| format!("{o}, ")).unwrap_or_default();
    let who = format!("{owner}session {}{name}", event.session);
    let Event { revision, what, .. } = event;
    let Some(key) = &event.key else { return format!("{revision:>8}  {who} {what}") };
    match what {
        _ if event.is_lasting() => {
            let modified = if let Happened::Stands { modified, .. } = what { modified } else { revision };
            let value = what.value().map(|value| format!(": {}", bytes_text(value))).unwrap_or_default();
            format!("{revision:>8}  lasting {key} {what}: {owner}revision {modified}{name}{value}")
        }
        Happened::Free { epoch } | Happened::Retired { epoch } => {
            format!("{revision:>8}  {key} {what}, epoch {epoch}")
        }
        Happened::Held { epoch, barrier, .. } | Happened::Granted { epoch, barrier } => {
            format!("{revision:>8}  {key} {what}: {who}, fence {key}@{epoch}/{barrier}")
        }
        Happened::Released { epoch, .. } => format!("{revision:>8}  {key} {what}: {who}, epoch {epoch}"),
        Happened::Leads { epoch, value, .. }
        | Happened::Elected { epoch, value }
        | Happened::Proclaimed { epoch, value } => {
            format!("{revision:>8}  {key} {what}: {who}, fence {key}@{epoch}/{epoch}: {}", bytes_text(value))
        }
        Happened::Stands { value, .. } | Happened::Put { value, .. } => {
            format!("{revision:>8}  ephemeral {key} {what}: {who}: {}", bytes_text(value))
        }
        Happened::Deleted | Happened::Vanished { .. } => {
            format!("{revision:>8}  ephemeral {key} {what}: {who}")
        }
        _ => format!("{revision:>8}  {key} {what}: {who}"),
    }
}
