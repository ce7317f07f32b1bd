//! The verbs that take something out of service and return it: `pool drain`, `pool undrain`, `job pause` and `job resume`.

use palisade_client::{CallError, LogIndex, Refusal, Standing};
use palisade_types::pool::{PLACE_MARK, place_of};
use serde_json::{Value, json};

use super::operator::operator_of;
use crate::args::{By, Global, JobArgs, JobVerb, PlaceArgs, Why};
use crate::connect::{self, advice};
use crate::exec::hold::holder_now;
use crate::exit::{self, Failure};
use crate::output::{Output, holder_json, holder_text};

pub(crate) async fn drain(global: &Global, args: &PlaceArgs, reason: &str, by: &By) -> Result<u8, Failure> {
    let ((pool, place), client) = (pool_and_place(args)?, connect::client(global)?);
    let key = format!("{pool}{PLACE_MARK}{place}");
    let revision = judged(&key, operator_of(&client, by)?.drain(pool, place, reason).await)?;
    let mut object = json!({ "key": pool, "place": place, "drained": true });
    // `operate` alone does not allow this read.
    let holder = client.describe(&key).await.map(|answer| answer.value.holders.into_iter().next());
    let rest = match &holder {
        Ok(None) => "nobody holds it".to_owned(),
        Ok(Some(holder)) if holder.standing == Standing::Live => {
            format!("its holder keeps it until it finishes: {}", holder_text(holder))
        }
        Ok(Some(holder)) => format!("it is still held by {}", holder_text(holder)),
        Err(error) => {
            format!("any current holder keeps the place until it finishes. Cannot read the holder: {error}")
        }
    };
    if let Ok(holder) = &holder {
        object["holder"] = holder.as_ref().map(holder_json).into();
    }
    say(global, object, revision, &format!("{key} is drained"), &rest)
}

pub(crate) async fn undrain(global: &Global, args: &PlaceArgs, why: &Why) -> Result<u8, Failure> {
    let ((pool, place), client) = (pool_and_place(args)?, connect::client(global)?);
    let key = format!("{pool}{PLACE_MARK}{place}");
    let revision = judged(&key, operator_of(&client, &why.by)?.undrain(pool, place, &why.reason).await)?;
    let object = json!({ "key": pool, "place": place, "drained": false });
    say(global, object, revision, &format!("{key} is in service"), "")
}

pub(crate) async fn job(global: &Global, args: &JobArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    match &args.verb {
        JobVerb::Pause { key, reason, by } => {
            let revision = judged(key, operator_of(&client, by)?.pause(key, reason).await)?;
            let mut object = json!({ "key": key, "paused": true });
            let mut rest = String::new();
            if let Some(holder) = holder_now(global, &client, key).await {
                object["holder"] = holder_json(&holder);
                rest = format!("the run in progress continues: {}", holder_text(&holder));
            }
            say(global, object, revision, &format!("{key} is paused"), &rest)
        }
        JobVerb::Resume { key, why } => {
            let revision = judged(key, operator_of(&client, &why.by)?.resume(key, &why.reason).await)?;
            let object = json!({ "key": key, "paused": false });
            say(global, object, revision, &format!("{key} is resumed"), "it runs when a host next starts it")
        }
    }
}

fn pool_and_place(PlaceArgs { key, place }: &PlaceArgs) -> Result<(&str, u16), Failure> {
    let given = place.map(|place| (key.as_str(), place));
    given.or_else(|| place_of(key)).ok_or_else(|| {
        Failure::usage(format!(
            "no place was given for the pool {key}; hint: put the place number after the pool, as in `gpus 0`"
        ))
    })
}

fn judged(key: &str, done: Result<LogIndex, CallError>) -> Result<LogIndex, Failure> {
    done.map_err(|error| match &error {
        CallError::Refused(Refusal::BadRequest { reason }) if !error.is_not_allowed() => {
            Failure::new(exit::REFUSED, format!("{key}: {reason}"))
        }
        CallError::Unavailable { .. } => {
            let message = format!(
                "{}; hint: the action may have taken effect. It is safe to retry",
                advice::text(&error)
            );
            connect::failure_saying(&error, message)
        }
        _ => connect::failure(&error),
    })
}

/// Prints what is so now, and what else there is to know.
fn say(
    global: &Global,
    mut object: Value,
    revision: LogIndex,
    state: &str,
    rest: &str,
) -> Result<u8, Failure> {
    object["revision"] = revision.0.into();
    let separator = if rest.is_empty() { "" } else { "; " };
    let mut out = Output::new(global.json);
    out.line(|| object, || format!("{state} (revision {revision}){separator}{rest}"))?;
    out.flush()?;
    Ok(0)
}
