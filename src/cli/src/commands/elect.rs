//! `palisade elect`: campaigns, and leads while this process or a command runs.

use std::os::unix::ffi::OsStrExt;

use palisade_client::{Guard, Leadership, LostReason, Session};
use palisade_types::Explain;
use palisade_types::limits::VALUE_BYTES_MAX;

use crate::args::{ElectArgs, Global};
use crate::exec::hold::{Granted, LastHolder, Wanted, acquire_and_hold, farewell};
use crate::exec::leftovers::Purpose;
use crate::exec::signals::Signals;
use crate::exit::{self, Failure};
use crate::process;

/// Campaigns, leads, resigns.
pub(crate) async fn run(global: &Global, args: ElectArgs) -> Result<u8, Failure> {
    args.session.check("NAME", args.name())?;
    if args.value.len() > VALUE_BYTES_MAX {
        return Err(Failure::usage(format!("--value can be at most {VALUE_BYTES_MAX} bytes")));
    }
    let (key, session, wait, command) = (args.name(), &args.session, &args.wait, &*args.command);
    let get = async |session: &Session, queued: LastHolder| {
        let request = session.campaign(key, args.value.as_bytes()).on_queued(move |now| queued.note(now));
        match wait.time() {
            Some(time) => request.wait(time).lead().await,
            None => request.lead().await,
        }
    };
    let wanted = Wanted {
        key,
        session,
        wait,
        command,
        fence_at: &args.fence.fence_at,
        tells_wait: process::shows_stderr(),
    };
    acquire_and_hold(global, wanted, get).await
}

impl Granted for Leadership {
    const LASTS: &str = "this process is the leader";
    const PURPOSE: Purpose = Purpose::Service;

    fn guard(&self) -> &Guard {
        self
    }

    fn loss(&self, reason: LostReason) -> Failure {
        Failure::new(exit::LOST, reason.context(format!("no longer the leader under {}", self.fence())))
    }

    async fn give_up(self, global: &Global, _: u8, _: &mut Signals) -> Result<(), Failure> {
        farewell(global, "resign", self.resign()).await;
        Ok(())
    }
}
