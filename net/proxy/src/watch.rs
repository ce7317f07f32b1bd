//! `/v1/watch`: server-sent events, of which equal watches share the upstream and the bytes.
//!
//! The way of an event, from the cluster to the caller:
//!
//! 1. The client's `Watches` receives the event, and passes it to the [`WatchDriver`] (`driver.rs`). The driver has the
//!    mutex and the wakers, and decides nothing.
//! 2. `feeds.rs` encodes the event once (`events.rs`), and appends it to the buffer (`buffer.rs`) of its *feed*. A feed
//!    is one upstream watch with all the callers that read it.
//! 3. The driver wakes those callers. The [`Stream`] of each takes the event when its connection has room.
//!
//! Each thread has its own driver and feeds, so an event never crosses threads. They share only `budget.rs`.

mod budget;
mod buffer;
mod driver;
mod events;
mod feeds;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::try_join_all;
use hyper::body::{Body, Frame};
use palisade_client::upstream::watched_shards;
use palisade_types::reply::Consistency;
use palisade_types::usage::Quota;
use palisade_types::{Cursor, Explain, Reply, Selector};
use palisade_wire::{Query, Request};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::answer::Events;
use crate::call::Call;
use crate::fields::{self, Name, Prefix};
use crate::operation::Operation;
use crate::pool::Entry;
use crate::problem::{Code, Problem};
use crate::{pin, rules};
use buffer::Position;
use driver::Watcher;
pub(crate) use driver::{LazySource, WatchDriver};
use feeds::{End, Sizes};

const SIZES: Sizes = Sizes { budget: 256 << 20, tail: 256 << 10, read: 32 << 10 };
const LAST_EVENT_ID: &str = "Last-Event-ID";
/// A cursor with a revision of 1 to 64 shards, or nothing.
const CURSOR_PATTERN: &str = "^(01[0-9a-f]{16}[0-4][0-9a-f]00([0-9a-f]{24}){1,64})?$";

/// The keys to watch. Set either `key` or `prefix`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::key_or_prefix)]
struct WatchRequest {
    /// Watch this key.
    key: Option<Name>,
    /// Watch all keys that start with this prefix.
    prefix: Option<Prefix>,
    /// Resume after the event that has this `id`. By default, the stream starts with the current state.
    #[schemars(pattern(CURSOR_PATTERN))]
    cursor: Option<String>,
    /// How new the current state must be. Unlike for a read, the default is `stale`. Ignored when you resume.
    consistency: Option<fields::Consistency>,
}

pub(crate) fn operations() -> Vec<Operation> {
    let summary = "Watch a key or a key prefix, as server-sent events.";
    let operation = Operation::post("/v1/watch", summary, watch).refuses(&[Code::LimitReached]).needs_body();
    vec![operation.quota(Some(Quota::Watches)).header(
        LAST_EVENT_ID,
        CURSOR_PATTERN,
        "The same as `cursor`. If both are present, this header takes precedence.",
    )]
}

async fn watch(call: Call, request: WatchRequest) -> Result<Events, Problem> {
    let selector = match (request.key, request.prefix) {
        (Some(Name(key)), None) => Selector::Key(key),
        (None, Some(Prefix(prefix))) => prefix.map_or(Selector::Keys, Selector::Prefix),
        _ => {
            return Err(Problem::bad_field(
                "key",
                "exactly one of `key` and `prefix` is required"
                    .hint("to watch all keys, use the prefix \"\""),
            ));
        }
    };
    // A library that reconnects repeats the body, and puts the newer cursor into the header.
    let known = match call.headers.get(LAST_EVENT_ID).filter(|id| !id.is_empty()) {
        Some(id) => Some(position(LAST_EVENT_ID, id.to_str().unwrap_or_default())?),
        None => request
            .cursor
            .filter(|cursor| !cursor.is_empty())
            .map(|cursor| position("cursor", &cursor))
            .transpose()?,
    };
    let floor = match request.consistency.filter(|asked| known.is_none() && asked.0 != Consistency::Stale) {
        Some(asked) => Some(newest(&call, &selector, asked.0).await.map_err(Problem::of_read)?),
        None => None,
    };
    let watcher = call.shared.watches.local().join(&call, selector, known, floor)?;
    tokio::select! {
        served = watcher.served() => served.map_err(|end| problem(end, &call.entry))?,
        () = call.stopping() => return Err(Problem::stopping()),
    }
    let entry = Arc::clone(&call.entry.pooled);
    let stop = Box::pin(async move { call.stopping().await });
    Ok(Events(axum::body::Body::new(Stream { watcher: Some(watcher), entry, stop })))
}

/// The revisions that a read would show now in the watched shards.
async fn newest(call: &Call, selector: &Selector, consistency: Consistency) -> Result<Position, Problem> {
    let (entry, layout) = (&call.entry, &call.shared.pool.layout);
    let read = |shard| async move {
        match entry.call_at(shard, Request::Read { consistency, query: Query::WhoAmI }).await?.reply {
            Reply::Access { read, .. } => Ok((shard, read.revision)),
            _ => Err(Problem::unexpected()),
        }
    };
    let revisions =
        try_join_all(watched_shards(selector, entry.shards().await?).into_iter().map(read)).await?;
    if layout.identity().is_none() {
        pin::identify(entry).await?;
    }
    let cluster = layout.identity().ok_or_else(pin::unknown)?;
    Position::of(&Cursor { cluster, revisions }).ok_or_else(Problem::unexpected)
}

fn position(field: &str, text: &str) -> Result<Position, Problem> {
    let position = text.trim().parse::<Cursor>().ok().as_ref().and_then(Position::of);
    position.ok_or_else(|| {
        Problem::bad_field(field, "invalid cursor".hint("send the `id` of an event, or omit the cursor"))
    })
}

fn problem(end: End, entry: &Entry) -> Problem {
    match end {
        End::Failed(failure) => entry.problem(failure),
        End::TooSlow => Problem::new(
            Code::Unavailable,
            "the proxy cannot buffer the unread part of the watch's initial listing"
                .hint("read the stream faster, or watch a longer prefix"),
        )
        .because("slow_reader"),
    }
}

/// The body of an answer. It is read from the feed only when the connection takes more.
struct Stream {
    /// None after the last event.
    watcher: Option<Watcher>,
    entry: Arc<Entry>,
    /// It owns the call, which so lasts as long as the stream.
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Body for Stream {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let stream = self.get_mut();
        let Some(watcher) = &stream.watcher else { return Poll::Ready(None) };
        let read = match stream.stop.as_mut().poll(cx) {
            Poll::Ready(()) => Err(Problem::stopping()),
            Poll::Pending => ready!(watcher.poll_read(cx)).map_err(|end| problem(end, &stream.entry)),
        };
        let bytes = read.unwrap_or_else(|problem| {
            stream.watcher = None;
            events::error(&problem)
        });
        Poll::Ready(Some(Ok(Frame::data(bytes))))
    }
}
