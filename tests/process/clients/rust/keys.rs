//! Writes, reads and watches of keys.

use std::time::Duration;

use palisade_client::{Cursor, Event, Happened, Revision, Selector, ValueRow, WatchItem, shard_of};
use serde_json::{Map, Value, json};

use super::{Answer, Api, Command, Driver, Failure, Named};

/// How often a blocking watch checks whether the input has ended.
const POLL: Duration = Duration::from_millis(200);

/// What a watch has delivered, and the views that the rule in the Rust guide makes of it.
#[derive(Default)]
pub(super) struct Stream {
    records: Vec<Value>,
    has_cursor: bool,
    /// Events that no cursor has reached yet.
    pending: Vec<Event>,
    view: Map<String, Value>,
    views: Vec<Value>,
}

impl Stream {
    fn take(&mut self, item: WatchItem, shards: u32) {
        let (event, coalesced, cursor) = match item {
            WatchItem::Listing(_) => return (self.pending, self.view) = Default::default(),
            WatchItem::Row(event) => (Some(event), false, None),
            WatchItem::Change { event, coalesced, cursor } => (Some(event), coalesced, cursor),
            WatchItem::Listed { cursor } | WatchItem::Progress { cursor } => (None, false, Some(cursor)),
        };
        self.records.extend(event.iter().map(|event| record(event, coalesced, cursor.as_ref())));
        self.pending.extend(event.filter(|event| event.what.is_of_value()));
        let Some(cursor) = cursor else { return };
        self.has_cursor = true;
        let is_whole =
            |it: &mut Event| cursor.revision(shard_of(it.key.as_ref().unwrap(), shards)) >= Some(it.revision);
        for event in self.pending.extract_if(.., is_whole) {
            let key = event.key.unwrap().to_string();
            match event.what.value() {
                Some(value) => self.view.insert(key, text(value).into()),
                None => self.view.remove(&key),
            };
        }
        if self.views.last().and_then(Value::as_object) != Some(&self.view) {
            self.views.push(self.view.clone().into());
        }
    }
}

fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}

fn record(event: &Event, coalesced: bool, cursor: Option<&Cursor>) -> Value {
    let modified = if let Happened::Stands { modified, .. } = event.what { modified } else { event.revision };
    json!({
        "key": event.key.as_deref(),
        "value": event.what.value().map(|value| text(value)),
        "modified": modified.0.to_string(),
        "coalesced": coalesced,
        "cursor": cursor.map(Cursor::to_string),
    })
}

fn item(row: ValueRow) -> Value {
    json!({ "key": row.key.as_str(), "value": text(&row.value), "modified": row.modified.0.to_string() })
}

pub(super) async fn seen(command: &Command, named: &Named) -> Value {
    let answer = |Stream { records, has_cursor, views, .. }: &Stream| match command.text("op") {
        "events" => {
            (*has_cursor && records.len() >= command.count("count")).then(|| json!({ "events": records }))
        }
        "members" => (views.last() == Some(&command.0["equal"])).then(|| json!({})),
        _ => Some(json!({ "views": views })),
    };
    named.until(|state| answer(&state.stream)).await
}

impl Driver {
    pub(super) fn write(&self, command: &Command) -> Answer {
        let pairs = |field: &str| command.0[field].as_object().into_iter().flatten();
        let mut write = map!(self.session()?, |it| it.write());
        for (key, value) in pairs("set") {
            write = map!(write, |it| it.set(key, value.as_str().unwrap()));
        }
        for (key, revision) in pairs("if_revision") {
            write =
                map!(write, |it| it.if_revision(key, Revision(revision.as_str().unwrap().parse().unwrap())));
        }
        for key in command.texts("delete") {
            write = map!(write, |it| it.delete(key));
        }
        Ok(json!({ "revision": call!(self, write, |it| it.commit())?.0.to_string() }))
    }

    pub(super) fn increment(&self, command: &Command) -> Answer {
        let add =
            |old: Option<&[u8]>| (old.map_or(0, |old| text(old).parse::<u64>().unwrap()) + 1).to_string();
        let mut value = String::new();
        for _ in 0..command.count("times") {
            value = call!(self, self.session()?, |it| it.write().update(command.text("key"), add))?;
        }
        Ok(json!({ "value": value }))
    }

    pub(super) fn read(&self, command: &Command) -> Answer {
        let (client, key) = (&self.client, command.text("key"));
        if command.text("what") == "list" {
            let rows = call!(self, client, |it| it.list(key))?;
            return Ok(json!({ "result": Vec::from_iter(rows.into_iter().map(item)) }));
        }
        let found = json!(call!(self, client, |it| it.get(key))?.value.map(item));
        Ok(json!({ "value": found["value"], "result": found }))
    }

    pub(super) fn watch(&self, command: &Command, named: &Named) -> Answer<()> {
        let shards = call!(self, &self.client, |it| it.shards())?;
        let mut request =
            map!(&self.client, |it| it.watch(Selector::prefix(command.text("prefix")).unwrap()));
        with!(request.after(command.0["cursor"].as_str().map(|cursor| cursor.parse::<Cursor>().unwrap())));
        let mut watch = self.wait(async { map!(request, |it| it.start()) })?;
        while !*self.has_input_ended.borrow() {
            let next = match &mut watch {
                Api::Async(it) => self.wait(it.next())?.map(Some),
                Api::Blocking(it) => it.next_within(POLL),
            };
            if let Some(item) = next.map_err(|error| Failure::new("other", error))? {
                named.state.send_modify(|state| state.stream.take(item, shards));
            }
        }
        Ok(())
    }
}
