//! `palisade share`: runs a command for each place of a pool that falls to this process.

use std::cell::Cell;
use std::ffi::OsString;
use std::pin::pin;

use clap::Args;
use palisade_client::CallError;
use palisade_types::Explain;
use palisade_types::pool::MAX_PLACES_DEFAULT;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::oneshot;

use crate::args::{FenceArgs, Global, KeyArg, SessionArgs, size};
use crate::connect;
use crate::exec::hold::{check_name, unless_ended};
use crate::exec::leftovers::Purpose;
use crate::exec::place::run_place;
use crate::exit::{self, Failure};

#[derive(Args, Debug)]
#[command(
    override_usage = "palisade share --of <N> <--resource <NAME>|--advisory> [OPTIONS] <KEY> -- <COMMAND>..."
)]
#[command(group = clap::ArgGroup::new("purpose").args(["resource", "advisory"]).required(true))]
#[command(mut_arg("with_stdin", |arg| arg.hide(true)), mut_arg("leave", |arg| arg.hide(true)))]
pub(crate) struct ShareArgs {
    /// Set the number of places, such as the number of partitions.
    ///
    /// N does not change the size of an existing pool. To change the size, use `palisade pool resize`.
    #[arg(long, value_name = "N", value_parser = size)]
    of: u16,
    /// Take at most this many places, and so run at most this many commands.
    #[arg(long, value_name = "N", value_parser = size, default_value_t = MAX_PLACES_DEFAULT.get())]
    max_places: u16,
    /// Name the resource that the places protect.
    ///
    /// Each command must send the fencing token in PALISADE_FENCE with every write to this resource.
    #[arg(long, value_name = "NAME")]
    resource: Option<String>,
    /// Take advisory places, whose fencing tokens no resource checks.
    #[arg(long, conflicts_with = "fence_at")]
    advisory: bool,
    #[command(flatten)]
    session: SessionArgs,
    #[command(flatten)]
    fence: FenceArgs,
    #[command(flatten)]
    key: KeyArg,
    /// The command to run for each place, and its arguments. No shell is used.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

pub(crate) async fn run(global: &Global, args: ShareArgs) -> Result<u8, Failure> {
    args.resource.as_deref().map_or(Ok(()), |resource| check_name("--resource", resource))?;
    args.session.check("KEY", &args.key)?;
    if args.session.leave {
        return Err(Failure::usage(
            "--leave would let two processes work on one place".hint("remove --leave"),
        ));
    }
    // Each place needs up to eight descriptors. The commands inherit the limit, so it rises only as far as needed.
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let needed = (u64::from(args.max_places) * 8 + 1024).min(maximum.unwrap_or(u64::MAX));
    let _ = setrlimit(Resource::Nofile, Rlimit { current: current.map(|now| now.max(needed)), maximum });
    let (mut signals, client) = (args.session.signals()?, connect::client(global)?);
    let member = args.session.begin(&client, &args.key)?.share(&*args.key, args.of, args.resource.as_deref());
    let member = args.fence.fence_at.iter().cloned().fold(member, |member, gate| member.fence_at(gate));
    let (canceller, unrunnable) = (member.canceller(), Cell::new(None));
    let work = async |guard, stop| {
        let at_end = args.session.at_end(Purpose::Place);
        match run_place(global, &client, guard, (&args.command, at_end), stop).await {
            // No other place would fare better.
            Err(failure) if matches!(failure.code, exit::CANNOT_RUN | exit::NO_COMMAND) => {
                unrunnable.set(Some(failure));
                canceller.cancel();
                Ok(())
            }
            Err(failure) => Err(failure.to_string()),
            Ok(0) => Ok(()),
            Ok(status) => Err(format!("the command exited with {status}")),
        }
    };
    let mut sharing = pin!(member.max_places(args.max_places).run_places(|guard| {
        let (tell, stop) = oneshot::channel();
        (tell, work(guard, stop))
    }));
    let end = loop {
        match unless_ended(&mut sharing, &mut signals).await? {
            Ok(end) => break end,
            Err(_) => canceller.cancel(),
        }
    };
    match (end, unrunnable.take()) {
        (_, Some(failure)) => Err(failure),
        (Err(error @ CallError::SessionLost(_)), _) if !error.is_not_allowed() => {
            Err(Failure::new(exit::LOST, error))
        }
        (end, _) => Ok(end.map(|()| 0)?),
    }
}
