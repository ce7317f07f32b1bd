//! The plot of the demo: one pause, with the fence or without it.

use std::path::Path;

use super::actor::Actor;
use super::tell::{Entry, Event, Teller, Tone};
use super::worker::{KEY, read_balance, write_balance};
use crate::exit::{self, Failure};

/// The balance before anybody writes.
const START: i64 = 100;
/// By how much the worker that is paused changes the balance, and the one that comes meanwhile.
const A: i64 = 50;
const B: i64 = -30;

/// Tells one run. Fails unless the file ends up correct with the fence, and wrong without it.
pub(super) async fn tell(
    teller: &mut Teller,
    fenced: bool,
    dir: &Path,
    endpoints: &[String],
) -> Result<(), Failure> {
    let part = if fenced { "with the fence" } else { "without the fence" };
    teller.part(Some(part));
    teller.say(Tone::Plain, "")?;
    teller.say(Tone::Heading, &part.to_uppercase())?;
    introduce(teller, fenced)?;
    let file = dir.join(if fenced { "fenced" } else { "bare" });
    write_balance(&file, START)?;
    let start = |name, amount, pauses: bool| {
        Actor::start(name, amount, |command| {
            command.args(["--endpoints", &endpoints.join(","), "--file"]).arg(&file);
            command.args(fenced.then_some("--fenced")).args(pauses.then_some("--pause"))
        })
    };

    let (mut a, mut entries) = (start("A", A, true)?, Vec::new());
    a.follow(teller, &mut entries).await?;
    // B gets the lock only after A's session has expired, so A has stopped by the time that B exits.
    start("B", B, false)?.follow(teller, &mut entries).await?;
    a.resume()?;
    teller.step(
        "A",
        Event::Continued,
        "is RESUMED (SIGCONT), and does not know that it has lost the lock.",
    )?;
    a.follow(teller, &mut entries).await?;

    let balance = read_balance(&file)?;
    if conclude(teller, balance, entries)? != fenced {
        let message = format!("unexpected result in the run {part}: the final balance is {balance}");
        return Err(Failure::new(exit::SOFTWARE, message));
    }
    teller.part(None);
    Ok(())
}

fn introduce(teller: &mut Teller, fenced: bool) -> Result<(), Failure> {
    if !fenced {
        let text = format!(
            "The second run uses a new file, again with a balance of {START}. The lock, the workers and the pause \
             are the same, but the workers read and write the file directly."
        );
        return teller.say(Tone::Plain, &text);
    }
    let text = format!(
        "A file holds a balance of {START}. Worker A adds {A} and worker B subtracts {}, so the final balance \
         should be {}. Each worker first acquires the lock {KEY} and receives a fence of the form \
         KEY@EPOCH/BARRIER. The worker then uses the Rust library's FencedFile:",
        -B,
        START + A + B
    );
    teller.say(Tone::Plain, &text)?;
    teller.statement("file.read_fenced(fence)\nfile.write(fence, balance)")?;
    teller.say(
        Tone::Plain,
        "The read takes over the file. It raises the floor, which is the lowest epoch that the file still accepts. \
         If a newer holder has taken over, the write fails and changes nothing.",
    )
}

/// Compares the balance in the file with the writes that were accepted. Returns whether they agree.
fn conclude(teller: &mut Teller, balance: i64, entries: Vec<Entry>) -> Result<bool, Failure> {
    let should_be = START + entries.iter().map(|entry| entry.amount).sum::<i64>();
    let changes = Vec::from_iter(entries.iter().map(|entry| format!("{:+}", entry.amount))).join(" ");
    let correct = balance == should_be;
    let verdict = match correct {
        true => "CORRECT.",
        false => "CORRUPTED. A overwrote B's update, and neither worker saw an error.",
    };
    let text = format!("Final balance: {balance}. Expected: {START} {changes} = {should_be}. {verdict}");
    teller.step("", Event::Found { balance, should_be, correct, entries }, &text)?;
    Ok(correct)
}
