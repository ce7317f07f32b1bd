//! `palisade set` and `palisade delete`: one guarded write of lasting keys, in a session of its own.

use std::ffi::OsString;

use clap::Args;
use palisade_client::{CallError, Fence, Refusal, Revision, Session, WriteError, WriteRequest};
use palisade_types::Explain;
use palisade_types::limits::CLEANUP_INCARNATION;

use super::lookalikes::Lookalikes;
use super::{check, value};
use crate::args::{Global, variable};
use crate::connect::{self, advice};
use crate::exec::hold::{GOODBYE, check_name, farewell, under_own_name_with, unless_ended};
use crate::exec::signals::Signals;
use crate::exit::{self, Failure};
use crate::output::row::Brief;
use crate::output::{self, last_argument, remark};
use crate::process::shell::quoted;

const FENCE: &str = "PALISADE_FENCE";

/// A key and its new value, or `None` to delete the key.
type Change = (String, Option<Vec<u8>>);

const GUARDS: &str = "Guards (the write is applied only if all are true)";

const MORE: &str = "More changes (applied atomically)";

#[derive(Args, Debug)]
pub(crate) struct SetArgs {
    /// The key.
    pub(crate) key: OsString,
    /// The value (at most 16 KiB), or `-` to read the value from stdin.
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: OsString,
    /// Set another key in the same write. Can be repeated.
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_negative_numbers = true, help_heading = MORE)]
    pub(crate) set: Vec<OsString>,
    /// Delete a key in the same write. Can be repeated.
    #[arg(long, value_name = "KEY", help_heading = MORE)]
    pub(crate) delete: Vec<String>,
    #[command(flatten)]
    pub(crate) guards: GuardArgs,
}

#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The keys to delete (at most 8).
    #[arg(value_name = "KEY", required = true)]
    pub(crate) keys: Vec<String>,
    #[command(flatten)]
    pub(crate) guards: GuardArgs,
}

#[derive(Args, Debug)]
pub(crate) struct GuardArgs {
    /// Write only if KEY has revision N. Use 0 to require that KEY does not exist.
    ///
    /// KEY does not have to be one of the keys that you change. You can omit KEY if the write changes only one key.
    /// This option can be repeated.
    #[arg(long, value_name = "[KEY=]N", value_parser = revision, allow_negative_numbers = true, help_heading = GUARDS)]
    pub(crate) if_revision: Vec<(Option<String>, Revision)>,
    /// Write only if this fencing token's lock is still held [default: PALISADE_FENCE].
    ///
    /// Inside a command that runs under `lock`, `once` or `elect`, use --if-held without a value. Otherwise, write
    /// --if-held=FENCE.
    #[arg(long, value_name = "FENCE", require_equals = true, help_heading = GUARDS)]
    #[expect(clippy::option_option, reason = "clap's form of an option whose value is optional")]
    pub(crate) if_held: Option<Option<Fence>>,
}

/// A key may have an equals sign itself.
fn revision(text: &str) -> Result<(Option<String>, Revision), &'static str> {
    let (key, number) = text.rsplit_once('=').map_or((None, text), |(key, number)| (Some(key), number));
    let number = number.trim().parse().map_err(|_| "expected a revision such as 41 or KEY=41")?;
    Ok((key.map(str::to_owned), Revision(number)))
}

pub(crate) async fn set(global: &Global, args: SetArgs) -> Result<u8, Failure> {
    let words: Vec<OsString> = [args.key, args.value].into_iter().chain(args.set).collect();
    let (pairs, _) = words.as_chunks();
    if pairs.iter().filter(|[_, text]| text == value::STDIN).count() > 1 {
        return Err(Failure::usage(
            "only one value can be `-`, which reads stdin".hint("pass the other values as arguments"),
        ));
    }
    let mut changes = Vec::new();
    for [key, text] in pairs {
        let key = key
            .to_str()
            .ok_or_else(|| Failure::usage(format!("the key {} is not valid UTF-8", key.display())))?;
        changes.push((key.to_owned(), Some(value::read("a value", text)?)));
    }
    changes.extend(args.delete.into_iter().map(|key| (key, None)));
    write(global, changes, args.guards).await
}

pub(crate) async fn delete(global: &Global, args: DeleteArgs) -> Result<u8, Failure> {
    write(global, args.keys.into_iter().map(|key| (key, None)).collect(), args.guards).await
}

/// There is at least one change.
async fn write(global: &Global, changes: Vec<Change>, guards: GuardArgs) -> Result<u8, Failure> {
    changes.iter().try_for_each(|(key, _)| check_name("KEY", key))?;
    let revisions = revisions(guards.if_revision, &changes)?;
    let (fence, client) = match guards.if_held {
        // In another cluster the fence could be that of another grant.
        Some(None) => (Some(enclosing_fence(&changes)?), check::client_of_wrapper(global)?),
        given => (given.flatten(), connect::client(global)?),
    };
    let prefix = if changes.iter().all(|(_, value)| value.is_none()) { CLEANUP_INCARNATION } else { "" };
    let opening = under_own_name_with(client.session().near(&changes[0].0), prefix)?;
    let lookalikes = Lookalikes::new(global, &client);
    let deleted = changes.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.as_str());
    // The reads run while the session waits for the disks.
    let (session, warnings) = tokio::join!(opening.open(), lookalikes.of_deleted(deleted));
    let session = session?;
    let warnings = match warnings {
        Ok(warnings) => warnings,
        Err(why) => {
            farewell(global, "close the session", session.close()).await;
            return Err(Failure::new(exit::REFUSED, why));
        }
    };
    let mut write = session.write();
    if let Some(fence) = &fence {
        write = write.if_held(fence);
    }
    for (key, revision) in revisions {
        write = write.if_revision(key, revision);
    }
    for (key, value) in changes {
        write = match value {
            Some(value) => write.set(key, value),
            None => write.delete(key),
        };
    }
    let revision = commit(global, session, write).await?;
    output::print(global, Brief::Written { revision: revision.0 }, revision)?;
    warnings.iter().for_each(|warning| remark(warning.context("warning")));
    Ok(0)
}

/// Sends the write and closes its session. That also cancels a write without an answer, which could undo a later one.
async fn commit(global: &Global, session: Session, write: WriteRequest) -> Result<Revision, Failure> {
    let mut signals = Signals::listen()?;
    let (code, cause) = match unless_ended(write.commit(), &mut signals).await? {
        Err(code) => (code, "interrupted by a signal".into()),
        Ok(Err(WriteError::Call(call))) if call.is_in_doubt() => (exit::UNAVAILABLE, advice::text(&call)),
        Ok(written) => {
            // The result is known, so a signal only ends the wait.
            let _ = unless_ended(farewell(global, "close the session", session.close()), &mut signals).await;
            return written.map_err(|error| failure(&error));
        }
    };
    // Once the lease is over, a close succeeds without a word from the cluster.
    let (id, patience) = (session.id(), GOODBYE.min(global.timeout).min(session.remaining()));
    let closed = unless_ended(tokio::time::timeout(patience, session.close()), &mut signals).await?;
    let doubt = match closed {
        Ok(Ok(Ok(()))) if !patience.is_zero() => ". Check with `palisade get` before you retry".to_owned(),
        _ => format!(
            ", and can still be applied until session {id} has expired. When `palisade sessions` no longer \
             lists that session, check with `palisade get`"
        ),
    };
    Err(Failure::new(code, cause.hint(format!("the write may have been applied{doubt}"))))
}

/// Gives each guard its key.
fn revisions(
    guards: Vec<(Option<String>, Revision)>,
    changes: &[Change],
) -> Result<Vec<(String, Revision)>, Failure> {
    let with_key = |(key, revision): (Option<String>, Revision)| match (key, changes) {
        (Some(key), _) => check_name("--if-revision", &key).map(|()| (key, revision)),
        (None, [(only, _)]) => Ok((only.clone(), revision)),
        (None, _) => Err(Failure::usage(
            format!("--if-revision {revision} is ambiguous, because the write changes several keys")
                .hint(format!("write --if-revision KEY={revision}")),
        )),
    };
    guards.into_iter().map(with_key).collect()
}

/// The fence of the `lock`, `once` or `elect` that runs this command.
fn enclosing_fence(changes: &[Change]) -> Result<Fence, Failure> {
    // After `--if-held FENCE` the fence would be taken for a key.
    if let Some((key, _)) = changes.iter().find(|(key, _)| key.parse::<Fence>().is_ok()) {
        return Err(Failure::usage(
            format!("the key {key} looks like a fence")
                .hint("to pass a fence, write --if-held=FENCE with the equals sign"),
        ));
    }
    let text = variable(FENCE).ok_or_else(|| {
        Failure::usage(
            format!("--if-held has no fence, because {FENCE} is not set")
                .hint("run this command under `palisade lock`, `once` or `elect`, or write --if-held=FENCE"),
        )
    })?;
    text.parse().map_err(|error| {
        Failure::usage(
            format!("invalid fence in {FENCE}: {error}")
                .hint("do not change that variable, or write --if-held=FENCE"),
        )
    })
}

fn failure(error: &WriteError) -> Failure {
    let message = || next_step(error).map_or_else(|| error.explain(), |step| error.hint_instead(step));
    match error {
        WriteError::Conflict { .. } => Failure::new(exit::REFUSED, message()),
        WriteError::NotHeld(_) => Failure::new(exit::LOST, message()),
        WriteError::Invalid(_) => Failure::usage(error),
        WriteError::Call(call) => match next_step(error) {
            Some(step) => connect::failure_saying(call, call.hint_instead(step)),
            None => connect::failure(call),
        },
        _ => Failure::new(exit::UNAVAILABLE, error),
    }
}

/// What to do after a failed write, in the terms of the command line.
fn next_step(error: &WriteError) -> Option<String> {
    let step = match error {
        WriteError::Conflict { key, modified: Revision(0) } => {
            format!("to write while the key does not exist, use --if-revision {}=0", quoted(key))
        }
        WriteError::Conflict { key, .. } => format!(
            "read the key again with `palisade get --json {}`, and retry with its `modified` revision",
            last_argument(key)
        ),
        WriteError::NotHeld(fence) => format!(
            "stop the work that depends on the lock. `palisade describe {}` shows the current holder",
            last_argument(fence.key().as_str())
        ),
        WriteError::Call(CallError::Refused(Refusal::OwnedByOther { .. })) => {
            "to delete another session's ephemeral key, give its revision with --if-revision".to_owned()
        }
        _ => return None,
    };
    Some(step)
}

#[cfg(test)]
mod tests {
    use palisade_client::InvalidWrite;

    use super::*;

    #[test]
    fn a_rejected_write_ends_with_exactly_one_hint() {
        let conflict =
            |modified| WriteError::Conflict { key: "a b".to_owned(), modified: Revision(modified) };
        for (error, code, step) in [
            (conflict(7), exit::REFUSED, "`palisade get --json 'a b'`"),
            (conflict(0), exit::REFUSED, "--if-revision 'a b'=0"),
            (WriteError::NotHeld("k@3/3".parse().unwrap()), exit::LOST, "`palisade describe k`"),
            (WriteError::Invalid(InvalidWrite::Twice("k".to_owned())), exit::USAGE, "one change"),
        ] {
            let failure = failure(&error);
            let text = failure.explain();
            assert_eq!((failure.code, text.hints().len()), (code, 1), "{text}");
            assert!(text.hints()[0].contains(step), "{text}");
        }
    }
}
