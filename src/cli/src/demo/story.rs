//! The plot of the demo: the same pause twice, with the fence and without it.

use std::path::Path;

use palisade_fence::Fence;

use super::actor::{Actor, Role};
use super::books::{Books, CHECK, START, TAKE_OVER, WriteOutcome};
use super::judge::Case;
use super::tell::{Event, Teller, Tone};
use super::worker::{KEY, Order, Said, TTL};
use crate::exit::{self, Failure};

/// By how much the worker that is paused changes the balance, and the one that comes meanwhile.
const A: i64 = 50;
const B: i64 = -30;

/// Whether the write of this part is one with the fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    WithFence,
    WithoutFence,
}

impl Part {
    pub(super) fn name(self) -> &'static str {
        match self {
            Part::WithFence => "with the fence",
            Part::WithoutFence => "without the fence",
        }
    }

    fn introduction(self) -> String {
        let right = START + A + B;
        match self {
            Part::WithFence => format!(
                "An account in a SQLite database has a balance of {START}. Worker A adds {A} and worker B subtracts \
                 {}, so the final balance should be {right}. Each worker first acquires the lock {KEY} and receives \
                 a fence of the form KEY@EPOCH/BARRIER. The worker takes over before it reads, and checks the fence \
                 in the same transaction as its write:",
                -B
            ),
            Part::WithoutFence => format!(
                "The second run uses a new database, again with a balance of {START}. The lock, the workers and the \
                 pause are the same, but the workers skip both statements, and the table is not protected.",
            ),
        }
    }
}

/// Tells a part of the story, and returns what is to be judged of it.
pub(super) async fn tell(
    teller: &mut Teller,
    part: Part,
    dir: &Path,
    endpoints: &[String],
) -> Result<Case, Failure> {
    let fenced = part == Part::WithFence;
    teller.part(Some(part.name()));
    teller.say(Tone::Plain, "")?;
    teller.say(Tone::Heading, &part.name().to_uppercase())?;
    teller.say(Tone::Plain, &part.introduction())?;
    if fenced {
        teller.statement(&format!("{TAKE_OVER}\n{CHECK}"))?;
        teller.say(
            Tone::Plain,
            "The takeover raises the floor, which is the lowest epoch that the database still accepts. If a newer \
             holder has taken over, the check fails and rolls the transaction back.",
        )?;
    }
    let path = dir.join(if fenced { "fenced.db" } else { "bare.db" });
    let books = Books::create(&path, KEY, fenced).map_err(|e| database(&e))?;
    let role = |name, amount| Role { name, amount, fenced, books: &path, endpoints };

    let mut a = Actor::start(&role("A", A))?;
    let (stale, _) = lock(teller, &mut a).await?;
    let seen = read(teller, &mut a).await?;
    a.pause().await?;
    let text = "is PAUSED (SIGSTOP) just before it writes, and stops renewing its session.";
    teller.step("A", Event::Paused, Tone::Plain, text)?;

    let mut b = Actor::start(&role("B", B))?;
    let (newer, _) = lock(teller, &mut b).await?;
    let later = read(teller, &mut b).await?;
    write(teller, &mut b, (&newer, fenced), later, B).await?;
    if fenced {
        note(teller, &mut b, true).await?;
    }
    b.dismiss().await?;

    // It finds this order when it wakes up.
    a.order(Order::Write)?;
    a.resume()?;
    let text = "is RESUMED (SIGCONT), and does not know that it has lost the lock.";
    teller.step("A", Event::Continued, Tone::Plain, text)?;
    let told = written(teller, &mut a, (&stale, fenced), seen, A).await?;
    if told != WriteOutcome::Written {
        note(teller, &mut a, false).await?;
        let text = "discards its work because the write was refused, and starts again.";
        teller.step("A", Event::Anew, Tone::Plain, text)?;
        let (fence, found) = lock(teller, &mut a).await?;
        let found = found.ok_or_else(|| a.broken(&"the grant has no note"))?;
        let text = format!("receives the note {found:?} with the lock.");
        teller.step("A", Event::NoteFound { note: &found }, Tone::Plain, &text)?;
        let seen = read(teller, &mut a).await?;
        write(teller, &mut a, (&fence, fenced), seen, A).await?;
    }
    a.dismiss().await?;

    let page = books.page(KEY).map_err(|e| database(&e))?;
    let case = Case { stale: stale.epoch().0, newer: newer.epoch().0, told, page };
    conclude(teller, &case)?;
    teller.part(None);
    Ok(case)
}

/// Has a worker take the lock. Returns the fence and the note of its grant.
async fn lock(teller: &mut Teller, actor: &mut Actor) -> Result<(Fence, Option<String>), Failure> {
    let mut said = actor.does(Order::Lock).await?;
    while let Said::Queued { holder } = said {
        let ttl = TTL.as_secs();
        let text = format!("waits for the lock, which {holder} holds until its {ttl} s TTL expires ...");
        teller.step(actor.name, Event::Queued { holder: &holder }, Tone::Plain, &text)?;
        said = actor.says().await?;
    }
    let Said::Granted { fence, note } = said else {
        return Err(actor.broken(&format!("expected a grant, but got {said:?}")));
    };
    let parsed: Fence = fence.parse().map_err(|e| actor.broken(&e))?;
    let event = Event::Granted { fence: &fence, epoch: parsed.epoch().0, barrier: parsed.barrier().0 };
    teller.step(actor.name, event, Tone::Plain, &format!("acquires the lock with fence {fence}."))?;
    Ok((parsed, note))
}

/// Has a worker leave a note, which must be accepted exactly if the worker holds the lock.
async fn note(teller: &mut Teller, actor: &mut Actor, holds: bool) -> Result<(), Failure> {
    let note = &match actor.does(Order::Note).await? {
        Said::Noted { note, accepted } if accepted == holds => note,
        other => return Err(actor.broken(&format!("unexpected result {other:?} after writing a note"))),
    };
    let (event, tone, outcome) = match holds {
        true => (Event::Noted { note }, Tone::Plain, "accepted."),
        false => {
            (Event::NoteRefused { note }, Tone::Good, "REFUSED. Only the current holder can write a note.")
        }
    };
    let text = format!("leaves the note {note:?} on the lock: {outcome}");
    teller.step(actor.name, event, tone, &text)
}

/// Has a worker read the balance.
async fn read(teller: &mut Teller, actor: &mut Actor) -> Result<i64, Failure> {
    match actor.does(Order::Read).await? {
        Said::Read { balance, valid } => {
            let held = if valid { "still valid" } else { "NO LONGER valid" };
            let text = format!("reads the balance {balance}, and checks its lock: {held}.");
            teller.step(actor.name, Event::Read { balance, valid }, Tone::Plain, &text)?;
            Ok(balance)
        }
        other => Err(actor.broken(&format!("expected a balance, but got {other:?}"))),
    }
}

/// Has a worker write, who must be let in.
async fn write(
    teller: &mut Teller,
    actor: &mut Actor,
    how: (&Fence, bool),
    read: i64,
    amount: i64,
) -> Result<(), Failure> {
    actor.order(Order::Write)?;
    match written(teller, actor, how, read, amount).await? {
        WriteOutcome::Written => Ok(()),
        WriteOutcome::Refused { floor } => {
            Err(actor.broken(&format!("floor {floor} refused the current fence {}", how.0)))
        }
    }
}

/// What came of a write that was ordered.
async fn written(
    teller: &mut Teller,
    actor: &mut Actor,
    (fence, fenced): (&Fence, bool),
    read: i64,
    amount: i64,
) -> Result<WriteOutcome, Failure> {
    let said = actor.says().await?;
    let new = read + amount;
    let attempt = match fenced {
        true => format!("writes {new} with fence {fence}"),
        false => format!("writes {new} without sending its fence {fence}"),
    };
    let (verdict, tone, outcome) = match said {
        Said::Written => (WriteOutcome::Written, Tone::Plain, "accepted.".to_owned()),
        Said::Refused { floor } => {
            let why = format!(
                "REFUSED. Epoch {} is below the floor of {floor}, so the transaction is rolled back.",
                fence.epoch()
            );
            (WriteOutcome::Refused { floor }, Tone::Good, why)
        }
        other => return Err(actor.broken(&format!("expected the result of a write, but got {other:?}"))),
    };
    let (epoch, fence) = (fence.epoch().0, fenced.then(|| fence.to_string()));
    let event = match verdict {
        WriteOutcome::Written => Event::Written { balance: new, fence, epoch, floor: None },
        WriteOutcome::Refused { floor } => Event::Refused { balance: new, fence, epoch, floor },
    };
    teller.step(actor.name, event, tone, &format!("{attempt}: {outcome}"))?;
    Ok(verdict)
}

/// What is in the file, and what should be.
fn conclude(teller: &mut Teller, case: &Case) -> Result<(), Failure> {
    let page = &case.page;
    let (is, right) = (page.balance, page.should_be());
    let changes: Vec<String> = page.entries.iter().map(|entry| format!("{:+}", entry.amount)).collect();
    let sum = format!("{START} {}", changes.join(" "));
    let (tone, text) = match is == right {
        true => (Tone::Good, format!("Final balance: {is}. Expected: {sum} = {right}. CORRECT.")),
        false => {
            let text = format!(
                "Final balance: {is}. Expected: {sum} = {right}. CORRUPTED. A overwrote B's update, and neither \
                 worker saw an error."
            );
            (Tone::Bad, text)
        }
    };
    let event = Event::Found { balance: is, should_be: right, correct: is == right, entries: &page.entries };
    teller.step("", event, tone, &text)
}

fn database(error: &rusqlite::Error) -> Failure {
    Failure::new(exit::OS, format!("cannot use the demo's database: {error}"))
}
