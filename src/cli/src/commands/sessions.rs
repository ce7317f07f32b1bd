//! `palisade sessions`: the open sessions, or the keys of one.

use clap::Args;
use palisade_client::{Answer, ReadMark, SessionClaim, SessionId, SessionKeys, SessionRow, Wait, views};
use palisade_types::Explain;

use super::each_shard;
use super::reads::{self, Listing, say_how};
use super::why::WaitJson;
use crate::args::{Global, How, Paging};
use crate::connect::{self, shards};
use crate::exit::{self, Failure};
use crate::output::names::{self, ActorJson};
use crate::output::row::{merged, rows};
use crate::output::table::Table;
use crate::output::{self, Output, columns, remark};
use crate::process;

#[derive(Args, Debug)]
pub(crate) struct SessionsArgs {
    /// A session ID. Shows the locks that this session holds or waits for, and its ephemeral keys.
    #[arg(conflicts_with = "after")]
    pub(crate) session: Option<String>,
    /// Start after this session.
    #[arg(long, value_name = "SESSION")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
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
    let client = reads::client(global, args.how)?;
    let mut listing = Listing::new(global, args.paging, columns::SESSIONS);
    while let Some(rows) = listing.ask() {
        let page = views::sessions(&client, after, rows).await?;
        if !listing.show(
            &page,
            |(row, name)| merged(SessionJson::new(row), name.as_ref().map(ActorJson::new)),
            |(row, name)| output::session_text(row) + &names::text(name.as_ref()),
            |(row, name)| columns::session(row, &names::text(name.as_ref())),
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
        after = page.rows.last().map(|(row, _)| row.session);
    }
    listing.say_next(after.map(|session| session.to_string()))
}

/// What one session holds, awaits and has put, part after part. Ends with 1 if it has no keys because it is gone.
async fn session_keys(global: &Global, session: SessionId, how: How) -> Result<u8, Failure> {
    let client = reads::client(global, how)?;
    let named = client.session_keys(session).await?;
    let others = views::other_parts(&client, session, global.timeout).await?;
    for (why, of) in
        shards::grouped(others.unknown.iter().map(|(shard, error)| (*shard, connect::advice::text(error))))
    {
        remark(why.context(format!("the session's keys in {} cannot be checked", each_shard::named(&of))));
    }
    let parts: Vec<_> = [&named].into_iter().chain(&others.found).collect();
    if parts.iter().all(|part| part.value.row.is_none()) {
        let keys = &parts[0].value;
        let why = keys
            .cause
            .map_or("is unknown, or ended long ago".to_owned(), |cause| format!("has ended: {cause}"));
        return Err(Failure::new(exit::REFUSED, format!("session {session}{} {why}", of_owner(keys))));
    }
    // A shard that is down must not hide the session.
    let waits = views::waits_beside(&client, Some(&others))
        .await
        .map_err(Failure::from)
        .inspect_err(|failure| {
            remark(failure.context("cannot list the waits of commands nested under this session"))
        })
        .unwrap_or_default();
    let mut out = Output::new(global.json);
    for Answer { value: keys, read } in parts {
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

rows! {
    struct SessionJson(row: &SessionRow) {
        session: String = row.session.to_string(),
        owner: Option<String> = row.owner.as_deref().map(String::from),
        incarnation: Option<String> = row.incarnation.as_deref().map(String::from),
        ttl_ms: u32 = row.ttl_ms,
        held: u32 = row.held,
        waiting: u32 = row.waiting,
        values: u32 = row.values,
        quarantined: bool = row.quarantined,
    }
}
