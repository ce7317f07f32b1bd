//! The command line (docs/reference/cli.md): `commands` reads the arguments and has a module for each verb, and `exec`
//! runs a user's command for no longer than its lock is held.

// Both panic when nobody reads, and wait when somebody should: see `palisade_os::stdio`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod args;
mod commands;
mod connect;
mod container;
mod demo;
mod dev;
mod exec;
mod exit;
mod forming;
mod output;
mod process;
mod sys;

use std::error::Error;
use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use palisade_os::stdio;
use palisade_types::{Diagnostic, Explain};

use commands::verbs::{self, Cli, Verb};
use commands::{
    access, acts, audit, backup, certs, check, describe, doctor, elect, evict, force_release, gate, generate,
    get, jobs, limits, lock, locks, log, ls, member, node, note, observe, once, pool, proxy, put,
    report_dead, resources, retire, sessions, status, watch, write,
};
use connect::{credentials, outage};
use exec::{interrupt, supervisor};
use exit::Failure;

/// Parses the arguments, runs the verb, and turns its end into an exit status. `version` tells builds apart.
pub fn main(version: &'static str) -> ExitCode {
    palisade_os::build::set_version(version);
    if let Some(code) = supervisor::run(std::env::args_os().skip(1)) {
        return ExitCode::from(code);
    }
    let code = match verbs::read() {
        Ok(cli) => run(cli).unwrap_or_else(|failure| {
            if failure.has_message() {
                stdio::say(failure.context("palisade"));
            }
            failure.code
        }),
        Err(e) => explain(&verbs::explained(e, std::env::args_os()), std::env::args_os()),
    };
    stdio::flush();
    interrupt::pass_on(code);
    ExitCode::from(code)
}

/// Prints what was asked for, or says what is wrong with the arguments.
fn explain(error: &clap::Error, mut arguments: impl Iterator<Item = OsString>) -> u8 {
    if error.kind() == ErrorKind::DisplayHelp && arguments.any(|argument| argument == "--") {
        // Then a command is to run, and 0 would say that it has.
        stdio::say(
            "palisade: the command was not run, because --help was given before it"
                .hint("if the key itself is named --help, write --key=KEY"),
        );
        return exit::USAGE;
    }
    if error.use_stderr() {
        let text = error.render().to_string();
        // clap prints the error of a value's parser on one line, between the value and its own advice.
        let cause = error.source().and_then(|it| it.downcast_ref::<Diagnostic>());
        match cause.and_then(|cause| Some((cause, text.rsplit_once(&format!("{cause}\n"))?))) {
            Some((cause, (before, after))) => {
                stdio::say(before.append(cause));
                stdio::say(after.trim_end());
            }
            None => stdio::say(text.trim_end()),
        }
        return exit::USAGE;
    }
    // Where not even the help can be printed there is nobody to tell.
    let _ = error.print();
    0
}

fn run(cli: Cli) -> Result<u8, Failure> {
    let mut global = cli.global;
    global.warnings.iter().for_each(|warning| output::warn(&global, warning));
    if let Some(why) = &global.misspelled {
        return Err(Failure::new(exit::CONFIG, why));
    }
    match cli.verb {
        // The server brings its own threads and its own log set-up.
        Verb::Serve(args) => node::serve(&global, &args),
        Verb::Format(args) => node::format(&global, &args),
        Verb::Certs(args) => certs::run(&global, args),
        Verb::Doctor(args) => doctor::run(&global, &args),
        Verb::Log(args) => log::run(&global, &args),
        Verb::Restore(args) => commands::restore::restore(&global, &args),
        Verb::Sql(args) => commands::sql::run(&args),
        Verb::Completions(args) => generate::completions(&args),
        Verb::ManPages(args) => generate::man_pages(&args),
        // Its client has a thread and a runtime of its own.
        Verb::DemoWorker(args) => demo::worker::run(&global, &args),
        verb => {
            let is_server = matches!(verb, Verb::Proxy(_) | Verb::Gate(_));
            connect::start_log(
                &global,
                if is_server { "warn" } else { "error,palisade_client::fleets=warn" },
            );
            // These two speak only to the cluster that they start.
            if !matches!(verb, Verb::Demo | Verb::Dev(_)) {
                credentials::choose(global.credentials.files());
            }
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map_err(|e| Failure::new(exit::OS, format!("cannot start the runtime: {e}")))?;
            // Everything runs on this, the main thread: children of `dev` are bound to its life.
            let task = async {
                if let Some(current) = exec::endpoints::of_wrapper(&global.endpoints, global.timeout).await {
                    global.endpoints = current;
                }
                let end = match verb {
                    Verb::Demo => demo::run(&global).await,
                    Verb::Dev(args) => dev::run(&global, args).await,
                    Verb::Lock(args) => lock::run(&global, args).await,
                    Verb::Reserve(args) => commands::reserve::reserve(&global, &args).await,
                    Verb::Unreserve(args) => commands::reserve::unreserve(&global, &args).await,
                    Verb::Elect(args) => elect::run(&global, args).await,
                    Verb::Share(args) => commands::share::run(&global, args).await,
                    Verb::Once(args) => once::run(&global, args).await,
                    Verb::Note(args) => note::run(&global, args).await,
                    Verb::Check(args) => check::run(&global, &args).await,
                    Verb::Put(args) => put::run(&global, args).await,
                    Verb::Set(args) => write::set(&global, args).await,
                    Verb::Delete(args) => write::delete(&global, args).await,
                    Verb::Get(args) => get::get(&global, &args).await,
                    Verb::Ls(args) => ls::ls(&global, &args).await,
                    Verb::Why(args) => commands::why::run(&global, &args).await,
                    Verb::Describe(args) => describe::describe(&global, &args).await,
                    Verb::History(args) => commands::history::run(&global, &args).await,
                    Verb::Locks(args) => locks::locks(&global, &args).await,
                    Verb::Jobs(args) => jobs::jobs(&global, &args).await,
                    Verb::Job(args) => commands::service::job(&global, &args).await,
                    Verb::Pool(args) => pool::run(&global, &args).await,
                    Verb::Sessions(args) => sessions::sessions(&global, &args).await,
                    Verb::Usage(args) => commands::usage::run(&global, &args).await,
                    Verb::Resources(args) => resources::resources(&global, &args).await,
                    Verb::Watch(args) => output::while_read(watch::run(&global, &args)).await,
                    Verb::Observe(args) => output::while_read(observe::run(&global, &args)).await,
                    Verb::Status(args) => status::run(&global, &args).await,
                    Verb::ReportDead(args) => report_dead::report_dead(&global, &args).await,
                    Verb::Evict(args) => evict::evict(&global, &args).await,
                    Verb::ForceRelease(args) => force_release::force_release(&global, &args).await,
                    Verb::Retire(args) => retire::retire(&global, &args).await,
                    Verb::Transfer(args) => commands::transfer::run(&global, &args).await,
                    Verb::Member(args) => member::run(&global, args).await,
                    Verb::Acts(args) => acts::acts(&global, &args).await,
                    Verb::Access(args) => access::run(&global, args).await,
                    Verb::Limits(args) => limits::run(&global, args).await,
                    Verb::Audit(args) => output::while_read(audit::run(&global, &args)).await,
                    Verb::Backup(args) => backup::backup(&global, &args).await,
                    Verb::Proxy(args) => proxy::run(&global, args).await,
                    Verb::Gate(args) => gate::run(&global, args).await,
                    Verb::Serve(_)
                    | Verb::Format(_)
                    | Verb::Certs(_)
                    | Verb::Doctor(_)
                    | Verb::Log(_)
                    | Verb::Restore(_)
                    | Verb::Sql(_)
                    | Verb::Completions(_)
                    | Verb::ManPages(_)
                    | Verb::DemoWorker(_) => {
                        unreachable!("answered above")
                    }
                };
                match end {
                    Err(failure) => Err(outage::explained(&global, failure).await),
                    done => done,
                }
            };
            // The scheduler's loop runs for each request to a proxy or gate, so it comes from a fully optimized crate.
            let mut end = Ok(0);
            palisade_proxy::block_on(&runtime, Box::pin(async { end = task.await }));
            // A name look-up may still sit in a thread of the runtime; nobody waits for it.
            runtime.shutdown_background();
            end
        }
    }
}
