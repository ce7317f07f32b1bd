//! `watch`: prints what changes, one line each, until it is signalled.

use std::cell::Cell;
use std::convert::Infallible;

use clap::Args;
use palisade_client::{
    CallError, Client, Cursor, Event, Happened, Listing, NoteEvent, NoteItem, Refusal, Selector, SessionId,
    TransitionKind, Watch, WatchError, WatchItem, Watched,
};
use palisade_os::stdio;
use palisade_types::Explain;
use serde::Serialize;

use crate::args::Global;
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::names::{self, ActorJson};
use crate::output::row::{merged, rows};
use crate::output::stored::KeyNoteJson;
use crate::output::{BytesJson, Output, action_behind, bytes_text, cause_name};

#[derive(Args, Debug)]
pub(crate) struct WatchArgs {
    /// The key prefix [default: all keys].
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// Treat PREFIX as an exact key, and watch only that key.
    #[arg(long, conflicts_with = "sessions")]
    pub(crate) key: bool,
    /// Watch sessions instead of keys.
    #[arg(long, conflicts_with = "prefix")]
    pub(crate) sessions: bool,
    /// Resume after this cursor, without printing the current state first.
    #[arg(long, value_name = "CURSOR", conflicts_with = "now")]
    pub(crate) from: Option<String>,
    /// Print only changes, without printing the current state first.
    #[arg(long, visible_alias = "watch-only")]
    pub(crate) now: bool,
    /// Print the current cursor periodically, even if nothing changes.
    #[arg(long)]
    pub(crate) progress: bool,
}

/// Watches until signalled.
pub(crate) async fn run(global: &Global, args: &WatchArgs) -> Result<u8, Failure> {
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
            let cursor = text.parse::<Cursor>().map_err(|e| Failure::usage(e.context("--from")))?;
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
        stdio::say(
            last.context("palisade: the watch is still waiting for some shards")
                .hint("run `palisade status` to see which shards are healthy"),
        );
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
        let (actor, name) = (watch.actor().map(ActorJson::new), names::text(watch.actor()));
        if let Ok(Watched::Item(WatchItem::Listed { .. } | WatchItem::Progress { .. })) = next {
            stands.set(true);
        }
        match next.map_err(|e| failure(&e))? {
            Watched::Item(item) if progress || !matches!(item, WatchItem::Progress { .. }) => {
                out.line(merged(item_json(&item), actor), || item_text(&item, &name))?;
            }
            Watched::Note(note) => {
                out.line(merged(NoteItemJson::new(&note), actor), || note_text(&note, &name))?
            }
            _ => (),
        }
        next = out.flush_until(watch.next_with_notes()).await?;
    }
}

pub(crate) fn failure(error: &WatchError) -> Failure {
    let code = match error {
        WatchError::ClusterReset => exit::REFUSED,
        WatchError::Config(_) => exit::CONFIG,
        WatchError::Authentication(_) => exit::NOT_ALLOWED,
        _ if error.is_not_allowed() => exit::NOT_ALLOWED,
        WatchError::Refused(Refusal::BadRequest { .. }) => exit::USAGE,
        WatchError::Refused(refusal @ Refusal::QuotaExceeded { .. }) => {
            return connect::failure(&CallError::Refused(refusal.clone()));
        }
        _ => exit::SOFTWARE,
    };
    Failure::new(code, error)
}

fn why_text(why: Listing) -> &'static str {
    match why {
        Listing::Asked => "the present state:",
        Listing::Compacted => "GAP: what happened meanwhile is no longer kept; the present state:",
        Listing::Lagged => "GAP: this watch was read too slowly, or its rights changed; the present state:",
        Listing::Interrupted => "the present state, from the beginning:",
    }
}

#[derive(Serialize)]
#[serde(untagged)]
#[rustfmt::skip] // The manual's generator reads each variant from one line.
enum ItemJson {
    /// - `why`: Why the watch sends the current state: `asked`, `compacted`, `lagged` or `interrupted`.
    Listing { what: &'static str, why: &'static str },
    /// - `cursor`: The position from which the command can resume.
    Cursor { what: &'static str, cursor: String },
    Event(Box<EventJson>),
}

fn item_json(item: &WatchItem) -> ItemJson {
    match item {
        WatchItem::Listing(why) => ItemJson::Listing { what: "listing", why: why.word() },
        WatchItem::Row(event) => ItemJson::Event(EventJson::new(event, false, None).into()),
        WatchItem::Listed { cursor } => ItemJson::Cursor { what: "listed", cursor: cursor.to_string() },
        WatchItem::Change { event, coalesced, cursor } => {
            ItemJson::Event(EventJson::new(event, *coalesced, cursor.as_ref()).into())
        }
        WatchItem::Progress { cursor } => ItemJson::Cursor { what: "progress", cursor: cursor.to_string() },
    }
}

rows! {
    struct EventJson(event: &Event, coalesced: bool, cursor: Option<&Cursor>) {
        /// In a listing: `held`, `free` or `leads` for a lock, `stands` for a key with a value, and `lives` for a
        /// session. In a change: `granted`, `released`, `retired`, `elected` or `proclaimed` for a lock, `put`,
        /// `deleted` or `vanished` for a key with a value, and `opened` or `ended` for a session.
        what: &'static str = event.what.word(),
        revision: u64 = event.revision.0,
        key: Option<String> = event.key.as_deref().map(String::from),
        /// One of `lock`, `ephemeral` and `lasting`. Null for a session.
        space: Option<&'static str> = event.key.as_ref().map(|_| event.space()),
        session: Option<String> = (!event.is_lasting()).then(|| event.session.to_string()),
        owner: Option<String> = event.owner.as_deref().map(String::from),
        cause: Option<&'static str> = event.what.cause_word(cause_name),
        /// The number in `palisade acts` of the operator action that caused the change.
        action: Option<u64> = action_of(event),
        ..value: Option<BytesJson> = event.what.value().map(|value| BytesJson::new(Some(value))),
        ..details: Option<Details> = details(&event.what),
        ..position: PositionJson = PositionJson::new(coalesced, cursor),
    }

    struct NoteItemJson(item: &NoteItem) {
        /// In a listing, `note`. In a change, `noted` or `note-removed`.
        what: &'static str = item.event.word(),
        revision: u64 = item.event.revision.0,
        space: &'static str = "note",
        session: String = item.event.session.to_string(),
        owner: Option<String> = item.event.owner.as_deref().map(String::from),
        ..note: KeyNoteJson = KeyNoteJson::new(&item.event.key, Some(&item.event.note)),
        ..position: PositionJson = PositionJson::new(item.coalesced, item.cursor.as_ref()),
    }

    /// Where in the stream a change stands.
    struct PositionJson(coalesced: bool, cursor: Option<&Cursor>) {
        /// Whether the watch has skipped earlier changes.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        coalesced: bool = coalesced,
        ?cursor: Option<String> = cursor.map(ToString::to_string),
    }
}

/// The operator's action behind it, if there is one.
fn action_of(event: &Event) -> Option<u64> {
    match event.what {
        Happened::Retired { .. } => Some(event.revision.0),
        Happened::Released { how, .. } => action_behind(how, event.revision),
        Happened::Vanished { cause } | Happened::SessionEnded { cause } => {
            action_behind(TransitionKind::SessionEnded(cause), event.revision)
        }
        _ => None,
    }
}

/// The fields that only some events have.
#[derive(Serialize)]
#[serde(untagged)]
enum Details {
    Free { epoch: u64 },
    Grant { epoch: u64, barrier: u64 },
    Held { epoch: u64, barrier: u64, ending: bool },
    Put { created: u64 },
    Stands { created: u64, modified: u64, ending: bool },
    Session { ttl_ms: u32 },
}

fn details(what: &Happened) -> Option<Details> {
    let grant = what.grant().map(|(epoch, barrier)| (epoch.0, barrier.0));
    match *what {
        Happened::Free { epoch } | Happened::Retired { epoch } => Some(Details::Free { epoch: epoch.0 }),
        Happened::Held { ending, .. } | Happened::Leads { ending, .. } => {
            grant.map(|(epoch, barrier)| Details::Held { epoch, barrier, ending })
        }
        Happened::Put { created, .. } => Some(Details::Put { created: created.0 }),
        Happened::Stands { created, modified, ending, .. } => {
            Some(Details::Stands { created: created.0, modified: modified.0, ending })
        }
        Happened::SessionLives { ttl_ms } | Happened::SessionOpened { ttl_ms } => {
            Some(Details::Session { ttl_ms })
        }
        _ => grant.map(|(epoch, barrier)| Details::Grant { epoch, barrier }),
    }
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
    format!("{revision:>16}  {key} {}: {who}epoch {}{value}{left_out}", item.event.word(), note.epoch)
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
    let Some(key) = &event.key else { return format!("{revision:>16}  {who} {what}") };
    match what {
        _ if event.is_lasting() => {
            let modified = if let Happened::Stands { modified, .. } = what { modified } else { revision };
            let value = what.value().map(|value| format!(": {}", bytes_text(value))).unwrap_or_default();
            format!("{revision:>16}  lasting {key} {what}: {owner}revision {modified}{name}{value}")
        }
        Happened::Free { epoch } | Happened::Retired { epoch } => {
            format!("{revision:>16}  {key} {what}, epoch {epoch}")
        }
        Happened::Held { epoch, barrier, .. } | Happened::Granted { epoch, barrier } => {
            format!("{revision:>16}  {key} {what}: {who}, fence {key}@{epoch}/{barrier}")
        }
        Happened::Released { epoch, .. } => format!("{revision:>16}  {key} {what}: {who}, epoch {epoch}"),
        Happened::Leads { epoch, value, .. }
        | Happened::Elected { epoch, value }
        | Happened::Proclaimed { epoch, value } => {
            format!("{revision:>16}  {key} {what}: {who}, fence {key}@{epoch}/{epoch}: {}", bytes_text(value))
        }
        Happened::Stands { value, .. } | Happened::Put { value, .. } => {
            format!("{revision:>16}  ephemeral {key} {what}: {who}: {}", bytes_text(value))
        }
        Happened::Deleted | Happened::Vanished { .. } => {
            format!("{revision:>16}  ephemeral {key} {what}: {who}")
        }
        _ => format!("{revision:>16}  {key} {what}: {who}"),
    }
}
