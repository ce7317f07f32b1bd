//! Runs the command of one place of `palisade share`, beside the commands of the other places.

use std::ffi::OsString;

use palisade_client::{Client, Guard, LostReason};
use palisade_types::Explain;
use tokio::sync::oneshot;

use super::hold::{Granted, run_granted};
use super::launch::Launch;
use super::leftovers::{AtEnd, Purpose};
use super::note_socket::NoteSocket;
use super::signals::Signals;
use crate::args::Global;
use crate::exit::{self, Failure};

struct Place(Guard);

impl Granted for Place {
    const LASTS: &str = "the place is held";
    const PURPOSE: Purpose = Purpose::Place;

    fn guard(&self) -> &Guard {
        &self.0
    }

    fn loss(&self, reason: LostReason) -> Failure {
        Failure::new(exit::LOST, reason.context(format!("lost the place {}", self.0.fence())))
    }

    async fn give_up(self, _: &Global, _: u8, _: &mut Signals) -> Result<(), Failure> {
        Ok(())
    }
}

/// Releases the place when nothing of the command is left. The end of `stop` counts as SIGTERM, after which every
/// status of the command is a success.
pub(crate) async fn run_place(
    global: &Global,
    client: &Client,
    guard: Guard,
    (command, at_end): (&[OsString], AtEnd),
    stop: oneshot::Receiver<()>,
) -> Result<u8, Failure> {
    let (place, notes, mut signals) = (Place(guard), NoteSocket::open()?, Signals::none());
    signals.end_with(async { drop(stop.await) });
    let Some(mut launch) = Launch::prepare(command, at_end) else { return Ok(0) };
    let status = run_granted(global, client, &place, (notes, &mut launch), &mut signals).await?;
    Ok(if signals.stop().is_some() { 0 } else { status })
}
