//! What the reading verbs print: lines for people, or JSON, one object a line.

pub(crate) mod columns;
pub(crate) mod names;
pub(crate) mod progress;
pub(crate) mod stored;
pub(crate) mod table;
pub(crate) mod tenure;
pub(crate) mod time;

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, BufWriter, Write};

use palisade_client::{
    Action, ActionRow, Cause, Consistency, Description, HolderInfo, LockRow, Mode, OperatorAct, ReadMark,
    ResourceRow, SessionRow, Standing, Tenure, Transition, TransitionKind, ValueRow, WaiterInfo,
};
use palisade_os::stdio::{self, Stdout};
use palisade_types::time::Span;
use serde_json::{Value, json};

use self::names::Names;
use self::stored::{Role, Stored, class_name};
use self::time::TimeOfDay;
use crate::args::{Global, LogFormat};
use crate::connect::credentials::quoted;
use crate::exec::terminal;
use crate::exit::{self, Failure};

/// Stdout, buffered, with the choice of form.
pub(crate) struct Output {
    out: BufWriter<Stdout>,
    json: bool,
}

impl Output {
    pub(crate) fn new(json: bool) -> Output {
        Output { out: BufWriter::new(Stdout), json }
    }

    /// Prints an object, or the line for people.
    ///
    /// # Errors
    /// When stdout cannot be written. A reader that has gone is no error of ours: exit status 0 would
    /// be a lie and a message is noise, so it ends as SIGPIPE would end it.
    pub(crate) fn line(
        &mut self,
        json: impl FnOnce() -> Value,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        let line = if self.json { json().to_string() } else { text() };
        writeln!(self.out, "{line}").map_err(|e| write_failure(&e))
    }

    /// Prints lines for people.
    ///
    /// # Errors
    /// As [`Output::line`].
    pub(crate) fn lines(&mut self, lines: impl IntoIterator<Item = impl Display>) -> Result<(), Failure> {
        lines.into_iter().try_for_each(|line| writeln!(self.out, "{line}")).map_err(|e| write_failure(&e))
    }

    /// Prints bytes as they are.
    ///
    /// # Errors
    /// As [`Output::line`].
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.out.write_all(bytes).map_err(|e| write_failure(&e))
    }

    /// Sends everything on its way.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|e| write_failure(&e))
    }
}

/// Tells people that a listing is empty, and not that it failed: on stderr, where no script looks. At a terminal also
/// why that may be.
pub(crate) fn say_if_none(global: &Global, is_empty: bool, why: &str) {
    match is_empty && !global.json {
        true if terminal::shows_stderr() => stdio::say(format_args!("none: {why}")),
        true => stdio::say("none"),
        false => (),
    }
}

fn write_failure(e: &io::Error) -> Failure {
    match e.kind() {
        io::ErrorKind::BrokenPipe => Failure::silent(exit::of_signal(libc::SIGPIPE)),
        _ => Failure::new(exit::OS, format!("cannot write to stdout: {e}")),
    }
}

/// Says something on stderr beside what is printed, and before what is done next. Not for who keeps something.
pub(crate) fn remark(text: &str) {
    stdio::say(format_args!("palisade: {text}"));
    stdio::flush();
}

/// Prints a warning before the log has started, in a format that the log's reader can parse.
pub(crate) fn warn(global: &Global, text: &str) {
    match global.log_format {
        LogFormat::Text => remark(&format!("warning: {text}")),
        LogFormat::Json => {
            let line = json!({ "timestamp": TimeOfDay::ago(0).utc(), "level": "WARN", "message": text });
            let _ = stdio::Stderr.write_all(format!("{line}\n").as_bytes());
        }
    }
}

/// Prints a line while others go on, also where its reader is late.
///
/// # Errors
/// As [`Output::line`].
pub(crate) async fn print_aside(line: String) -> Result<(), Failure> {
    let printed = tokio::task::spawn_blocking(move || Stdout.write_all(format!("{line}\n").as_bytes())).await;
    printed.map_err(io::Error::other).flatten().map_err(|e| write_failure(&e))
}

/// Completes when stdout is a pipe or a socket from which nobody reads any more, as if something had been written
/// there. To be called once: a thread waits for it.
pub(crate) async fn reader_gone() -> Failure {
    match tokio::task::spawn_blocking(stdio::reader_gone).await {
        Ok(true) => write_failure(&io::ErrorKind::BrokenPipe.into()),
        _ => std::future::pending().await,
    }
}

/// Milliseconds as people read them.
pub(crate) fn span(ms: u64) -> String {
    Span(ms).to_string()
}

pub(crate) fn holder_json(h: &HolderInfo) -> Value {
    json!({
        "session": h.session.to_string(),
        "owner": h.owner.as_deref(),
        "incarnation": h.incarnation.as_deref(),
        "epoch": h.epoch.0,
        "mode": h.mode.to_string(),
        "held_ms": h.held_ms,
        "standing": h.standing.to_string(),
    })
}

/// A holder in a line for people.
pub(crate) fn holder_text(h: &HolderInfo) -> String {
    // It stands in for the holder of a pool whose places are all drained, and its owner says so.
    if h.session == palisade_client::SessionId::default() {
        return h.owner.as_deref().unwrap_or("nobody").to_owned();
    }
    let owner = h.owner.as_deref().map(|o| format!("{o}, ")).unwrap_or_default();
    let shared = if h.mode == Mode::Shared { ", shared" } else { "" };
    let standing = match h.standing {
        Standing::Live => "",
        Standing::Ending => ", its session has ended",
        Standing::Quarantined => {
            ", in quarantine: its session has ended, and nobody gets the key until it is reported dead"
        }
    };
    format!("{owner}session {}, epoch {}{shared}, for {}{standing}", h.session, h.epoch, span(h.held_ms))
}

fn waiter_json(w: &WaiterInfo) -> Value {
    json!({
        "session": w.session.to_string(),
        "owner": w.owner.as_deref(),
        "mode": w.mode.to_string(),
        "waited_ms": w.waited_ms,
    })
}

/// A cause in one word.
pub(crate) fn cause_name(cause: &Cause) -> &'static str {
    match cause {
        Cause::Closed => "closed",
        Cause::Expired { .. } => "expired",
        Cause::Forgotten => "forgotten",
        Cause::ReportedDead { .. } => "reported-dead",
        Cause::Evicted { .. } => "evicted",
    }
}

/// A transition in one word, and why its session has ended.
pub(crate) fn transition_words(kind: TransitionKind) -> (&'static str, Option<Cause>) {
    match kind {
        TransitionKind::Granted => ("granted", None),
        TransitionKind::Released => ("released", None),
        TransitionKind::SessionEnded(cause) => ("session-ended", Some(cause)),
        TransitionKind::Forced => ("forced", None),
        TransitionKind::Downgraded => ("downgraded", None),
    }
}

fn transition_json(t: &Transition, holders: &[Tenure]) -> Value {
    let (what, cause) = transition_words(t.kind);
    let action = match cause {
        Some(Cause::ReportedDead { action } | Cause::Evicted { action }) => Some(action.0),
        None if t.kind == TransitionKind::Forced => Some(t.revision.0),
        _ => None,
    };
    let silent_ms = match cause {
        Some(Cause::Expired { silent_ms }) => Some(silent_ms),
        _ => None,
    };
    let object = json!({
        "revision": t.revision.0,
        "what": what,
        "cause": cause.as_ref().map(cause_name),
        "silent_ms": silent_ms,
        "action": action,
        "session": t.session.to_string(),
        "epoch": t.epoch.0,
        "ago_ms": t.ago_ms,
        "time": TimeOfDay::ago(t.ago_ms).utc(),
    });
    let tenure = Tenure::of_transition(holders, t);
    names::add_holder(object, tenure, tenure.is_some_and(|tenure| tenure.taken_at(t).is_some()))
}

fn transition_text(t: &Transition, holders: &[Tenure]) -> String {
    let what = match &t.kind {
        TransitionKind::Granted => "granted".to_owned(),
        TransitionKind::Released => "released".to_owned(),
        TransitionKind::SessionEnded(cause) => format!("session ended ({cause})"),
        TransitionKind::Forced => format!("released by an operator (action {})", t.revision),
        TransitionKind::Downgraded => "downgraded to a shared lock".to_owned(),
    };
    let tenure = Tenure::of_transition(holders, t);
    let owner = tenure.and_then(|tenure| tenure.owner.as_deref());
    format!(
        "  {} ago: epoch {} {what}, session {}, revision {}{}{}{}",
        span(t.ago_ms),
        t.epoch,
        t.session,
        t.revision,
        owner.map(|owner| format!(", owner {}", word(owner))).unwrap_or_default(),
        names::text(tenure.and_then(|tenure| tenure.actor.as_ref())),
        names::operator_text(tenure.and_then(|tenure| tenure.taken_at(t)))
    )
}

/// What a read's answer promises, as an object.
pub(crate) fn mark_json(read: ReadMark) -> Value {
    json!({ "consistency": read.consistency.to_string(), "revision": read.revision.0 })
}

/// What a read's answer promises, for people.
pub(crate) fn mark_text(read: ReadMark) -> String {
    let ReadMark { consistency, revision } = read;
    match consistency {
        Consistency::Stale => {
            format!(
                "(stale, revision {revision}: read from one node's local state, which may be out of date)"
            )
        }
        Consistency::Linearizable | Consistency::Lease => format!("({consistency}, revision {revision})"),
    }
}

/// A description as an object.
pub(crate) fn description_json(d: &Description, stored: &Stored, names: &Names, read: ReadMark) -> Value {
    let holders = d.holders.iter().map(|h| {
        let mut holder = names::add_to(holder_json(h), names.get(&h.session));
        if let Some(place) = stored.place_of(h) {
            holder["place"] = place.into();
        }
        holder
    });
    let waiters = d.waiters.iter().map(|w| names::add_to(waiter_json(w), names.get(&w.session)));
    stored.add_to(json!({
        "key": d.key.as_str(),
        "class": d.class.map(|class| class_name(class, stored.role())),
        "resource": d.resource.as_deref(),
        "epoch": d.epoch.0,
        "holding": d.holding,
        "holders": holders.collect::<Vec<_>>(),
        "value": d.value.as_deref().and_then(|value| std::str::from_utf8(value).ok()),
        "hex": d.value.as_deref().and_then(hex_unless_text),
        "waiting": d.waiting,
        "waiters": waiters.collect::<Vec<_>>(),
        "transitions": d.transitions.iter().map(|t| transition_json(t, &stored.holders)).collect::<Vec<_>>(),
        "consistency": read.consistency.to_string(),
        "revision": read.revision.0,
    }))
}

/// A description for people.
pub(crate) fn description_text(d: &Description, stored: &Stored, names: &Names, read: ReadMark) -> String {
    let mut lines = vec![format!("key       {}", d.key)];
    match d.class {
        Some(class) => lines.push(format!("class     {}", class_name(class, stored.role()))),
        None => lines.push("class     none: the key has no record".to_owned()),
    }
    if let Some(resource) = &d.resource {
        lines.push(format!("resource  {resource}"));
    }
    lines.extend(stored.pool.iter().map(|pool| format!("places    {}", pool.size)));
    lines.push(format!("epoch     {}", d.epoch));
    let named = |h: &HolderInfo| {
        let place = stored.place_of(h).map(|place| format!("place {place}: ")).unwrap_or_default();
        place + &holder_text(h) + &names::text(names.get(&h.session))
    };
    match &d.holders[..] {
        [] => lines.push("holder    nobody".to_owned()),
        [holder] => lines.push(format!("holder    {}", named(holder))),
        several => {
            lines.push(format!("holders   {}", d.holding));
            lines.extend(several.iter().map(|h| format!("  {}", named(h))));
        }
    }
    if let Some(value) = &d.value {
        lines.push(format!("value     {}", bytes_text(value)));
    }
    lines.push(format!("waiting   {}", d.waiting));
    for (place, w) in d.waiters.iter().enumerate() {
        let owner = w.owner.as_deref().map(|o| format!("{o}, ")).unwrap_or_default();
        let shared = if w.mode == Mode::Shared { ", shared" } else { "" };
        lines.push(format!(
            "  {}. {owner}session {}{shared}, for {}{}",
            place + 1,
            w.session,
            span(w.waited_ms),
            names::text(names.get(&w.session))
        ));
    }
    lines.extend(stored.lines());
    if !d.transitions.is_empty() {
        lines.push("last transitions, newest first".to_owned());
        lines.extend(d.transitions.iter().map(|t| transition_text(t, &stored.holders)));
    }
    lines.push(mark_text(read));
    lines.join("\n")
}

/// A key of a listing as an object.
pub(crate) fn lock_json(row: &LockRow, role: Role) -> Value {
    json!({
        "key": row.key.as_str(),
        "class": class_name(row.class, role),
        "epoch": row.epoch.0,
        "holding": row.holding,
        "holder": row.holder.as_ref().map(holder_json),
        "waiting": row.waiting,
    })
}

/// A key of a listing for people.
pub(crate) fn lock_text(row: &LockRow, role: Role) -> String {
    let holder = match &row.holder {
        None => "free".to_owned(),
        Some(h) if row.holding > 1 => format!("held by {}, first {}", row.holding, holder_text(h)),
        Some(h) => format!("held by {}", holder_text(h)),
    };
    format!(
        "{:<32} {:<8} epoch {:<8} waiting {:<4} {holder}",
        row.key.as_str(),
        class_name(row.class, role),
        row.epoch,
        row.waiting
    )
}

/// A session of a listing as an object.
pub(crate) fn session_json(row: &SessionRow) -> Value {
    json!({
        "session": row.session.to_string(),
        "owner": row.owner.as_deref(),
        "incarnation": row.incarnation.as_deref(),
        "ttl_ms": row.ttl_ms,
        "held": row.held,
        "waiting": row.waiting,
        "values": row.values,
        "quarantined": row.quarantined,
    })
}

/// A session of a listing for people.
pub(crate) fn session_text(row: &SessionRow) -> String {
    let ttl = match row.quarantined {
        true => "ended, its keys in quarantine:".to_owned(),
        false => format!("ttl {:<10}", span(u64::from(row.ttl_ms))),
    };
    let owner = row.owner.as_deref().unwrap_or("-");
    let incarnation = row.incarnation.as_deref().map(|i| format!(" ({i})")).unwrap_or_default();
    format!(
        "{:<14} {ttl} holds {:<5} waits for {:<5} has put {:<5} {owner}{incarnation}",
        row.session.to_string(),
        row.held,
        row.waiting,
        row.values
    )
}

/// A resource of a listing as an object; of many keys it names the first.
pub(crate) fn resource_json(row: &ResourceRow) -> Value {
    let keys: Vec<&str> = row.keys.iter().map(|key| key.as_str()).collect();
    json!({ "resource": row.resource.as_str(), "count": row.count, "conflict": row.count > 1, "keys": keys })
}

/// A resource of a listing for people.
pub(crate) fn resource_text(row: &ResourceRow) -> String {
    format!("{:<30} {}", word(&row.resource), protectors(row))
}

fn protectors(row: &ResourceRow) -> String {
    let keys: Vec<Cow<'_, str>> = row.keys.iter().map(|key| word(key)).collect();
    let more = match row.count as usize - keys.len().min(row.count as usize) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let conflict = if row.count > 1 { "CONFLICT: protected by " } else { "protected by " };
    format!("{conflict}{}{more}", keys.join(", "))
}

/// Bytes that are no text, in hexadecimal.
pub(crate) fn hex_unless_text(bytes: &[u8]) -> Option<String> {
    let is_text = std::str::from_utf8(bytes).is_ok();
    (!is_text).then(|| bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Bytes in a line for people: what is no text of a line is escaped.
pub(crate) fn bytes_text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.escape_debug().to_string(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}

/// A key with a value as an object. A value that is no text is given in hexadecimal.
pub(crate) fn value_json(row: &ValueRow) -> Value {
    let text = std::str::from_utf8(&row.value).ok();
    let mut object = json!({
        "key": row.key.as_str(),
        "value": text,
        "hex": hex_unless_text(&row.value),
        "session": row.session.to_string(),
        "owner": row.owner.as_deref(),
        "created": row.created.0,
        "modified": row.modified.0,
        "ending": row.ending,
    });
    if row.is_lasting() {
        (object["lasting"], object["session"]) = (true.into(), Value::Null);
    }
    object
}

/// A key with a value as an object, with what its read promises.
pub(crate) fn value_read_json(row: &ValueRow, read: ReadMark) -> Value {
    let mut object = value_json(row);
    if let (Value::Object(all), Value::Object(mark)) = (&mut object, mark_json(read)) {
        all.extend(mark);
    }
    object
}

/// A key with a value for people. What is no text of a line is escaped.
pub(crate) fn value_text(row: &ValueRow) -> String {
    let value = bytes_text(&row.value);
    let owner = row.owner.as_deref().map(|o| format!("{o}, ")).unwrap_or_default();
    let life = match row.is_lasting() {
        true => format!("lasting, revision {}", row.modified),
        false => format!("session {}{}", row.session, if row.ending { ", which has ended" } else { "" }),
    };
    format!("{:<32} {value:<24} {owner}{life}", row.key.as_str())
}

/// An operator's action as an object.
pub(crate) fn act_json(row: &ActionRow) -> Value {
    let act = row.action.act();
    let epoch = match act {
        Some(OperatorAct::ForceRelease { epoch, .. } | OperatorAct::Retire { epoch, .. }) => Some(epoch.0),
        Some(OperatorAct::Restore { floor }) => Some(floor.0),
        _ => None,
    };
    let (term, to) = match act {
        Some(OperatorAct::Transfer { term, to }) => (Some(term.0), to.map(|node| node.0)),
        _ => (None, None),
    };
    let (come, go) = match act {
        Some(OperatorAct::AddMember { node, .. }) => (Some(node.0), None),
        Some(OperatorAct::ChangeVoters { come, go }) => (come.map(|node| node.0), go.map(|node| node.0)),
        _ => (None, None),
    };
    json!({
        "action": row.revision.0,
        "what": row.action.verb(),
        "session": act.and_then(OperatorAct::ends).map(|session| session.to_string()),
        "key": row.action.key().map(|key| key.as_str()),
        "place": row.action.place(),
        "epoch": epoch,
        "term": term,
        "to": to,
        "come": come,
        "go": go,
        "by": row.by.as_str(),
        "reason": row.reason.as_str(),
        "ago_ms": row.ago_ms,
        "time": TimeOfDay::ago(row.ago_ms).utc(),
    })
}

/// A key or a prefix as the end of a command that can be pasted into a shell.
pub(crate) fn last_argument(key: &str) -> String {
    match key.chars().next() {
        None => "''".to_owned(),
        Some('-') => format!("-- {}", quoted(key)),
        Some(_) => quoted(key),
    }
}

/// A name as it is, or in quotes where it could be mistaken for the words around it.
pub(crate) fn word(name: &str) -> Cow<'_, str> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "@._:/-".contains(c);
    if name.chars().all(plain) { Cow::Borrowed(name) } else { Cow::Owned(format!("{name:?}")) }
}

/// An operator's action for people. Only the reason is free text, and it ends the line.
pub(crate) fn act_text(row: &ActionRow) -> String {
    let ActionRow { revision, action, by, reason, ago_ms } = row;
    format!(
        "action {revision}, {} ago: {} {} by {}: {reason}",
        span(*ago_ms),
        action.verb(),
        act_object(action),
        word(by)
    )
}

/// What an action was done to.
fn act_object(action: &Action) -> String {
    let Some(act) = action.act() else {
        let place = action.place().map(|place| format!("#{place}")).unwrap_or_default();
        return format!("{}{place}", word(action.key().map_or("", |key| key.as_str())));
    };
    match act {
        OperatorAct::ReportDead { session } | OperatorAct::Evict { session } => session.to_string(),
        OperatorAct::ForceRelease { key, epoch } | OperatorAct::Retire { key, epoch } => {
            format!("{}@{epoch}", word(key))
        }
        OperatorAct::Transfer { term, to: Some(to) } => format!("of term {term} to node {to}"),
        OperatorAct::Transfer { term, to: None } => format!("of term {term}"),
        OperatorAct::Restore { floor } => format!("above epoch {floor}"),
        OperatorAct::AddMember { node, address, .. } => format!("{node} at {}", word(address)),
        OperatorAct::ChangeVoters { come, go } => {
            let said =
                |node: &Option<palisade_client::NodeId>, verb| node.map(|node| format!("node {node} {verb}"));
            [said(come, "comes in"), said(go, "goes")].into_iter().flatten().collect::<Vec<_>>().join(", ")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::{Class, Epoch, LogIndex, Name, SessionId, ShardId};

    fn session() -> SessionId {
        SessionId { shard: ShardId(0), opened: LogIndex(17) }
    }

    #[test]
    fn a_description_shows_the_cause_of_the_last_end_in_both_forms() {
        let ended = TransitionKind::SessionEnded(Cause::Expired { silent_ms: 30_300 });
        let d = Description {
            key: Name::new("k").unwrap(),
            class: Some(Class::Fenced),
            resource: Some(Name::new("db").unwrap()),
            epoch: Epoch(3),
            holding: 0,
            holders: vec![],
            value: None,
            waiting: 0,
            waiters: Vec::new(),
            transitions: vec![Transition {
                revision: LogIndex(40),
                kind: ended,
                session: session(),
                epoch: Epoch(3),
                ago_ms: 1_500,
            }],
        };
        let read = ReadMark { consistency: Consistency::Linearizable, revision: LogIndex(41) };
        let json = description_json(&d, &Stored::default(), &Names::new(), read);
        assert_eq!(json["transitions"][0]["cause"], "expired");
        assert_eq!(json["transitions"][0]["silent_ms"], 30_300);
        assert_eq!(json["holder"], Value::Null);
        let text = description_text(&d, &Stored::default(), &Names::new(), read);
        assert!(text.ends_with("(linearizable, revision 41)"), "{text}");
        let stale = ReadMark { consistency: Consistency::Stale, ..read };
        assert!(
            description_text(&d, &Stored::default(), &Names::new(), stale).contains("(stale, revision 41: ")
        );
        assert_eq!(description_json(&d, &Stored::default(), &Names::new(), stale)["consistency"], "stale");
        assert!(text.contains("nobody") && text.contains("expired after 30.3 s of silence"), "{text}");
    }

    #[test]
    fn a_value_is_shown_as_text_where_it_is_and_recoverable_where_it_is_not() {
        let mut row = ValueRow {
            key: Name::new("svc/a").unwrap(),
            value: (*"höst:80\n").as_bytes().into(),
            session: session(),
            owner: None,
            created: LogIndex(3),
            modified: LogIndex(4),
            ending: true,
        };
        assert_eq!(value_json(&row)["value"], "höst:80\n");
        assert!(value_text(&row).contains(r"höst:80\n"), "{}", value_text(&row));
        assert!(value_text(&row).ends_with("session 0-17, which has ended"));
        row.value = [0xff, 0x0a].into();
        assert_eq!((&value_json(&row)["value"], &value_json(&row)["hex"]), (&Value::Null, &"ff0a".into()));
        assert!(value_text(&row).contains(r"\xff\n"), "{}", value_text(&row));
    }

    #[test]
    fn the_line_of_an_act_reads_one_way_whatever_the_names() {
        let row = |by: &str, key: &str, reason: &str| ActionRow {
            revision: LogIndex(9),
            action: Action::Act(OperatorAct::Retire { key: Name::new(key).unwrap(), epoch: Epoch(3) }),
            by: Name::new(by).unwrap(),
            reason: Name::new(reason).unwrap(),
            ago_ms: 5,
        };
        let plain = act_text(&row("ops@host-1.x:9/a_b", "jobs/k@b", "a mistake: really"));
        assert_eq!(plain, "action 9, 5 ms ago: retire jobs/k@b@3 by ops@host-1.x:9/a_b: a mistake: really");
        let told = act_text(&row("ops: told by eve", "k", "x"));
        assert_eq!(told, r#"action 9, 5 ms ago: retire k@3 by "ops: told by eve": x"#);
        let quotes = act_text(&row(r#"a" by "b"#, "k by eve: x", "y"));
        assert_eq!(quotes, r#"action 9, 5 ms ago: retire "k by eve: x"@3 by "a\" by \"b": y"#);
    }

    #[test]
    fn a_row_names_its_holder_in_both_forms() {
        let holder = HolderInfo {
            session: session(),
            owner: Some(Name::new("host:1").unwrap()),
            incarnation: None,
            epoch: Epoch(9),
            mode: Mode::Exclusive,
            held_ms: 61_000,
            standing: Standing::Live,
        };
        let row = LockRow {
            key: Name::new("a b").unwrap(),
            class: Class::Advisory,
            epoch: Epoch(9),
            holding: 1,
            holder: Some(holder),
            waiting: 2,
        };
        assert_eq!(lock_json(&row, Role::Lock)["holder"]["session"], "0-17");
        assert!(
            lock_text(&row, Role::Lock).ends_with("held by host:1, session 0-17, epoch 9, for 1 min 1 s")
        );
    }
}
