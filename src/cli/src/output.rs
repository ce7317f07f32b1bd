//! What the reading verbs print: lines for people, or JSON, one object a line.

pub(crate) mod columns;
pub(crate) mod jobs;
pub(crate) mod names;
pub(crate) mod progress;
pub(crate) mod row;
pub(crate) mod sql;
pub(crate) mod stored;
pub(crate) mod table;
pub(crate) mod tenure;
pub(crate) mod time;

use std::borrow::Cow;
use std::fmt::Display;
use std::future::poll_fn;
use std::io::{self, BufWriter, Write};
use std::pin::pin;
use std::task::Poll;

use palisade_client::views::{KeyView, Role};
use palisade_client::{
    Action, ActionRow, Cause, Consistency, Description, HolderInfo, LockRow, Mode, OperatorAct, ReadMark,
    ResourceRow, Revision, SessionRow, Standing, Tenure, Transition, TransitionKind, ValueRow, WaiterInfo,
};
use palisade_os::stdio::{self, Stdout};
use palisade_types::Explain;
use palisade_types::time::Span;
use serde::Serialize;

use self::names::{ActorJson, GranteeJson};
use self::row::{Brief, rows};
use self::stored::{StoredJson, class_name};
use self::time::TimeOfDay;
use crate::args::{Global, LogFormat};
use crate::exit::{self, Failure};
use crate::process::{self, shell::quoted};

/// Stdout, buffered, with the choice of form.
pub(crate) struct Output {
    out: BufWriter<Stdout>,
    json: bool,
}

impl Output {
    pub(crate) fn new(json: bool) -> Output {
        // A pipe takes so many bytes whole or not at all, so a signal cuts no line that fits.
        Output { out: BufWriter::with_capacity(libc::PIPE_BUF, Stdout), json }
    }

    /// Prints a row as JSON, or the line for people.
    ///
    /// # Errors
    /// When stdout cannot be written. A reader that has gone is no error of ours: exit status 0 would
    /// be a lie and a message is noise, so it ends as SIGPIPE would end it.
    pub(crate) fn line(&mut self, row: impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        let line = if self.json { row::json(row) } else { text() };
        // In one piece, so that the buffer never ends within a line.
        self.out.write_all((line + "\n").as_bytes()).map_err(|e| write_failure(&e))
    }

    /// Prints lines for people.
    ///
    /// # Errors
    /// As [`Output::line`].
    pub(crate) fn lines(&mut self, lines: impl IntoIterator<Item = impl Display>) -> Result<(), Failure> {
        lines.into_iter().try_for_each(|line| writeln!(self.out, "{line}")).map_err(|e| write_failure(&e))
    }

    /// Sends everything on its way.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|e| write_failure(&e))
    }

    /// Awaits the next item of a stream. The lines so far are flushed first, unless the item is already there.
    pub(crate) async fn flush_until<T>(&mut self, next: impl Future<Output = T>) -> Result<T, Failure> {
        let mut next = pin!(next);
        if let Poll::Ready(item) = poll_fn(|context| Poll::Ready(next.as_mut().poll(context))).await {
            return Ok(item);
        }
        self.flush()?;
        Ok(next.await)
    }
}

/// Prints one result immediately: the row as JSON, or the text for people.
///
/// # Errors
/// As [`Output::line`].
pub(crate) fn print(global: &Global, row: impl Serialize, text: impl Display) -> Result<(), Failure> {
    print_bytes(global, row, format!("{text}\n").as_bytes())
}

/// Prints the one result of a command that has succeeded, and returns its exit status.
pub(crate) fn conclude(global: &Global, row: impl Serialize, text: impl Display) -> Result<u8, Failure> {
    print(global, row, text).map(|()| 0)
}

/// As [`print()`], but people get these bytes and nothing else.
pub(crate) fn print_bytes(global: &Global, row: impl Serialize, bytes: &[u8]) -> Result<(), Failure> {
    let json = global.json.then(|| row::json(row) + "\n");
    write(json.as_ref().map_or(bytes, String::as_bytes))
}

/// Prints bytes, also with `--json`.
pub(crate) fn write(bytes: &[u8]) -> Result<(), Failure> {
    Stdout.write_all(bytes).map_err(|e| write_failure(&e))
}

/// Tells people that a listing is empty, and not that it failed: on stderr, where no script looks. At a terminal also
/// why that may be.
pub(crate) fn say_if_none(global: &Global, is_empty: bool, why: impl Explain) {
    match is_empty && !global.json {
        true if process::shows_stderr() => stdio::say(why.context("none")),
        true => stdio::say("none"),
        false => (),
    }
}

pub(crate) fn write_failure(e: &io::Error) -> Failure {
    match e.kind() {
        io::ErrorKind::BrokenPipe => Failure::silent(exit::of_signal(libc::SIGPIPE)),
        _ => Failure::new(exit::OS, format!("cannot write to stdout: {e}")),
    }
}

/// Says something on stderr beside what is printed, and before what is done next. Not for who keeps something.
pub(crate) fn remark(text: impl Explain) {
    stdio::say(text.context("palisade"));
    stdio::flush();
}

/// Prints a warning before the log has started, in a format that the log's reader can parse.
pub(crate) fn warn(global: &Global, text: impl Explain) {
    match global.log_format {
        LogFormat::Text => remark(text.context("warning")),
        LogFormat::Json => {
            let text = &text.explain().to_string();
            let line =
                row::json(Brief::Log { timestamp: TimeOfDay::ago(0).utc(), level: "WARN", message: text });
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

/// Runs a command that prints a stream, until the command ends or nobody reads the stream any more.
pub(crate) async fn while_read(command: impl Future<Output = Result<u8, Failure>>) -> Result<u8, Failure> {
    tokio::select! {
        end = command => end,
        gone = reader_gone() => Err(gone),
    }
}

/// Milliseconds as people read them.
pub(crate) fn span(ms: u64) -> String {
    Span(ms).to_string()
}

/// Bytes as people read them, cut to a tenth of their unit.
pub(crate) fn size(bytes: u64) -> String {
    let power = (bytes.max(1).ilog2() / 10).min(3);
    let (tenths, unit) =
        ((u128::from(bytes) * 10) >> (10 * power), ["", "KiB", "MiB", "GiB"][power as usize]);
    match tenths % 10 {
        0 => format!("{}{unit}", tenths / 10),
        tenth => format!("{}.{tenth}{unit}", tenths / 10),
    }
}

rows! {
    pub(crate) struct HolderJson(holder: &HolderInfo) {
        session: String = holder.session.to_string(),
        owner: Option<String> = holder.owner.as_deref().map(String::from),
        incarnation: Option<String> = holder.incarnation.as_deref().map(String::from),
        epoch: u64 = holder.epoch.0,
        mode: String = holder.mode.to_string(),
        held_ms: u64 = holder.held_ms,
        standing: String = holder.standing.to_string(),
    }
}

/// A holder in a line for people.
pub(crate) fn holder_text(h: &HolderInfo) -> String {
    if let Some(summary) = h.reservation().and(h.owner.as_ref()) {
        return format!("{summary} (epoch {}, for {})", h.epoch, span(h.held_ms));
    }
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

/// A cause in one word.
pub(crate) fn cause_name(cause: Cause) -> &'static str {
    match cause {
        Cause::Closed => "closed",
        Cause::Expired { .. } => "expired",
        Cause::Forgotten => "forgotten",
        Cause::ReportedDead { .. } => "reported-dead",
        Cause::Evicted { .. } => "evicted",
    }
}

/// A transition in one word.
pub(crate) fn transition_name(kind: TransitionKind) -> &'static str {
    match kind {
        TransitionKind::Granted => "granted",
        TransitionKind::Released => "released",
        TransitionKind::SessionEnded(_) => "session-ended",
        TransitionKind::Forced => "forced",
        TransitionKind::Downgraded => "downgraded",
    }
}

/// Why the session ended, if that is what the transition is.
pub(crate) fn cause_of(kind: TransitionKind) -> Option<Cause> {
    if let TransitionKind::SessionEnded(cause) = kind { Some(cause) } else { None }
}

/// The operator action that caused the transition at this revision.
pub(crate) fn action_behind(kind: TransitionKind, revision: Revision) -> Option<u64> {
    match cause_of(kind) {
        Some(Cause::ReportedDead { action } | Cause::Evicted { action }) => Some(action.0),
        _ => (kind == TransitionKind::Forced).then_some(revision.0),
    }
}

rows! {
    struct TransitionJson(t: &Transition, tenure: Option<&Tenure>) {
        revision: u64 = t.revision.0,
        what: &'static str = transition_name(t.kind),
        cause: Option<&'static str> = cause_of(t.kind).map(cause_name),
        silent_ms: Option<u64> = match cause_of(t.kind) {
            Some(Cause::Expired { silent_ms }) => Some(silent_ms),
            _ => None,
        },
        action: Option<u64> = action_behind(t.kind, t.revision),
        session: String = t.session.to_string(),
        epoch: u64 = t.epoch.0,
        ago_ms: u64 = t.ago_ms,
        time: String = TimeOfDay::ago(t.ago_ms).utc(),
        ..grantee: GranteeJson = GranteeJson::new(tenure, tenure.and_then(|tenure| tenure.taken_at(t))),
    }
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

rows! {
    /// What a read's answer promises.
    pub(crate) struct MarkJson(read: ReadMark) {
        consistency: String = read.consistency.to_string(),
        revision: u64 = read.revision.0,
    }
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

rows! {
    pub(crate) struct DescriptionJson(d: &Description, view: &KeyView, read: ReadMark) {
        key: String = d.key.to_string(),
        class: Option<String> = d.class.map(|class| class_name(class, view.role())),
        resource: Option<String> = d.resource.as_deref().map(String::from),
        epoch: u64 = d.epoch.0,
        holding: u32 = d.holding,
        holders: Vec<NamedHolderJson> = d.holders.iter().map(|h| NamedHolderJson::new(h, view)).collect(),
        waiting: u32 = d.waiting,
        waiters: Vec<WaiterJson> = d.waiters.iter().map(|waiter| WaiterJson::new(waiter, view)).collect(),
        transitions: Vec<TransitionJson> =
            d.transitions.iter().map(|t| TransitionJson::new(t, Tenure::of_transition(&view.holders, t))).collect(),
        ..value: BytesJson = BytesJson::new(d.value.as_deref()),
        ..stored: StoredJson = StoredJson::new(view),
        ..read: MarkJson = MarkJson::new(read),
    }

    struct NamedHolderJson(holder: &HolderInfo, view: &KeyView) {
        ?place: Option<u16> = stored::place_of(view, holder),
        ..holder: HolderJson = HolderJson::new(holder),
        ..actor: Option<ActorJson> = view.names.get(&holder.session).map(ActorJson::new),
    }

    struct WaiterJson(waiter: &WaiterInfo, view: &KeyView) {
        session: String = waiter.session.to_string(),
        owner: Option<String> = waiter.owner.as_deref().map(String::from),
        mode: String = waiter.mode.to_string(),
        waited_ms: u64 = waiter.waited_ms,
        ..actor: Option<ActorJson> = view.names.get(&waiter.session).map(ActorJson::new),
    }
}

/// A description for people.
pub(crate) fn description_text(d: &Description, view: &KeyView, read: ReadMark) -> String {
    let mut lines = vec![format!("key       {}", d.key)];
    match d.class {
        Some(class) => lines.push(format!("class     {}", class_name(class, view.role()))),
        None => lines.push("class     none: the key has no record".to_owned()),
    }
    if let Some(resource) = &d.resource {
        lines.push(format!("resource  {resource}"));
    }
    lines.extend(view.pool.iter().map(|pool| format!("places    {}", pool.size)));
    lines.push(format!("epoch     {}", d.epoch));
    let named = |h: &HolderInfo| {
        let place = stored::place_of(view, h).map(|place| format!("place {place}: ")).unwrap_or_default();
        place + &holder_text(h) + &names::text(view.names.get(&h.session))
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
            names::text(view.names.get(&w.session))
        ));
    }
    lines.extend(stored::lines(view));
    if !d.transitions.is_empty() {
        lines.push("last transitions, newest first".to_owned());
        lines.extend(d.transitions.iter().map(|t| transition_text(t, &view.holders)));
    }
    lines.push(mark_text(read));
    lines.join("\n")
}

rows! {
    pub(crate) struct LockJson(row: &LockRow, role: Role) {
        key: String = row.key.to_string(),
        class: String = class_name(row.class, role),
        epoch: u64 = row.epoch.0,
        holding: u32 = row.holding,
        holder: Option<HolderJson> = row.holder.as_ref().map(HolderJson::new),
        waiting: u32 = row.waiting,
    }
}

/// A key of a listing for people.
pub(crate) fn lock_text(row: &LockRow, role: Role) -> String {
    let holder = match &row.holder {
        None => "free".to_owned(),
        Some(h) if row.holding > 1 => format!("held by {}, first {}", row.holding, holder_text(h)),
        Some(h) => format!("held by {}", holder_text(h)),
    };
    format!(
        "{:<32} {:<8} epoch {:<16} waiting {:<4} {holder}",
        row.key.as_str(),
        class_name(row.class, role),
        row.epoch,
        row.waiting
    )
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
        "{:<19} {ttl} holds {:<5} waits for {:<5} has put {:<5} {owner}{incarnation}",
        row.session.to_string(),
        row.held,
        row.waiting,
        row.values
    )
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

rows! {
    /// A value as text, or in hexadecimal if it is not UTF-8.
    pub(crate) struct BytesJson(bytes: Option<&[u8]>) {
        /// The value as text. Null if the value is not UTF-8.
        value: Option<String> = bytes.and_then(|bytes| str::from_utf8(bytes).ok()).map(String::from),
        /// The bytes of a value that is not UTF-8.
        hex: Option<String> = bytes
            .filter(|bytes| str::from_utf8(bytes).is_err())
            .map(|bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect()),
    }
}

/// Bytes in a line for people: what is no text of a line is escaped.
pub(crate) fn bytes_text(bytes: &[u8]) -> String {
    let is_plain = |byte: &u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\'' | b'\\');
    match std::str::from_utf8(bytes) {
        // Escaping goes character by character, which is most of the time of a long listing.
        Ok(text) if bytes.iter().all(is_plain) => text.to_owned(),
        Ok(text) => text.escape_debug().to_string(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}

rows! {
    pub(crate) struct ValueJson(row: &ValueRow) {
        key: String = row.key.to_string(),
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        lasting: bool = row.is_lasting(),
        /// The session of an ephemeral key. Null for a lasting key.
        session: Option<String> = (!row.is_lasting()).then(|| row.session.to_string()),
        owner: Option<String> = row.owner.as_deref().map(String::from),
        /// The revision at which the key was created.
        created: u64 = row.created.0,
        /// The revision of the last change, which is the value for `--if-revision`.
        modified: u64 = row.modified.0,
        /// Whether the session has ended, so that the key is about to be deleted.
        ending: bool = row.ending,
        ..value: BytesJson = BytesJson::new(Some(&row.value)),
    }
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

#[derive(Default, Serialize)]
pub(crate) struct ActNumbers {
    epoch: Option<u64>,
    term: Option<u64>,
    to: Option<u32>,
    come: Option<u32>,
    go: Option<u32>,
}

pub(crate) fn act_numbers(act: &OperatorAct) -> ActNumbers {
    let mut it = ActNumbers::default();
    match act {
        OperatorAct::ForceRelease { epoch, .. } | OperatorAct::Retire { epoch, .. } => {
            it.epoch = Some(epoch.0)
        }
        OperatorAct::Restore { floor } => it.epoch = Some(floor.0),
        OperatorAct::Transfer { term, to } => (it.term, it.to) = (Some(term.0), to.map(|node| node.0)),
        OperatorAct::AddMember { node, .. } => it.come = Some(node.0),
        OperatorAct::ChangeVoters { come, go } => (it.come, it.go) = (come.map(|n| n.0), go.map(|n| n.0)),
        OperatorAct::ReportDead { .. } | OperatorAct::Evict { .. } => {}
    }
    it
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
    format!("action {revision}, {} ago: {} by {}: {reason}", span(*ago_ms), act_phrase(action), word(by))
}

fn act_phrase(action: &Action) -> String {
    match action {
        Action::Configured(_) => action.verb().to_owned(),
        _ => format!("{} {}", action.verb(), act_object(action)),
    }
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
    use palisade_types::{Class, Epoch, Name, SessionId, ShardId};
    use serde_json::{Value, json};

    fn session() -> SessionId {
        SessionId { shard: ShardId(0), opened: Revision(17) }
    }

    #[test]
    fn every_ascii_character_of_a_value_is_shown_as_rust_escapes_it() {
        for text in (0..128).map(|byte| format!("a{}b", char::from(byte))) {
            assert_eq!(bytes_text(text.as_bytes()), text.escape_debug().to_string());
        }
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
                revision: Revision(40),
                kind: ended,
                session: session(),
                epoch: Epoch(3),
                ago_ms: 1_500,
            }],
        };
        let read = ReadMark { consistency: Consistency::Linearizable, revision: Revision(41) };
        let json_at = |read| json!(DescriptionJson::new(&d, &KeyView::default(), read));
        let json = json_at(read);
        assert_eq!(json["transitions"][0]["cause"], "expired");
        assert_eq!(json["transitions"][0]["silent_ms"], 30_300);
        assert_eq!(json["holder"], Value::Null);
        let text = description_text(&d, &KeyView::default(), read);
        assert!(text.ends_with("(linearizable, revision 41)"), "{text}");
        let stale = ReadMark { consistency: Consistency::Stale, ..read };
        assert!(description_text(&d, &KeyView::default(), stale).contains("(stale, revision 41: "));
        assert_eq!(json_at(stale)["consistency"], "stale");
        assert!(text.contains("nobody") && text.contains("expired after 30.3 s of silence"), "{text}");
    }

    #[test]
    fn a_value_is_shown_as_text_where_it_is_and_recoverable_where_it_is_not() {
        let mut row = ValueRow {
            key: Name::new("svc/a").unwrap(),
            value: (*"höst:80\n").as_bytes().into(),
            session: session(),
            owner: None,
            created: Revision(3),
            modified: Revision(4),
            ending: true,
        };
        assert_eq!(json!(ValueJson::new(&row))["value"], "höst:80\n");
        assert!(value_text(&row).contains(r"höst:80\n"), "{}", value_text(&row));
        assert!(value_text(&row).ends_with("session 0-17, which has ended"));
        row.value = [0xff, 0x0a].into();
        let json = json!(ValueJson::new(&row));
        assert_eq!((&json["value"], &json["hex"]), (&Value::Null, &"ff0a".into()));
        assert!(value_text(&row).contains(r"\xff\n"), "{}", value_text(&row));
    }

    #[test]
    fn the_line_of_an_act_reads_one_way_whatever_the_names() {
        let row = |by: &str, key: &str, reason: &str| ActionRow {
            revision: Revision(9),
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
        assert_eq!(json!(LockJson::new(&row, Role::Lock))["holder"]["session"], "0-17");
        assert!(
            lock_text(&row, Role::Lock).ends_with("held by host:1, session 0-17, epoch 9, for 1 min 1 s")
        );
    }
}
