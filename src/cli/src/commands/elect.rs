//! `palisade elect`: campaigns, and leads while this process or a command runs.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use clap::Args;
use palisade_client::{Guard, Leadership, LostReason, Session};
use palisade_types::Explain;
use palisade_types::limits::VALUE_BYTES_MAX;

use crate::args::{FenceArgs, Global, SessionArgs, WaitArgs};
use crate::exec::hold::{Granted, LastHolder, Wanted, acquire_and_hold, farewell};
use crate::exec::leftovers::Purpose;
use crate::exec::signals::Signals;
use crate::exit::{self, Failure};
use crate::process;

#[derive(Args, Debug)]
#[command(override_usage = "palisade elect [OPTIONS] --value <TEXT> <NAME> [-- <COMMAND>...]")]
pub(crate) struct ElectArgs {
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
    #[command(flatten)]
    pub(crate) session: SessionArgs,
    #[command(flatten)]
    pub(crate) fence: FenceArgs,
    /// Publish this value to observers while this process leads (at most 16 KiB).
    #[arg(long, value_name = "TEXT")]
    pub(crate) value: OsString,
    /// The name of the election.
    #[arg(required_unless_present = "name_given")]
    name: Option<String>,
    /// Give the name as an option. Write --name=NAME if the name can begin with a dash.
    #[arg(long = "name", value_name = "NAME", conflicts_with = "name")]
    name_given: Option<String>,
    /// The command to run and its arguments. Without a command, `elect` leads until it receives a signal.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

impl ElectArgs {
    /// The election.
    pub(crate) fn name(&self) -> &str {
        self.name_given.as_deref().or(self.name.as_deref()).unwrap_or_default()
    }
}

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
