//! `palisade reserve` and `palisade unreserve`: keep a lock for a pipeline or a person while no process runs.

use std::time::Duration;

use clap::Args;
use palisade_client::{AcquireError, CallError, Client, Guard, Session};
use palisade_types::reservation::{NewReservation, ReservationChange, ReservationOrder, check_term};
use palisade_types::{BadRequestKind, Explain, Name};

use super::lock::{Lock, PURPOSE, check_purpose};
use super::operator::default_by;
use crate::args::{By, Global, KeyArg, SessionArgs, WaitArgs, duration};
use crate::connect::{self, advice};
use crate::exec::answers::random;
use crate::exec::hold::{Got, LastHolder, Wanted, holder_now, in_session, unless_ended};
use crate::exit::{self, Failure};
use crate::output;
use crate::output::row::Brief;

/// How often a waiter checks whether another process has made its reservation. It would wait for itself otherwise.
const RECHECK: Duration = Duration::from_secs(5);

#[derive(Args, Debug)]
#[command(override_usage = "palisade reserve <--resource <NAME>|--advisory> --reason <TEXT> [OPTIONS] <KEY>
       palisade reserve --extend --reservation <ID> --for <TIME> <KEY>")]
pub(crate) struct ReserveArgs {
    /// Name the resource that the lock protects, as for `lock`.
    #[arg(long, value_name = "NAME", conflicts_with = "advisory", help_heading = PURPOSE)]
    resource: Option<String>,
    /// Reserve an advisory lock, whose fencing token no resource checks.
    #[arg(long, help_heading = PURPOSE)]
    advisory: bool,
    /// Use this ID, such as the number of a pipeline [default: a random ID].
    ///
    /// If the key already has a reservation with this ID, the command succeeds and changes nothing.
    #[arg(long, value_name = "ID")]
    reservation: Option<String>,
    /// Record this reason. Everybody who waits for the key sees it.
    #[arg(long, value_name = "TEXT", required_unless_present = "extend")]
    reason: Option<String>,
    /// End the reservation automatically after this time, such as 12h [default: never].
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    term: Option<Duration>,
    /// Change the end of an existing reservation. --for counts from now, so it can also shorten the reservation.
    #[arg(long, requires_all = ["reservation", "term"], conflicts_with = "reason")]
    extend: bool,
    #[command(flatten)]
    by: By,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    key: KeyArg,
}

#[derive(Args, Debug)]
pub(crate) struct UnreserveArgs {
    /// End the reservation with this ID. `palisade describe KEY` shows it.
    #[arg(long, value_name = "ID")]
    reservation: String,
    #[command(flatten)]
    by: By,
    #[command(flatten)]
    key: KeyArg,
}

fn name(what: &str, text: &str) -> Result<Name, Failure> {
    Name::new(text).map_err(|e| Failure::usage(format!("{what}: {e}")))
}

fn author(by: &By) -> Result<Name, Failure> {
    name("--by", &by.by.clone().unwrap_or_else(default_by))
}

pub(crate) async fn reserve(global: &Global, args: &ReserveArgs) -> Result<u8, Failure> {
    let drawn = || random().map_err(|e| Failure::new(exit::OS, format!("cannot get a random number: {e}")));
    let id = args.reservation.clone().map_or_else(|| drawn().map(|digits| digits[..16].to_owned()), Ok)?;
    let (key, id) = (name("KEY", &args.key)?, name("--reservation", &id)?);
    let for_ms = args.term.map(|term| u64::try_from(term.as_millis()).unwrap_or(u64::MAX));
    check_term(for_ms).map_err(CallError::Refused)?;
    let say =
        || output::conclude(global, Brief::Reserved { key: &key, reservation: &id, reserved: true }, &id);
    let order = |change| ReservationOrder { key: key.clone(), id: id.clone(), change };
    if let Some(for_ms) = for_ms.filter(|_| args.extend) {
        connect::client(global)?.change_reservation(order(ReservationChange::Extend { for_ms })).await?;
        return say();
    }
    check_purpose(args.resource.as_deref(), args.advisory)?;
    let (by, reason) = (author(&args.by)?, name("--reason", args.reason.as_deref().unwrap_or_default())?);
    let new = NewReservation { key: key.clone(), id: id.clone(), by, reason, for_ms };

    let session = SessionArgs::without_command();
    let (mut signals, client) = (session.signals()?, connect::client(global)?);
    let confirm = order(ReservationChange::Confirm);
    match unless_ended(exists(&client, &confirm), &mut signals).await? {
        Ok(Ok(false)) => {}
        Ok(Ok(true)) => return say(),
        Ok(Err(error)) => return Err(error.into()),
        Err(status) => return Ok(status),
    }
    let made_elsewhere = async {
        tokio::time::sleep(RECHECK).await;
        while !matches!(exists(&client, &confirm).await, Ok(true)) {
            tokio::time::sleep(RECHECK).await;
        }
    };
    let get = async |session: &Session, queued| {
        let guard = tokio::select! {
            guard = acquire(session, args, queued) => guard?,
            () = made_elsewhere => return Ok(Got::<Lock>::End(say())),
        };
        Ok(Got::End(guard.reserve(new).await.map_err(|error| unconfirmed(&error, &id)).and_then(|()| say())))
    };
    // In the log of a pipeline, a silent wait would look like a hang.
    let (wait, tells_wait) = (&args.wait, true);
    let wanted = Wanted { key: &key, session: &session, wait, command: &[], fence_at: &[], tells_wait };
    in_session(global, &client, &mut signals, wanted, get).await
}

async fn exists(client: &Client, confirm: &ReservationOrder) -> Result<bool, CallError> {
    match client.change_reservation(confirm.clone()).await {
        Err(CallError::Refused(it)) if it.bad_request_kind() == Some(BadRequestKind::NotReserved) => {
            Ok(false)
        }
        answer => answer.map(|_| true),
    }
}

async fn acquire(session: &Session, args: &ReserveArgs, queued: LastHolder) -> Result<Guard, AcquireError> {
    macro_rules! asked {
        ($request:expr) => {{
            let request = $request.on_queued(move |now| queued.note(now));
            match args.wait.time() {
                Some(time) => request.wait(time).acquire().await,
                None => request.acquire().await,
            }
        }};
    }
    match &args.resource {
        Some(resource) => asked!(session.fenced(&*args.key, resource)),
        None => asked!(session.advisory(&*args.key)),
    }
}

/// Without an answer the reservation may exist, and nobody else would know a random ID.
fn unconfirmed(error: &CallError, id: &str) -> Failure {
    if matches!(error, CallError::Refused(_)) {
        return connect::failure(error);
    }
    let hint =
        format!("the key may have been reserved. To retry safely, add --reservation {}", output::word(id));
    connect::failure_saying(error, advice::text(error).hint(hint))
}

pub(crate) async fn unreserve(global: &Global, args: &UnreserveArgs) -> Result<u8, Failure> {
    let (key, id) = (name("KEY", &args.key)?, name("--reservation", &args.reservation)?);
    let (client, by) = (connect::client(global)?, author(&args.by)?);
    let order = |change| ReservationOrder { key: key.clone(), id: id.clone(), change };
    // A mistyped key or ID succeeds too, so the text must tell the difference. An operator is refused here.
    let was_absent = matches!(exists(&client, &order(ReservationChange::Confirm)).await, Ok(false));
    client.change_reservation(order(ReservationChange::End { by })).await?;
    let text = if was_absent {
        let holder = holder_now(global, &client, &key).await;
        let rest = holder.map(|it| format!("; it is held by {}", output::holder_text(&it)));
        format!("{key} has no reservation {id}, so nothing has changed{}", rest.unwrap_or_default())
    } else {
        format!("{key} is no longer reserved for {id}")
    };
    output::conclude(global, Brief::Reserved { key: &key, reservation: &id, reserved: false }, text)
}
