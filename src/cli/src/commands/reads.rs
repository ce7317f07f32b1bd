//! The verbs that only look: `describe`, `locks`, `jobs`, `pool list`, `sessions`, `resources`, `get`, `ls`.

mod waited;

use palisade_client::{
    Answer, CallError, Client, Consistency, LockRow, NoteRow, Page, PoolRow, ReadMark, SessionClaim,
    SessionId, SessionKeys, SessionRow, Wait, shard_of,
};
use palisade_os::stdio;
use palisade_types::{Diagnostic, Explain};
use serde::Serialize;

use super::jobs::page;
use super::lookalikes::Lookalikes;
use super::stored::roles_among;
use super::why::WaitJson;
use crate::args::{
    DescribeArgs, GetArgs, Global, How, JobsArgs, LocksArgs, LsArgs, Paging, ResourcesArgs, SessionsArgs,
};
use crate::connect::{self, shards};
use crate::exit::{self, Failure};
use crate::output::jobs::Job;
use crate::output::names::{self, ActorJson};
use crate::output::row::{Brief, in_shard, merged, rows};
use crate::output::stored::{self, Stored};
use crate::output::table::Table;
use crate::output::{self, MarkJson, Output, SessionJson, ValueJson, columns, remark};
use crate::process;

/// How many slots of a job `describe` shows.
const SLOTS_SHOWN: u32 = 10;
/// How long it waits for the owners of earlier holders.
const OWNERS_WITHIN: std::time::Duration = std::time::Duration::from_secs(3);
/// Why a key may be missing.
const ORIGIN: &str = "`palisade set` creates a lasting (persistent) key, and `palisade put` creates an \
    ephemeral key that exists while the command runs";

/// Asks as the flags say: each kind of answer comes from a reader of its own.
macro_rules! ask {
    ($how:expr, $client:expr, $($call:tt)+) => {{
        let how: crate::args::How = $how;
        match (how.stale, how.by_lease, how.any_node) {
            (true, ..) => $client.read_stale().$($call)+.await,
            (_, true, _) => $client.read_by_lease().$($call)+.await,
            (.., true) => $client.read_anywhere().$($call)+.await,
            (false, false, false) => $client.read().$($call)+.await,
        }
    }};
}
pub(crate) use ask;

/// All about one key.
pub(crate) async fn describe(global: &Global, args: &DescribeArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let answer = ask!(args.how, client, describe(&args.key))?;
    let (description, read) = (&answer.value, answer.read);
    let mut stored = Stored::read(&client, args.how, description, SLOTS_SHOWN).await?;
    let holders = async { ask!(args.how, client, recent_holders(&args.key)) };
    // The description does without them if the node's disk hangs.
    if let Ok(Ok(holders)) = tokio::time::timeout(OWNERS_WITHIN, holders).await {
        stored.holders = holders.value;
    }
    let names = names::of(ask!(args.how, client, key_actors(&args.key)).map(|answer| answer.value))?;
    let shards = client.shards().await?;
    let shard = shard_of(&args.key, shards);
    let mut text = output::description_text(description, &stored, &names, read);
    if shards > 1 {
        text = text.replacen('\n', &format!("\nshard     {shard}\n"), 1);
    }
    let row = output::DescriptionJson::new(description, &stored, &names, read);
    output::print(global, in_shard(row, shard, shards), text)?;
    if description.class.is_none() {
        Lookalikes::new(global, &client, args.how).say_if_value(&args.key).await;
    }
    Ok(0)
}

/// A listing that is printed page by page.
struct Listing {
    paging: Paging,
    /// At a terminal, in the place of the lines that scripts read.
    table: Option<Table>,
    shown: u64,
    said: Option<ReadMark>,
    out: Output,
}

impl Listing {
    fn new(global: &Global, paging: Paging, headings: &'static [&'static str]) -> Listing {
        let table = Listing::is_table(global).then(|| Table::fitted(headings));
        Listing { paging, table, shown: 0, said: None, out: Output::new(global.json) }
    }

    fn is_table(global: &Global) -> bool {
        !global.json && process::shows_stdout()
    }

    /// Rows to ask for next; none when enough are shown.
    fn ask(&self) -> Option<u32> {
        let left = self.paging.limit.map_or(u64::MAX, |limit| limit - self.shown);
        let rows = u64::from(self.paging.page).min(left);
        u32::try_from(rows).ok().filter(|rows| *rows > 0)
    }

    /// Rows that may still be shown, if that is bounded.
    fn left(&self) -> Option<usize> {
        self.paging.limit.map(|limit| usize::try_from(limit - self.shown).unwrap_or(usize::MAX))
    }

    /// Prints a page; whether there is more to show.
    fn show<T, J: Serialize>(
        &mut self,
        page: &Page<T>,
        json: impl Fn(&T) -> J,
        text: impl Fn(&T) -> String,
        cells: impl Fn(&T) -> Vec<String>,
    ) -> Result<bool, Failure> {
        say_how(&mut self.out, page.read, &mut self.said)?;
        match &mut self.table {
            Some(table) => self.out.lines(table.lines(page.rows.iter().map(cells).collect()))?,
            None => page.rows.iter().try_for_each(|row| self.out.line(json(row), || text(row)))?,
        }
        self.out.flush()?;
        self.shown += page.rows.len() as u64;
        Ok(page.more && !page.rows.is_empty())
    }

    /// The limit was reached: says where to go on.
    fn say_next(mut self, after: Option<String>) -> Result<u8, Failure> {
        let after = after.unwrap_or_default();
        self.out
            .line(Brief::Next { next: &after }, || format!("there are more: go on with --after {after}"))?;
        self.out.flush()?;
        Ok(0)
    }

    /// Whether the list is empty, and the user probably expected some keys.
    fn wants_hint(&self, global: &Global, prefix: &str) -> bool {
        self.shown == 0 && !global.json && (!prefix.is_empty() || process::shows_stderr())
    }

    /// All is shown: says so if that is nothing.
    async fn say_if_none(&self, global: &Global, client: &Client, why: impl Explain) -> Result<u8, Failure> {
        let is_empty = self.shown == 0 && !global.json;
        // A list leaves out the keys that may not be read.
        if is_empty && client.read_stale().whoami().await.is_ok_and(|me| me.value.revision.0 > 0) {
            stdio::say("none that you may read");
        } else {
            output::say_if_none(global, is_empty, why);
        }
        Ok(0)
    }
}

/// Why a list is empty. The user may not know that the argument was read as a prefix.
fn why_none(prefix: &str, why: &str) -> Diagnostic {
    match prefix {
        "" => why.into(),
        _ => why.hint(format!("only keys that start with {} were searched", output::word(prefix))),
    }
}

/// Says of a page that it is weaker than linearizable, before its rows, unless the page before was the same.
pub(crate) fn say_how(out: &mut Output, read: ReadMark, said: &mut Option<ReadMark>) -> Result<(), Failure> {
    if read.consistency == Consistency::Linearizable || said.replace(read) == Some(read) {
        return Ok(());
    }
    out.line(MarkJson::new(read), || output::mark_text(read))
}

/// The keys that have a record; of all, or of those that are asked for.
pub(crate) async fn locks(global: &Global, args: &LocksArgs) -> Result<u8, Failure> {
    if args.notes {
        return notes(global, args).await;
    }
    let client = shards::for_prefix(connect::client(global)?, &args.prefix).await?;
    if args.longest {
        return waited::longest(global, &client, args).await;
    }
    let headings = if args.waiting { columns::AWAITED_LOCKS } else { columns::LOCKS };
    let mut listing = Listing::new(global, args.paging, headings);
    let mut after = args.after.clone().max(before(&args.prefix));
    while let Some(rows) = listing.ask() {
        // Of a page that is looked through few rows may be left.
        let rows = if args.held || args.waiting { args.paging.page } else { rows };
        let (Page { rows, more, read }, next) = page_of_locks(&client, args, after.as_deref(), rows).await?;
        let start = std::mem::replace(&mut after, next);
        let is_over = rows.last().is_some_and(|row| is_behind(&row.key, &args.prefix));
        let wanted = |row: &LockRow| {
            row.key.starts_with(&args.prefix)
                && (row.holding > 0 || !args.held)
                && (row.waiting > 0 || !args.waiting)
        };
        let mut rows: Vec<LockRow> = rows.into_iter().filter(wanted).collect();
        let most = listing.left().filter(|most| *most < rows.len());
        if let Some(most) = most {
            rows.truncate(most);
            after = rows.last().map(|row| row.key.to_string());
        }
        let roles = roles_among(&client, args.how, start, &rows).await?;
        let role = |row: &LockRow| roles.get(row.key.as_str()).copied().unwrap_or_default();
        if args.waiting {
            let rows = waited::add(&client, args, rows).await?;
            waited::show(&mut listing, &Page { rows, more, read }, &roles)?;
        } else {
            listing.show(
                &Page { rows, more, read },
                |row| output::LockJson::new(row, role(row)),
                |row| output::lock_text(row, role(row)),
                |row| columns::lock(row, role(row)),
            )?;
        }
        if most.is_none() && (!more || is_over) {
            if listing.shown == 0 && !args.prefix.is_empty() {
                // The cluster lists locks without a prefix, and leaves out those that may not be read. This read has one.
                ask!(args.how, client, values(&args.prefix, None, 1))?;
            }
            let why = match (args.waiting, args.held) {
                _ if args.search.is_some() => {
                    "no matching lock has that text in its key or in an owner's name"
                }
                (true, _) => "no lock has a waiter",
                (_, true) => "no lock is held",
                _ => "a key is listed from the first time it is locked until it is retired or reclaimed",
            };
            listing.say_if_none(global, &client, why_none(&args.prefix, why)).await?;
            let is_filtered = args.held || args.waiting || args.search.is_some() || args.after.is_some();
            if !is_filtered && listing.wants_hint(global, &args.prefix) {
                let values = Lookalikes::new(global, &client, args.how).values_under(&args.prefix).await;
                values.inspect(|step| remark("`locks` does not list keys with values".hint(step)));
            }
            return Ok(0);
        }
    }
    listing.say_next(after)
}

/// A page of all locks or one step of a search, and the key after which the next one begins.
async fn page_of_locks(
    client: &Client,
    args: &LocksArgs,
    after: Option<&str>,
    rows: u32,
) -> Result<(Page<LockRow>, Option<String>), CallError> {
    let Some(text) = &args.search else {
        let page = ask!(args.how, client, locks(after, rows))?;
        let last = page.rows.last().map(|row| row.key.to_string());
        return Ok((page, last));
    };
    let step = ask!(args.how, client, search_locks(text, &args.prefix, after, rows))?;
    for key in &step.crowded {
        remark(format!("{key} may also match: it has too many holders and waiters to search them all"));
    }
    let next = step.next.map(|key| key.to_string());
    Ok((Page { rows: step.rows, more: next.is_some(), read: step.read }, next))
}

/// A listing of one kind of key.
struct Kind<T, J> {
    headings: &'static [&'static str],
    cells: fn(&T) -> Vec<String>,
    /// Why there may be none.
    origin: &'static str,
    key: fn(&T) -> &str,
    json: fn(&T) -> J,
    text: fn(&T) -> String,
}

impl<T, J: Serialize> Kind<T, J> {
    async fn list(
        self,
        global: &Global,
        (prefix, paging, mut after): (&str, Paging, Option<String>),
        read: impl AsyncFn(&Client, Option<&str>, u32) -> Result<Page<T>, CallError>,
    ) -> Result<u8, Failure> {
        let client = shards::for_prefix(connect::client(global)?, prefix).await?;
        let mut listing = Listing::new(global, paging, self.headings);
        while let Some(rows) = listing.ask() {
            let page = read(&client, after.as_deref(), rows).await?;
            if !listing.show(&page, self.json, self.text, self.cells)? {
                return listing.say_if_none(global, &client, why_none(prefix, self.origin)).await;
            }
            after = page.rows.last().map(|row| (self.key)(row).to_owned());
        }
        listing.say_next(after)
    }
}

/// The keys that have a note.
async fn notes(global: &Global, args: &LocksArgs) -> Result<u8, Failure> {
    let kind = Kind::<NoteRow, _> {
        headings: columns::NOTES,
        cells: columns::note,
        origin: "a holder writes a note with `palisade note set`",
        key: |row| &row.key,
        json: |row| stored::KeyNoteJson::new(&row.key, Some(&row.note)),
        text: stored::note_text,
    };
    let read = async |client: &Client, after: Option<&str>, rows| {
        ask!(args.how, client, notes(&args.prefix, after, rows))
    };
    kind.list(global, (&args.prefix, args.paging, args.after.clone()), read).await
}

/// The jobs, each with its newest run.
pub(crate) async fn jobs(global: &Global, JobsArgs { list: args, .. }: &JobsArgs) -> Result<u8, Failure> {
    let kind = Kind {
        headings: output::jobs::HEADINGS,
        cells: Job::cells,
        origin: "a job is listed from its first `palisade once` until it is retired",
        key: |job: &Job| &job.key,
        json: output::jobs::JobJson::new,
        text: Job::text,
    };
    let read = async |client: &Client, after: Option<&str>, rows| {
        page(client, args.how, &args.prefix, after, rows).await
    };
    kind.list(global, (&args.prefix, args.paging, args.after.clone()), read).await
}

/// The pools, and how much of each is in use.
pub(crate) async fn pools(global: &Global, args: &LsArgs) -> Result<u8, Failure> {
    let kind = Kind {
        headings: columns::POOLS,
        cells: columns::pool,
        origin: "a pool is listed from its first `palisade lock --of N` until it is retired",
        key: |pool: &PoolRow| &pool.key,
        json: stored::pool_json,
        text: stored::pool_text,
    };
    let read = async |client: &Client, after: Option<&str>, rows| {
        ask!(args.how, client, pools(&args.prefix, after, rows))
    };
    kind.list(global, (&args.prefix, args.paging, args.after.clone()), read).await
}

/// A key such that all keys with this prefix are behind it, and few others; none where there is none.
pub(super) fn before(prefix: &str) -> Option<String> {
    let last = prefix.chars().next_back()?;
    let stem = &prefix[..prefix.len() - last.len_utf8()];
    let lower = char::from_u32(u32::from(last).saturating_sub(1)).map(|lower| format!("{stem}{lower}~"));
    lower.into_iter().chain([stem.to_owned()]).find(|key| palisade_types::name::check(key).is_ok())
}

/// Whether a key comes after all that have this prefix.
fn is_behind(key: &str, prefix: &str) -> bool {
    !key.starts_with(prefix) && key > prefix
}

/// The live sessions.
pub(crate) async fn sessions(global: &Global, args: &SessionsArgs) -> Result<u8, Failure> {
    let parse = |what, text: &String| {
        text.parse::<SessionId>().map_err(|e| {
            Failure::usage(format!("{what}: {e}").hint("run `palisade sessions` to list the sessions"))
        })
    };
    if let Some(session) = &args.session {
        return session_keys(global, parse("SESSION", session)?, args.how).await;
    }
    let mut after = args.after.as_ref().map(|text| parse("--after", text)).transpose()?;
    let client = connect::client(global)?;
    let mut listing = Listing::new(global, args.paging, columns::SESSIONS);
    while let Some(rows) = listing.ask() {
        let page = ask!(args.how, client, sessions(after, rows))?;
        let sessions: Vec<SessionId> = page.rows.iter().map(|row| row.session).collect();
        let names = names::of(ask!(args.how, client, session_actors(&sessions)))?;
        if !listing.show(
            &page,
            |row| merged(SessionJson::new(row), names.get(&row.session).map(ActorJson::new)),
            |row| output::session_text(row) + &names::text(names.get(&row.session)),
            |row| columns::session(row, &names::text(names.get(&row.session))),
        )? {
            if listing.shown > 0 && !global.json && process::shows_stderr() {
                remark(match shards::are_several(&client).await {
                    true => {
                        "a session has one row for each shard that it uses; run `palisade sessions SESSION` \
                         to see all its keys"
                    }
                    false => "run `palisade sessions SESSION` to see the keys of a session",
                });
            }
            let why = "a session exists only while its client, such as `palisade lock`, is running";
            return listing.say_if_none(global, &client, why).await;
        }
        after = page.rows.last().map(|row| row.session);
    }
    listing.say_next(after.map(|session| session.to_string()))
}

/// What one session holds, awaits and has put, part after part. Ends with 1 if it has no keys because it is gone.
async fn session_keys(global: &Global, session: SessionId, how: How) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let read = async |part| ask!(how, client, session_keys(part)).map_err(|e| connect::failure(&e));
    let mut parts = vec![read(session).await?];
    match ask!(how, client, session_parts(session)) {
        Ok(ids) => {
            for id in ids.into_iter().skip(1) {
                parts.push(read(id).await?);
            }
        }
        Err(error) => remark(connect::advice::text(&error).context(format!(
            "showing only the session's keys in shard {}, because the other shards cannot be checked",
            session.shard
        ))),
    }
    if parts.iter().all(|part| part.value.row.is_none()) {
        let keys = &parts[0].value;
        let why = keys
            .cause
            .map_or("is unknown, or ended long ago".to_owned(), |cause| format!("has ended: {cause}"));
        return Err(Failure::new(exit::REFUSED, format!("session {session}{} {why}", of_owner(keys))));
    }
    // A shard that is down must not hide the session.
    let waits = ask!(how, client, waits())
        .map(|answer| answer.value)
        .map_err(Failure::from)
        .inspect_err(|failure| {
            remark(failure.context("cannot list the waits of commands nested under this session"))
        })
        .unwrap_or_default();
    let mut out = Output::new(global.json);
    for Answer { value: keys, read } in &parts {
        match (&keys.row, keys.cause) {
            (Some(row), _) => show_part(&mut out, (keys, row), &waits.nested_waits(keys), *read)?,
            (None, Some(cause)) => {
                remark(format!("the part {} of this session has ended: {cause}", keys.session))
            }
            (None, None) => {}
        }
    }
    out.flush()?;
    Ok(0)
}

fn of_owner(keys: &SessionKeys) -> String {
    keys.owner.as_deref().map(|owner| format!(" of {owner}")).unwrap_or_default()
}

rows! {
    struct PartJson(keys: &SessionKeys, row: &SessionRow, nested: &[Wait]) {
        claims: Vec<ClaimJson> = keys.claims.iter().map(ClaimJson::new).collect(),
        keys: Vec<String> = keys.values.iter().map(ToString::to_string).collect(),
        nested_waits: Vec<WaitJson> = nested.iter().map(WaitJson::new).collect(),
        ..session: SessionJson = SessionJson::new(row),
    }

    struct ClaimJson(claim: &SessionClaim) {
        key: String = claim.key.to_string(),
        epoch: Option<u64> = claim.epoch.map(|epoch| epoch.0),
        for_ms: u64 = claim.for_ms,
    }
}

fn show_part(
    out: &mut Output,
    (keys, row): (&SessionKeys, &SessionRow),
    nested: &[Wait],
    read: ReadMark,
) -> Result<(), Failure> {
    let (session, owner) = (keys.session, of_owner(keys));
    say_how(out, read, &mut None)?;
    let text = || {
        let life = if row.quarantined { "has ended, and its keys are in quarantine" } else { "lives" };
        let put = keys.values.iter().map(|key| vec![key.to_string(), "put".to_owned(), String::new()]);
        let table = Table::fitted(columns::SESSION_KEYS)
            .lines(keys.claims.iter().map(columns::claim).chain(put).collect());
        let nested = nested.iter().map(|wait| {
            let (key, time) = (output::word(&wait.key), output::span(wait.waited_ms));
            format!("a command under its lock, session {}, has waited {time} for {key}", wait.session)
        });
        let lines = table.into_iter().chain(nested);
        lines.fold(format!("session {session}{owner} {life}"), |text, line| text + "\n" + &line)
    };
    out.line(PartJson::new(keys, row, nested), text)
}

/// The resources that locks name, and the keys that protect them.
pub(crate) async fn resources(global: &Global, args: &ResourcesArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let mut listing = Listing::new(global, args.paging, columns::RESOURCES);
    let mut after = args.after.clone();
    while let Some(rows) = listing.ask() {
        let page = ask!(args.how, client, resources(args.conflicts, after.as_deref(), rows))?;
        if !listing.show(&page, output::ResourceJson::new, output::resource_text, columns::resource)? {
            return listing
                .say_if_none(global, &client, "a resource is listed once a lock names it with --resource")
                .await;
        }
        after = page.rows.last().map(|row| row.resource.to_string());
    }
    listing.say_next(after)
}

/// The value of an ephemeral key: its bytes and nothing else. Ends with 1 when there is no such key.
pub(crate) async fn get(global: &Global, args: &GetArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let answer = ask!(args.how, client, get(&args.key))?;
    // On stdout stand the bytes of the value, or its one object.
    if answer.read.consistency != Consistency::Linearizable {
        remark(output::mark_text(answer.read));
    }
    if args.revision {
        let modified = answer.value.map_or(0, |row| row.modified.0);
        return output::conclude(global, Brief::Modified { key: &args.key, modified }, modified);
    }
    let Some(row) = answer.value else {
        let other = Lookalikes::new(global, &client, args.how).of_value(&args.key).await;
        let message = other.unwrap_or_else(|| format!("{}: there is no such key", args.key).hint(ORIGIN));
        return Err(Failure::new(exit::REFUSED, message));
    };
    if row.ending {
        remark(format!("the session that owns {} has ended, so the key is about to be deleted", row.key));
    }
    output::print_bytes(global, merged(ValueJson::new(&row), MarkJson::new(answer.read)), &row.value)?;
    Ok(0)
}

/// The lasting and ephemeral keys with a prefix.
pub(crate) async fn ls(global: &Global, args: &LsArgs) -> Result<u8, Failure> {
    let client = shards::for_prefix(connect::client(global)?, &args.prefix).await?;
    let mut listing = Listing::new(global, args.paging, columns::VALUES);
    let most = listing.left().unwrap_or(usize::MAX);
    let list =
        ask!(args.how, client, list_range(&args.prefix, args.after.as_deref(), most, args.paging.page))?;
    if !list.is_one_moment {
        remark("this list may not show one moment, because the nodes rejected a watch");
    }
    if listing.show(&list.page, ValueJson::new, output::value_text, columns::value)? {
        return listing.say_next(list.page.rows.last().map(|row| row.key.to_string()));
    }
    if process::shows_stderr() {
        listing.say_if_none(global, &client, ORIGIN).await?;
    }
    if args.after.is_none() && listing.wants_hint(global, &args.prefix) {
        let locks = Lookalikes::new(global, &client, args.how).locks_under(&args.prefix).await;
        locks.inspect(|step| remark("`ls` lists only keys with values".hint(step)));
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_of_a_prefix_begins_before_its_first_key_and_ends_behind_its_last() {
        for prefix in ["a", "jobs/", "é", "!", " ", "a ", "a\u{2029}", "\u{1}"] {
            let before = before(prefix);
            assert!(before.is_none_or(|before| &*before < prefix), "{prefix:?}");
        }
        assert_eq!(before("jobs/"), Some("jobs.~".to_owned()));
        assert_eq!(before(""), None);
        assert!(is_behind("b", "a") && is_behind("jobs0", "jobs/"));
        assert!(!is_behind("jobs/1", "jobs/") && !is_behind("jobs", "jobs/") && !is_behind("z", ""));
    }
}
