//! `palisade history`: who had a key, and when.

use palisade_client::{GapCause, History, HistoryGap};
use palisade_os::clock;
use palisade_types::Explain;

use super::lookalikes::Lookalikes;
use super::reads::{ask, say_how};
use crate::args::{Global, HistoryArgs};
use crate::connect;
use crate::exit::Failure;
use crate::output::row::Brief;
use crate::output::tenure::{TenureJson, tenure_text, time};
use crate::output::{Output, remark, word};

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
    let client = connect::client(global)?;
    let most = usize::try_from(args.limit).unwrap_or(usize::MAX);
    let answer = ask!(args.how, client, history(&args.key, since_ms..=until_ms, most))?;
    let History { tenures, more, gaps, unlisted, node, .. } = &answer.value;
    let mut out = Output::new(global.json);
    say_how(&mut out, answer.read, &mut None)?;
    for tenure in tenures {
        out.line(TenureJson::new(tenure), || tenure_text(tenure, &args.key))?;
    }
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
        out.line(row, || format!("GAP: {}", gap_text(gap, &format!("node {node}"))))?;
    }
    out.flush()?;
    if tenures.is_empty() && !global.json {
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
    if tenures.is_empty() {
        Lookalikes::new(global, &client, args.how).say_if_value(&args.key).await;
    }
    Ok(0)
}

fn local(ms: u64) -> String {
    time(ms).local()
}

fn gap_text(gap: &HistoryGap, node: &str) -> String {
    let (from, until) = (local(gap.from_ms), local(gap.until_ms));
    match gap.why {
        GapCause::Off => format!("{node} keeps no history, because `history_bytes` or `history_days` is 0"),
        GapCause::Forgotten => {
            format!("grants that ended before {until} are missing: the history on {node} begins at that time")
        }
        GapCause::Thinned => format!(
            "grants that ended from {from} to {until} may be missing: grants of busy keys were deleted to make room"
        ),
        GapCause::Damaged => {
            format!(
                "grants that ended from {from} to {until} are missing: a history file on {node} is damaged"
            )
        }
        _ => format!(
            "grants that ended from {from} to {until} are missing: {node} was down, or its disk was full or too slow"
        ),
    }
}
