//! `palisade report-dead`: ends the sessions of a process that is known to be dead.

use std::collections::BTreeMap;

use clap::Args;
use palisade_client::{Operator, SessionRow};
use palisade_types::Explain;

use super::operator::{AsOf, REPORT, operator_of, report_failure, say_all_ended, say_ended, session_id};
use crate::args::{By, Global};
use crate::connect;
use crate::exit::Failure;
use crate::output::remark;

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("whom").required(true).args(["session", "owner"]))]
pub(crate) struct ReportDeadArgs {
    /// End this session.
    #[arg(long, value_name = "SESSION")]
    pub(crate) session: Option<String>,
    /// End all sessions of this owner.
    #[arg(long, value_name = "OWNER")]
    pub(crate) owner: Option<String>,
    /// End only the sessions of this incarnation of the owner.
    ///
    /// An incarnation tells apart processes that have the same owner name. If the owner has several incarnations and
    /// you omit this option, the command lists them and ends no session.
    #[arg(long, value_name = "TAG", conflicts_with = "session")]
    pub(crate) incarnation: Option<String>,
    /// End only sessions that were opened at or before this revision [default: the current revision].
    ///
    /// The command prints the revision before it ends any session. To retry an interrupted command without ending newer
    /// sessions, pass that revision. With several shards, give one revision per shard, separated by commas.
    #[arg(long, value_name = "REVISION", conflicts_with = "session", value_delimiter = ',', action = clap::ArgAction::Set)]
    pub(crate) as_of: Vec<u64>,
    /// Record how you know that the process is dead. `palisade acts` shows this text.
    #[arg(long, visible_alias = "reason", value_name = "TEXT")]
    pub(crate) evidence: String,
    #[command(flatten)]
    pub(crate) by: By,
}

/// Ends the sessions of the dead.
pub(crate) async fn report_dead(global: &Global, args: &ReportDeadArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let operator = operator_of(&client, &args.by)?;
    if let Some(session) = &args.session {
        let session = session_id(session)?;
        let done = operator.report_dead(session, &args.evidence).await;
        return say_ended(global, &client, session, done).await;
    }
    report_owner(global, &operator, &AsOf::new(&client, &operator, &args.as_of).await?, args).await
}

/// Says which sessions are meant, and only then acts: whatever happens, whoever reads this can repeat the report without
/// meeting a successor.
async fn report_owner(
    global: &Global,
    operator: &Operator,
    as_of: &AsOf,
    args: &ReportDeadArgs,
) -> Result<u8, Failure> {
    let (owner, incarnation) = (args.owner.as_deref().unwrap_or_default(), args.incarnation.as_deref());
    if incarnation.is_none() {
        let meant = match as_of {
            AsOf::One(revision) => operator.sessions_of(owner, None, *revision).await,
            AsOf::Shards(cutoff) => operator.sessions_at(owner, None, cutoff).await,
        };
        refuse_namesakes(owner, as_of, &meant.map_err(|e| report_failure(&e, as_of, 0, REPORT))?)?;
    }
    remark(format!("reporting as of revision {as_of}; to repeat this report, add --as-of {as_of}"));
    let report = match as_of {
        AsOf::One(revision) => {
            operator.report_owner_dead(owner, incarnation, *revision, &args.evidence).await
        }
        AsOf::Shards(cutoff) => {
            operator.report_owner_dead_at(owner, incarnation, cutoff, &args.evidence).await
        }
    };
    if say_all_ended(global, report, as_of, REPORT)? == 0 {
        let which =
            incarnation.map_or(String::new(), |incarnation| format!(" with incarnation {incarnation}"));
        remark(
            format!(
                "no session was reported dead: owner {owner}{which} has no live session that was \
                 opened up to that revision"
            )
            .hint("run `palisade sessions` to list the owners"),
        );
    }
    Ok(0)
}

/// One owner may be several processes, as in containers that share a host name. Who is meant must then be said, or the
/// living end with the dead.
fn refuse_namesakes(owner: &str, as_of: &AsOf, meant: &[SessionRow]) -> Result<(), Failure> {
    let mut lives: BTreeMap<Option<&str>, Vec<&SessionRow>> = BTreeMap::new();
    for row in meant {
        lives.entry(row.incarnation.as_deref()).or_default().push(row);
    }
    if lives.len() < 2 {
        return Ok(());
    }
    let choice = |(incarnation, rows): (Option<&str>, Vec<&SessionRow>)| {
        let sessions: Vec<String> = rows.iter().map(|row| row.session.to_string()).collect();
        let held: u64 = rows.iter().map(|row| u64::from(row.held)).sum();
        let which = match incarnation {
            Some(incarnation) => format!("--owner {owner} --incarnation {incarnation}"),
            // There is no way to name all that have none.
            None => sessions.iter().map(|id| format!("--session {id}")).collect::<Vec<_>>().join(" or "),
        };
        format!("\n  {which}  (session {}, holds {held})", sessions.join(", "))
    };
    let count = lives.len();
    let choices: String = lives.into_iter().map(choice).collect();
    Err(Failure::usage(
        format!(
            "no session was reported dead: owner {owner} has {count} incarnations, and \
             some may still be alive"
        )
        .hint(format!(
            "choose the dead one from the list below, and add --as-of {as_of} if you use --owner. `palisade \
             describe KEY --json` shows which incarnation holds a lock{choices}"
        )),
    ))
}
