//! Holds a lock, a leadership or an ephemeral key while a command runs, or until a signal comes. If that is lost, the
//! command is stopped.

use std::convert::Infallible;
use std::ffi::OsString;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use palisade_client::{
    AcquireError, CallError, Client, Conflict, FenceAt, Guard, HolderInfo, LostReason, Queued, Refusal,
    Renewals, Session, SessionBuilder,
};
use palisade_os::{clock, stdio};
use palisade_types::limits::{TTL_MAX, TTL_MIN};
use palisade_types::{Explain, Time, name};
use rustix::rand::{GetRandomFlags, getrandom};

use super::grant::{environment, take_over};
use super::launch::Launch;
use super::leftovers::Purpose;
use super::loss;
use super::note_socket::NoteSocket;
use super::run::run_command;
use super::signals::{Caught, SignalNumber, Signals};
use crate::args::{Global, SessionArgs, WaitArgs};
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::row::{self, rows};
use crate::output::{self, holder_text};
use crate::process::{self, nesting};
use crate::sys;

/// How long release and close may take at the end; what they do not reach ends with the session.
pub(crate) const GOODBYE: Duration = Duration::from_secs(5);
/// How long after the release a warning may still come.
const LAST_WORD: Duration = Duration::from_millis(100);

/// What went wrong with a command's processes. The text lists their names and process ids, in at most 200 bytes of
/// printable ASCII.
pub(crate) enum Trouble {
    /// The command has exited, and these processes that it left behind are being killed.
    Killed(String),
    /// These processes cannot be killed, so the key is kept until they end.
    Unkillable(String),
}

/// What is held while a command runs.
pub(crate) trait Held {
    /// Completes when it is lost.
    async fn lost(&self) -> LostReason;
    /// Whether it may be relied upon at this moment.
    fn is_valid(&self) -> bool;
    /// How long it may be relied upon without another renewal.
    fn remaining(&self) -> Duration;
    /// How long nobody else can have it, however long we are silent.
    fn grace(&self) -> Duration;
    /// The renewals as they are acknowledged. None if the command may outlast the lease.
    fn renewals(&self) -> Option<Renewals>;
    /// How long a command may run under it.
    fn max_time(&self) -> Option<Duration> {
        None
    }
    /// Whether a command that stays stopped beyond the lease is terminated, so that another holder can take over.
    fn is_taken_over(&self) -> bool {
        true
    }
    /// See [`Granted::note_trouble`].
    fn on_trouble(&self, _: Trouble) {}
    /// Says that it is lost.
    fn failure(&self, reason: LostReason) -> Failure;
}

/// Something held that only one, or only those who share it, can have.
pub(crate) trait Granted: Sized {
    /// What is so as long as this process runs.
    const LASTS: &str;
    /// What its command is run for.
    const PURPOSE: Purpose;
    /// What the grant is.
    fn guard(&self) -> &Guard;
    /// What its command finds in the environment beside the grant.
    fn variable(&self) -> Option<(&'static str, String)> {
        None
    }
    /// See [`Held::max_time`].
    fn time_limit(&self) -> Option<Duration> {
        None
    }
    /// Whether the key is quarantined if the session expires.
    fn has_quarantine(&self) -> bool {
        false
    }
    /// Learns of trouble while the grant is still held. Must not block.
    fn note_trouble(&self, _trouble: Trouble) {}
    /// See [`Held::failure`].
    fn loss(&self, reason: LostReason) -> Failure;
    /// Gives it up before the exit with `status`. An error replaces that status.
    async fn give_up(self, global: &Global, status: u8, signals: &mut Signals) -> Result<(), Failure>;
    /// Gives it up before anything has run under it.
    async fn withdraw(self, global: &Global, signals: &mut Signals) {
        let _ = self.give_up(global, exit::UNAVAILABLE, signals).await;
    }
}

impl<G: Granted> Held for G {
    async fn lost(&self) -> LostReason {
        self.guard().lost().await
    }

    fn is_valid(&self) -> bool {
        self.guard().is_valid()
    }

    fn remaining(&self) -> Duration {
        self.guard().remaining()
    }

    fn grace(&self) -> Duration {
        self.guard().grace()
    }

    fn renewals(&self) -> Option<Renewals> {
        Some(self.guard().renewals())
    }

    fn max_time(&self) -> Option<Duration> {
        self.time_limit()
    }

    fn is_taken_over(&self) -> bool {
        !self.has_quarantine()
    }

    fn on_trouble(&self, trouble: Trouble) {
        self.note_trouble(trouble);
    }

    fn failure(&self, reason: LostReason) -> Failure {
        self.loss(reason)
    }
}

/// What a request came to.
pub(crate) enum Got<G> {
    Grant(G),
    /// Nothing is to run, and the process ends so.
    End(Result<u8, Failure>),
}

/// What is to be had, and for which command.
pub(crate) struct Wanted<'a> {
    pub(crate) key: &'a str,
    pub(crate) session: &'a SessionArgs,
    pub(crate) wait: &'a WaitArgs,
    /// None: until signalled.
    pub(crate) command: &'a [OsString],
    pub(crate) fence_at: &'a [FenceAt],
    /// Whether a long wait is worth a line on stderr.
    pub(crate) tells_wait: bool,
}

/// Opens a session, gets what is wanted, keeps it while the command runs, and gives it up. `get` asks for
/// it, and tells the last argument who has it while it waits.
pub(crate) async fn acquire_and_hold<G: Granted>(
    global: &Global,
    wanted: Wanted<'_>,
    get: impl AsyncFnOnce(&Session, LastHolder) -> Result<G, AcquireError>,
) -> Result<u8, Failure> {
    let mut signals = wanted.session.signals()?;
    let client = connect::client(global)?;
    let get = async |session: &Session, queued| get(session, queued).await.map(Got::Grant);
    in_session(global, &client, &mut signals, wanted, get).await
}

/// [`acquire_and_hold`] for a caller that may need several sessions, or get an answer other than a grant.
pub(crate) async fn in_session<G: Granted>(
    global: &Global,
    client: &Client,
    signals: &mut Signals,
    wanted: Wanted<'_>,
    get: impl AsyncFnOnce(&Session, LastHolder) -> Result<Got<G>, AcquireError>,
) -> Result<u8, Failure> {
    // Before the grant, so that a failure here costs a job no try.
    let notes = (!wanted.command.is_empty()).then(NoteSocket::open).transpose()?;
    let mut launch = Launch::prepare(wanted.command, wanted.session.at_end(G::PURPOSE));
    let began = clock::now();
    let opening = wanted.session.begin(client, wanted.key)?.open();
    let session = match unless_ended(opening, signals).await? {
        Ok(opened) => opened?,
        Err(code) => return Ok(code),
    };
    let queued = LastHolder::default();
    let getting = async {
        tokio::select! {
            got = patient(client, get(&session, queued.clone()), global.timeout, wanted.wait, began, &queued) => got,
            never = say_who_holds(&wanted, &queued) => match never {},
            never = say_timeout_is_no_limit(global, &wanted, &queued) => match never {},
        }
    };
    let end = match unless_ended(getting, signals).await? {
        Err(code) => Ok(code),
        Ok(Err(NotHeld::Conflict(_))) if wanted.wait.quiet => Err(Failure::silent(wanted.wait.conflict_code)),
        Ok(Err(NotHeld::Conflict(why))) => {
            let holder = who_holds(global, client, wanted.key, &why, &queued).await;
            let itself = if is_held_around_us(&why, &queued) { nesting::named_behind() } else { "".into() };
            let message = why.context(wanted.key).append(holder).append(itself);
            Err(Failure::new(wanted.wait.conflict_code, message))
        }
        // Out of reach: nobody would confirm the close either. The session expires.
        Ok(Err(NotHeld::Failed(failure))) if failure.code == exit::UNAVAILABLE => return Err(failure),
        Ok(Err(NotHeld::Failed(failure) | NotHeld::OverLimit(failure))) => Err(failure),
        Ok(Ok(Got::End(end))) => end,
        Ok(Ok(Got::Grant(held))) => 'held: {
            let taken = unless_ended(take_over(held.guard(), wanted.fence_at), signals).await?;
            if let Some(end) = taken.map_or_else(|code| Some(Ok(code)), |taken| taken.err().map(Err)) {
                held.withdraw(global, signals).await;
                break 'held end;
            }
            let told = tokio::spawn(say_conflict(wanted.key.to_owned(), held.guard().conflicted()));
            let end = match notes.zip(launch.as_mut()) {
                None => hold(&held, (row::json(GrantJson::new(held.guard())), G::LASTS), signals).await,
                Some(prepared) => run_granted(global, client, &held, prepared, signals).await,
            };
            let end = loss::with_operator(client, &held, end).await;
            let status = end.as_ref().map_or_else(|failure| failure.code, |status| *status);
            let end = held.give_up(global, status, signals).await.and(end);
            // It ends with the lock, which is over by now; where the cluster is out of reach it may not be.
            let _ = tokio::time::timeout(LAST_WORD, told).await;
            end
        }
    };
    farewell(global, "close the session", session.close()).await;
    end.map_err(|failure| with_cause(client, failure))
}

/// Runs a command with the variables of its grant, and serves its notes meanwhile.
pub(super) async fn run_granted(
    global: &Global,
    client: &Client,
    held: &impl Granted,
    (notes, launch): (NoteSocket, &mut Launch<'_>),
    signals: &mut Signals,
) -> Result<u8, Failure> {
    let mut environment = environment(global, held.guard());
    environment.extend(held.variable());
    environment.push(notes.variable());
    tokio::select! {
        biased;
        end = run_command(client, held, launch, &environment, signals) => end,
        never = notes.serve(client, held) => match never {},
    }
}

/// Adds to a loss that authentication has failed, if it has.
fn with_cause(client: &Client, failure: Failure) -> Failure {
    match client.authentication_error().filter(|_| failure.code == exit::LOST) {
        Some(cause) => {
            Failure::new(exit::LOST, failure.append("; ").append(CallError::Authentication(cause)))
        }
        None => failure,
    }
}

/// Says once that another key protects the same resource, if the registry of resources says so while the
/// lock is held.
async fn say_conflict(key: String, conflict: impl Future<Output = Option<Conflict>>) {
    if let Some(Conflict { resource, other, keys }) = conflict.await {
        let more = if keys > 2 { format!(" ({keys} keys in all)") } else { String::new() };
        stdio::say(
            format!(
                "palisade: warning: the resource {resource} is also protected by the key {other}{more}, and \
                 the locks on {other} and {key} do not exclude each other"
            )
            .hint(
                "run `palisade resources --conflicts`, and remove a key that is no longer used \
                 with `palisade retire`",
            ),
        );
    }
}

impl SessionArgs {
    /// What clap cannot check. `what`: how the name of what is held is called.
    pub(crate) fn check(&self, what: &str, key: &str) -> Result<(), Failure> {
        check_name(what, key)?;
        self.owner.as_deref().map_or(Ok(()), |owner| check_name("--owner", owner))?;
        if !(TTL_MIN..=TTL_MAX).contains(&self.ttl) {
            return Err(Failure::usage("--ttl must be between 500ms and 1h"));
        }
        Ok(())
    }

    /// A session to be opened, under the tags by which others know it.
    pub(crate) fn begin(&self, client: &Client, key: &str) -> Result<SessionBuilder, Failure> {
        let session = client.session().near(key).ttl(self.ttl);
        match &self.owner {
            Some(owner) => Ok(session.owner(owner)),
            None => under_own_name(session),
        }
    }
}

/// Gives a session the owner and the incarnation of this process.
pub(crate) fn under_own_name(session: SessionBuilder) -> Result<SessionBuilder, Failure> {
    under_own_name_with(session, "")
}

/// The same, with a prefix for the incarnation tag.
pub(crate) fn under_own_name_with(session: SessionBuilder, prefix: &str) -> Result<SessionBuilder, Failure> {
    let mut drawn = [0; 8];
    getrandom(&mut drawn, GetRandomFlags::empty())
        .map_err(|e| Failure::new(exit::OS, format!("cannot get a random number: {e}")))?;
    let incarnation = format!("{:016x}", u64::from_le_bytes(drawn));
    let owner = own_name(&connect::host(), std::process::id(), &incarnation, counts_as_its_host());
    Ok(session.owner(owner).incarnation(format!("{prefix}{incarnation}")))
}

/// How others know this process. In every container the first process is number 1, and many containers have one host
/// name: there a part of what was drawn tells them apart.
fn own_name(host: &str, process: u32, drawn: &str, counts_as_its_host: bool) -> String {
    match counts_as_its_host {
        true => format!("{host}:{process}"),
        false => format!("{host}:{process}.{}", &drawn[..8]),
    }
}

/// Whether processes have the numbers here that they have on their host. The kernel numbers its first namespace of
/// them the same everywhere.
fn counts_as_its_host() -> bool {
    const FIRST: &str = "pid:[4026531836]";
    std::fs::read_link("/proc/self/ns/pid").is_ok_and(|namespace| namespace.as_os_str() == FIRST)
}

pub(crate) fn check_name(what: &str, text: &str) -> Result<(), Failure> {
    name::check(text).map_err(|e| Failure::usage(format!("{what}: {e}")))
}

/// Awaits something, unless a signal ends us first: then the exit status. Dropping what was awaited
/// takes it back.
pub(crate) async fn unless_ended<T>(
    work: impl Future<Output = T>,
    signals: &mut Signals,
) -> Result<Result<T, u8>, Failure> {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return Ok(Ok(done)),
            caught = signals.next() => match caught {
                Caught::Stop | Caught::Keyboard => stop_here(),
                Caught::Child | Caught::Continue | Caught::Other(SignalNumber::WINDOW) => (),
                Caught::Other(n) => return Ok(Err(exit::of_signal(n.0))),
            },
        }
    }
}

/// Ctrl-Z, or no keyboard, where there is no command: stop, as without a handler.
fn stop_here() {
    sys::suspend(libc::SIGTSTP, false);
}

/// Why nothing is held.
enum NotHeld {
    /// Somebody else holds it: the status of `-E`.
    Conflict(AcquireError),
    /// The cluster answers, so the session is closed. Left open, it would count against a limit itself.
    OverLimit(Failure),
    Failed(Failure),
}

/// Who was last said to hold the key that we stand in the queue for, and when that was said.
#[derive(Clone, Default)]
pub(crate) struct LastHolder {
    said: Arc<Mutex<Option<(HolderInfo, Time)>>>,
    /// A job has waited for its next try, outside the queue.
    has_paused: Arc<AtomicBool>,
}

impl LastHolder {
    pub(crate) fn note(&self, queued: Queued) {
        *self.said.lock().unwrap_or_else(PoisonError::into_inner) = Some((queued.holder, clock::now()));
    }

    pub(crate) fn note_pause(&self) {
        self.has_paused.store(true, Ordering::Relaxed);
    }

    /// Whether the cluster has answered with a reason to wait.
    pub(crate) fn has_waited(&self) -> bool {
        self.has_paused.load(Ordering::Relaxed) || self.get().is_some()
    }

    fn get(&self) -> Option<HolderInfo> {
        self.said.lock().unwrap_or_else(PoisonError::into_inner).clone().map(|(holder, _)| holder)
    }

    /// As it is now, if that one still holds it.
    fn by_now(&self) -> Option<HolderInfo> {
        let (holder, said) = self.said.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let since = u64::try_from(clock::now().since(said).as_millis()).unwrap_or(u64::MAX);
        Some(HolderInfo { held_ms: holder.held_ms.saturating_add(since), ..holder })
    }
}

/// Says once who has what we wait for, when that takes long: if that is wanted; and always when it is
/// what runs this command, since neither will ever go on.
async fn say_who_holds(wanted: &Wanted<'_>, queued: &LastHolder) -> Infallible {
    let mut holder = None;
    while holder.is_none() {
        tokio::time::sleep(connect::SILENCE).await;
        holder = queued.by_now();
    }
    if let Some(holder) = holder.filter(|_| !wanted.wait.quiet) {
        let (key, who) = (wanted.key, holder_text(&holder));
        if nesting::runs_us(holder.session) {
            stdio::say(format_args!(
                "palisade: waiting for {key}, held by {who}; {}, so this command is waiting for itself",
                nesting::NAMED
            ));
        } else if wanted.tells_wait {
            stdio::say(format_args!("palisade: waiting for {key}, held by {who} (press Ctrl-C to cancel)"));
        }
    }
    std::future::pending().await
}

/// Warns when the wait outlasts a `--timeout` that was probably meant to end it.
async fn say_timeout_is_no_limit(global: &Global, wanted: &Wanted<'_>, queued: &LastHolder) -> Infallible {
    if global.timeout_without_wait && !wanted.wait.quiet {
        tokio::time::sleep(global.timeout).await;
        if queued.get().is_some() {
            stdio::say(
                format!(
                    "palisade: warning: still waiting for {}, because --timeout limits only the wait \
                     for an unavailable cluster",
                    output::word(wanted.key)
                )
                .hint(format!("to limit the wait for the key, use --wait {:?}", global.timeout)),
            );
        }
    }
    std::future::pending().await
}

/// Who has what we did not get, where the refusal does not say: asked for within a bounded time, or else
/// as it was when we joined the queue.
async fn who_holds(
    global: &Global,
    client: &Client,
    key: &str,
    why: &AcquireError,
    queued: &LastHolder,
) -> String {
    if !matches!(why, AcquireError::TimedOut { .. } | AcquireError::Held { holder: None, .. }) {
        return String::new();
    }
    // A step is not kept out by its own reservation, which is listed first.
    let may_be_step = queued.get().is_none_or(|holder| holder.reservation().is_none());
    let holders = holders_now(global, client, key).await;
    if let Some(holder) = holders.iter().min_by_key(|holder| may_be_step && holder.reservation().is_some()) {
        return format!("; held by {}", holder_text(holder));
    }
    match queued.get() {
        Some(holder) => format!("; it was held by {} when the wait began", holder_text(&holder)),
        None => String::new(),
    }
}

/// The first holder of a key, if the cluster names one within a bounded time.
pub(crate) async fn holder_now(global: &Global, client: &Client, key: &str) -> Option<HolderInfo> {
    holders_now(global, client, key).await.into_iter().next()
}

async fn holders_now(global: &Global, client: &Client, key: &str) -> Vec<HolderInfo> {
    let asked = tokio::time::timeout(GOODBYE.min(global.timeout), client.describe(key)).await;
    asked.ok().and_then(Result::ok).map_or(Vec::new(), |answer| answer.value.holders)
}

/// Whether what we did not get is held by what runs this command.
fn is_held_around_us(why: &AcquireError, queued: &LastHolder) -> bool {
    let session = match why {
        AcquireError::Held { holder: Some(holder), .. } => Some(holder.session),
        _ => queued.get().map(|holder| holder.session),
    };
    session.is_some_and(nesting::runs_us)
}

/// Awaits an acquire or a campaign: its first answer must come within `usable` of the beginning. The cluster
/// ends a limited wait, and has `usable` more to say so.
async fn patient<T>(
    client: &Client,
    acquiring: impl Future<Output = Result<T, AcquireError>>,
    usable: Duration,
    wait: &WaitArgs,
    began: Time,
    queued: &LastHolder,
) -> Result<T, NotHeld> {
    let mut acquiring = std::pin::pin!(acquiring);
    let left = |of: Duration| of.saturating_sub(clock::now().since(began));
    // The client retries while the cluster is full, so only the time limit ends such an acquire.
    let no_room = || {
        let refusal = client.last_delay().filter(|_| !queued.has_waited())?;
        Some(NotHeld::OverLimit(connect::failure(&CallError::Refused(refusal))))
    };
    let failure = || client.limit_error(usable).map_or_else(|| connect::outage(usable), Failure::from);
    let outage = |_| no_room().unwrap_or_else(|| NotHeld::Failed(failure()));
    let asked = clock::now().since(began);
    let end = match (tokio::time::timeout(left(usable), &mut acquiring).await, wait.time()) {
        (Ok(end), _) => end,
        (Err(elapsed), _) if !queued.has_waited() => return Err(outage(elapsed)),
        (Err(_), None) => acquiring.await,
        (Err(_), Some(wait)) => {
            let longest = wait.saturating_add(usable).saturating_add(asked);
            tokio::time::timeout(left(longest), acquiring).await.map_err(outage)?
        }
    };
    end.map_err(|e| match e {
        AcquireError::Call(e @ CallError::Refused(Refusal::QuotaExceeded { .. })) => {
            NotHeld::OverLimit(connect::failure(&e))
        }
        AcquireError::Call(e) => NotHeld::Failed(connect::failure(&e)),
        AcquireError::TimedOut { .. } if let Some(no_room) = no_room() => no_room,
        // The message gets the present holder.
        AcquireError::TimedOut { .. } => NotHeld::Conflict(AcquireError::TimedOut { holder: None }),
        conflict => NotHeld::Conflict(conflict),
    })
}

/// Releases or closes within a bounded time; trouble is worth a line and no status.
pub(crate) async fn farewell(global: &Global, what: &str, work: impl Future<Output = Result<(), CallError>>) {
    match tokio::time::timeout(GOODBYE.min(global.timeout), work).await {
        Ok(Ok(()) | Err(CallError::SessionLost(_))) => (),
        Ok(Err(e)) => stdio::say(e.context(format!(
            "palisade: could not {what} (the cluster cleans up when the session closes or expires)"
        ))),
        Err(_) => stdio::say(format_args!(
            "palisade: could not {what} in time (the cluster cleans up when the session closes or expires)"
        )),
    }
}

rows! {
    /// What `--hold` says.
    struct GrantJson(guard: &Guard) {
        key: String = guard.fence().key().as_str().to_owned(),
        class: String = guard.class().to_string(),
        mode: String = guard.mode().to_string(),
        epoch: u64 = guard.fence().epoch().0,
        barrier: u64 = guard.fence().barrier().0,
        fence: String = guard.fence().to_string(),
        cluster: String = guard.cluster().to_string(),
        session: String = guard.session().to_string(),
        ?signature: Option<String> = guard.signature().map(|signature| signature.to_string()),
        ?place: Option<u16> = guard.place(),
    }
}

/// Says what is held and waits for a signal, or until nobody can read any more what was said. `said`: the line for
/// stdout, and what is so meanwhile.
pub(crate) async fn hold(
    held: &impl Held,
    said: (String, &str),
    signals: &mut Signals,
) -> Result<u8, Failure> {
    let (line, lasts) = said;
    let unread = async {
        if let Err(failure) = output::print_aside(line).await {
            return failure;
        }
        // A program that reads stdout knows what it has started.
        if process::shows_stdout() && process::shows_stderr() {
            stdio::say(format_args!("palisade: {lasts} until this command ends (press Ctrl-C to end it)"));
        }
        output::reader_gone().await
    };
    let mut unread = std::pin::pin!(unread);
    loop {
        tokio::select! {
            biased;
            reason = held.lost() => return Err(held.failure(reason)),
            failure = &mut unread => return Err(failure),
            caught = signals.next() => match caught {
                Caught::Stop | Caught::Keyboard => stop_here(),
                Caught::Child | Caught::Continue | Caught::Other(SignalNumber::WINDOW) => (),
                Caught::Other(_) if signals.asks_to_let_go() => return Ok(0),
                Caught::Other(SignalNumber(number)) => stdio::say(format_args!(
                    "palisade: ignoring signal {number}, because it is not from the parent process, which \
                     may still be working; {lasts} until the parent exits or sends a signal"
                )),
            },
        }
    }
}
