//! `palisade history`: who had a key or changed its value, and when.

use std::cmp::Reverse;

use clap::Args;
use palisade_client::{GapCause, History, HistoryGap, KeyChange, Quarantine, Tenure};
use palisade_os::clock;
use palisade_proxy::Outage;
use palisade_types::Explain;

use super::lookalikes::Lookalikes;
use super::reads::{self, say_how};
use crate::args::{Global, How, When, when};
use crate::exit::Failure;
use crate::output::names::{ActorJson, GranteeJson};
use crate::output::row::{Brief, rows};
use crate::output::stored::SlotJson;
use crate::output::tenure::{change_text, tenure_text, time};
use crate::output::{Output, cause_name, cause_of, remark, transition_name, word};

#[derive(Args, Debug)]
pub(crate) struct HistoryArgs {
    /// The key. For a pool, the history covers all places.
    pub(crate) key: String,
    /// List the grants that were held at this time, such as 03:00.
    ///
    /// Give a local time (`03:00`, `yesterday 3am` or `2026-12-28 03:00`), an RFC 3339 timestamp, or an age (`8h`
    /// means 8 hours ago). A time covers the whole day, minute or second that you give, so `03:00` means 03:00:00 to
    /// 03:00:59. You can also paste a time from a log or from the web UI.
    #[arg(long, value_name = "TIME", value_parser = when, allow_hyphen_values = true, conflicts_with_all = ["since", "until"])]
    pub(crate) at: Option<When>,
    /// List the grants that were held at this time or later.
    #[arg(long, value_name = "TIME", value_parser = when, allow_hyphen_values = true)]
    pub(crate) since: Option<When>,
    /// List the grants that were held at this time or earlier.
    #[arg(long, value_name = "TIME", value_parser = when, allow_hyphen_values = true)]
    pub(crate) until: Option<When>,
    /// Print at most this many grants and changes.
    #[arg(long, value_name = "ROWS", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: u64,
    #[command(flatten)]
    pub(crate) how: How,
}

pub(crate) async fn run(global: &Global, args: &HistoryArgs) -> Result<u8, Failure> {
    let since = args.at.as_ref().or(args.since.as_ref());
    let since_ms = since.map_or(0, |when| *when.period.start());
    let until = args.until.clone().map(|when| if since.is_some() { when.as_end(since_ms) } else { when });
    let until_ms = args.at.as_ref().or(until.as_ref()).map_or(u64::MAX, |when| *when.period.end());
    for warning in since.into_iter().chain(&until).filter_map(|when| when.warning.as_ref()) {
        remark(warning.context("warning"));
    }
    if since_ms > clock::wall_ms() {
        return Err(Failure::usage(format!("{} is in the future", local(since_ms))));
    }
    if since_ms > until_ms {
        let (since, until) = (local(since_ms), local(until_ms));
        return Err(Failure::usage(format!("--since {since} is after --until {until}")));
    }
    let client = reads::client(global, args.how)?;
    let most = usize::try_from(args.limit).unwrap_or(usize::MAX);
    let answer = client.history(&args.key, since_ms..=until_ms, most).await?;
    let History { tenures, changes, more, gaps, unlisted, node, .. } = &answer.value;
    let mut out = Output::new(global.json);
    say_how(&mut out, answer.read, &mut None)?;
    let mut rows: Vec<&Tenure> = tenures.iter().chain(changes).collect();
    rows.sort_by_key(|row| Reverse(row.position()));
    for row in &rows {
        match row.details.change {
            Some(change) => out.line(KeyChangeJson::new(row, change), || change_text(row, change))?,
            None => out.line(TenureJson::new(row), || tenure_text(row, &args.key))?,
        }
    }
    let missing = if changes.is_empty() { "grants that ended" } else { "grants and changes" };
    if *more {
        let text =
            || "there are more: raise --limit, or give a shorter period, such as --at 03:00:15".to_owned();
        out.line(Brief::More { more: true }, text)?;
    }
    if *unlisted > 0 {
        out.line(Brief::Unlisted { unlisted: *unlisted }, || {
            format!("{unlisted} current holders are not listed")
        })?;
    }
    for gap in gaps {
        let from = (gap.from_ms > 0).then(|| time(gap.from_ms).utc());
        let row = Brief::Gap { gap: gap.why.word(), from, until: time(gap.until_ms).utc(), node: node.0 };
        out.line(row, || format!("GAP: {}", gap_text(gap, missing, &format!("node {node}"))))?;
    }
    out.flush()?;
    if !gaps.is_empty() && !global.json {
        let hint = "to ask another node, add --stale and give only that node in --endpoints";
        remark(format!("another node may have the rows that node {node} lacks").hint(hint));
    }
    if rows.is_empty() && !global.json {
        let period = match (since_ms, until_ms) {
            (0, u64::MAX) => String::new(),
            (0, _) => format!(" until {}", local(until_ms)),
            (_, u64::MAX) => format!(" since {}", local(since_ms)),
            _ => format!(" from {} to {}", local(since_ms), local(until_ms)),
        };
        let hint = if period.is_empty() {
            super::why::FIND_A_KEY
        } else {
            "to search the whole history, leave out --at, --since and --until"
        };
        remark(format!("the history has no holder of {}{period}", word(&args.key)).hint(hint));
    }
    if rows.is_empty() {
        Lookalikes::new(global, &client).say_if_value(&args.key).await;
    }
    Ok(0)
}

fn local(ms: u64) -> String {
    time(ms).local()
}

fn gap_text(gap: &HistoryGap, missing: &str, node: &str) -> String {
    let (from, until) = (local(gap.from_ms), local(gap.until_ms));
    match gap.why {
        GapCause::Off => format!("{node} keeps no history, because `history_bytes` or `history_days` is 0"),
        GapCause::Forgotten => {
            format!("{missing} before {until} are missing: the history on {node} begins at that time")
        }
        GapCause::Thinned => format!(
            "{missing} from {from} to {until} may be missing: rows of busy keys were deleted to make room"
        ),
        GapCause::Damaged => {
            format!("{missing} from {from} to {until} are missing: a history file on {node} is damaged")
        }
        _ => format!(
            "{missing} from {from} to {until} are missing: {node} was down, or its disk was full or too slow"
        ),
    }
}

rows! {
    struct TenureJson(tenure: &Tenure) {
        /// The key. For a pool, the key of the place.
        key: String = tenure.key.to_string(),
        session: String = tenure.session.to_string(),
        epoch: u64 = tenure.epoch.0,
        mode: String = tenure.mode.to_string(),
        /// When the grant began, in UTC.
        since: String = time(tenure.from_ms).utc(),
        /// The same time, in milliseconds since 1970.
        since_ms: u64 = tenure.from_ms,
        /// When the grant ended, in UTC. Null while the lock is still held.
        until: Option<String> = tenure.end.map(|end| time(end.at_ms).utc()),
        /// The same time, in milliseconds since 1970.
        until_ms: Option<u64> = tenure.end.map(|end| end.at_ms),
        /// How long the lock was held.
        held_ms: Option<u64> = tenure.held_until_ms().map(|until| until - tenure.from_ms),
        /// How the grant ended: `released`, `downgraded`, `forced` or `session-ended`.
        ended: Option<&'static str> = tenure.end.map(|end| transition_name(end.how)),
        /// Why the session ended.
        cause: Option<&'static str> = tenure.end.and_then(|end| cause_of(end.how)).map(cause_name),
        /// Whether the grant was a leadership.
        election: bool = tenure.details.is_election,
        /// For a job, the run's slot, state and exit status.
        run: Option<SlotJson> = tenure.details.run.as_ref().map(|run| SlotJson::new(&run.slot, run.state)),
        /// Whether the holder reached its maximum hold time.
        overheld: bool = tenure.details.is_overheld,
        /// The quarantine that the grant entered.
        quarantine: Option<QuarantineJson> = tenure.details.quarantine.map(QuarantineJson::new),
        /// The outage of the cluster in which the session expired.
        outage: Option<Outage> = tenure.details.outage.map(Outage::new),
        ..grantee: GranteeJson = GranteeJson::new(Some(tenure), tenure.taken_by.as_ref()),
    }

    struct KeyChangeJson(row: &Tenure, change: KeyChange) {
        key: String = row.key.to_string(),
        /// Either `set` or `delete`.
        change: &'static str = change.word(),
        revision: u64 = row.position().revision.0,
        /// When the key changed, in UTC.
        time: String = time(row.from_ms).utc(),
        /// The same time, in milliseconds since 1970.
        time_ms: u64 = row.from_ms,
        owner: Option<String> = row.owner.as_deref().map(String::from),
        ..actor: Option<ActorJson> = row.actor.as_ref().map(ActorJson::new),
    }

    struct QuarantineJson(quarantine: Quarantine) {
        cause: &'static str = cause_name(quarantine.cause),
        since_ms: Option<u64> = quarantine.since_ms,
    }
}
