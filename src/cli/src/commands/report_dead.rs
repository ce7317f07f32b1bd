//! `palisade report-dead`: ends the sessions of a process that is known to be dead.

use clap::Args;
use palisade_types::Explain;

use super::operator::{AsOf, REPORT, operator_of, say_all_ended, say_ended, session_id};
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
    let (owner, incarnation) = (args.owner.as_deref().unwrap_or_default(), args.incarnation.as_deref());
    let as_of = &AsOf::new(&client, &operator, &args.as_of).await?;
    // Whatever happens next, the reader can repeat the report without ending a successor.
    remark(format!("reporting as of revision {as_of}; to repeat this report, add --as-of {as_of}"));
    let report = operator.report_owner_dead_at(owner, incarnation, &as_of.0, &args.evidence).await;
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
