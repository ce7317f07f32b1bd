//! `palisade put`: an ephemeral key that is there while this process, or a command, runs.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use clap::Args;
use palisade_client::{CallError, Client, LostReason, Registration, Renewals};
use palisade_types::Explain;
use palisade_types::limits::VALUE_BYTES_MAX;

use crate::args::{Global, KeyArg, SessionArgs, variables};
use crate::connect;
use crate::exec::hold::{Held, farewell, hold, unless_ended};
use crate::exec::launch::Launch;
use crate::exec::leftovers::Purpose;
use crate::exec::run::run_command;
use crate::exec::signals::Signals;
use crate::exit::{self, Failure};
use crate::output::row::{self, Brief};

#[derive(Args, Debug)]
#[command(override_usage = "palisade put [OPTIONS] <KEY> <VALUE> [-- <COMMAND>...]")]
pub(crate) struct PutArgs {
    #[command(flatten)]
    pub(crate) session: SessionArgs,
    #[command(flatten)]
    pub(crate) key: KeyArg,
    /// The value (at most 16 KiB).
    #[arg(required_unless_present = "value_given")]
    value: Option<OsString>,
    /// Give the value as an option. Write --value=VALUE if the value can begin with a dash.
    #[arg(long = "value", value_name = "VALUE", conflicts_with = "value")]
    value_given: Option<OsString>,
    /// The command to run and its arguments. Without a command, the key exists until `put` receives a signal.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

impl PutArgs {
    /// The value.
    pub(crate) fn value(&self) -> &OsStr {
        self.value_given.as_deref().or(self.value.as_deref()).unwrap_or_default()
    }
}

/// A key that the client keeps in the cluster.
struct Present {
    key: String,
    registration: Registration,
}

impl Held for Present {
    async fn lost(&self) -> LostReason {
        self.registration.lost().await
    }

    /// The command may run while the key is away.
    fn is_valid(&self) -> bool {
        true
    }

    fn remaining(&self) -> Duration {
        self.registration.remaining()
    }

    /// Nothing breaks if the command outlives the key for a moment: it gets all the time it was given.
    fn grace(&self) -> Duration {
        Duration::MAX
    }

    fn renewals(&self) -> Option<Renewals> {
        None
    }

    fn failure(&self, reason: LostReason) -> Failure {
        Failure::new(exit::LOST, reason.context(format!("lost the key {}", self.key)))
    }
}

/// Registers, runs or waits, and takes the key away by closing the client.
pub(crate) async fn run(global: &Global, args: PutArgs) -> Result<u8, Failure> {
    args.session.check("KEY", &args.key)?;
    if args.value().len() > VALUE_BYTES_MAX {
        return Err(Failure::usage(format!("VALUE can be at most {VALUE_BYTES_MAX} bytes")));
    }
    let mut signals = args.session.signals()?;
    let client = connect::client(global)?;
    let value = args.value().as_bytes();
    let begun = args.session.begin(&client, &args.key)?;
    let mut launch = Launch::prepare(&args.command, args.session.at_end(Purpose::Service));
    let end = match unless_ended(begun.register(&args.key, value), &mut signals).await? {
        Ok(Ok(registration)) => {
            let present = Present { key: args.key.to_owned(), registration };
            keep(global, &client, &present, launch.as_mut(), &mut signals).await
        }
        // Out of reach: nobody would confirm the close either.
        Ok(Err(error @ CallError::Unavailable { .. })) => return Err(error.into()),
        Ok(Err(error)) => Err(error.into()),
        Err(code) => Ok(code),
    };
    farewell(global, "close the session", client.close()).await;
    end
}

async fn keep(
    global: &Global,
    client: &Client,
    present: &Present,
    launch: Option<&mut Launch<'_>>,
    signals: &mut Signals,
) -> Result<u8, Failure> {
    let session = present.registration.session().to_string();
    let Some(launch) = launch else {
        let line = match global.json {
            true => row::json(Brief::Put { key: &present.key, session: &session }),
            false => format!("{} is there, session {session}", present.key),
        };
        let lasts = format!("{} exists", present.key);
        return hold(present, (line, &lasts), signals).await;
    };
    let mut environment = vec![("PALISADE_KEY", present.key.clone()), ("PALISADE_SESSION", session)];
    environment.extend(global.credentials.environment());
    environment.push((variables::CLUSTER, present.registration.cluster().to_string()));
    run_command(client, present, launch, &environment, signals).await
}
