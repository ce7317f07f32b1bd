//! `palisade demo`: why a lock needs a fence, seen in ten seconds. A cluster as `dev` runs it, two worker
//! processes, and a file to which a worker that was paused past its lease writes: refused with the
//! fence, and data lost without it.

mod actor;
mod story;
mod tell;
pub(crate) mod worker;

use std::net::TcpListener;

use tempfile::TempDir;

use crate::args::Global;
use crate::dev::layout::{self, Layout};
use crate::dev::node_log::Logs;
use crate::dev::nodes::{Nodes, Settings};
use crate::exec::signals::Ends;
use crate::exit::{self, Failure};
use actor::PATIENCE;
use tell::{Event, Teller, Tone};

/// The verb of a worker's process. Not for people.
pub(crate) const WORKER: &str = "__demo-worker";
/// How many nodes.
const NODES: u32 = 3;
/// Where free ports are looked for, below those that the kernel gives to whoever asks for any.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// From one try to the next: more than the ports of a cluster span.
const STRIDE: u16 = 200;

/// Tells the story. Whatever ends it, no process and no file are left.
pub(crate) async fn run(global: &Global) -> Result<u8, Failure> {
    let mut ends = Ends::listen()?;
    let dir = layout::temporary("palisade-demo-")?;
    let layout = Layout {
        dir: dir.path().to_owned(),
        nodes: NODES,
        shards: 1,
        port: free_port()?,
        is_temporary: false,
    };
    layout::prepare(&layout)?;
    let mut teller = Teller::new(global.json);
    begin(&mut teller, &dir)?;
    let logs = Logs::Here("error".to_owned());
    let mut nodes = Nodes::start("palisade demo", &layout, &logs, &[], Settings::Inherited);
    let end = tokio::select! {
        end = tell(&mut teller, &dir, &layout, &mut nodes) => end,
        signal = ends.next() => Ok(exit::of_signal(signal)),
    };
    // The workers have ended with the story.
    nodes.stop().await;
    layout::remove_temporary(dir)?;
    end
}

fn begin(teller: &mut Teller, dir: &TempDir) -> Result<(), Failure> {
    let text = "A lock alone cannot make a write safe. The holder can be paused, lose the lock, and still write \
                when it resumes. This demo shows the problem and how a fencing token (fence) solves it. The demo \
                uses three nodes, two worker processes and a file, and takes about ten seconds.";
    teller.say(Tone::Plain, text)?;
    teller.say(Tone::Plain, "")?;
    let text = format!("Starting three nodes in {} ...", dir.path().display());
    teller.step("", Event::Starting { dir: dir.path().display().to_string() }, &text)
}

async fn tell(teller: &mut Teller, dir: &TempDir, layout: &Layout, nodes: &mut Nodes) -> Result<u8, Failure> {
    match tokio::time::timeout(PATIENCE, nodes.ready(layout)).await {
        Ok(ready) => ready?,
        Err(_) => {
            let message =
                format!("the demo's cluster did not become available within {} s", PATIENCE.as_secs());
            return Err(Failure::new(exit::UNAVAILABLE, message));
        }
    }
    let endpoints = layout.endpoints();
    let event = Event::Ready { endpoints: endpoints.clone() };
    teller.step("", event, &format!("Ready: {}", endpoints.join(", ")))?;
    let told = async {
        story::tell(teller, true, dir.path(), &endpoints).await?;
        story::tell(teller, false, dir.path(), &endpoints).await
    };
    tokio::select! {
        told = told => told?,
        // Of nodes that end and are started again stderr tells.
        never = nodes.watch() => match never {},
    }
    finish(teller)?;
    Ok(0)
}

fn finish(teller: &mut Teller) -> Result<(), Failure> {
    teller.say(Tone::Plain, "")?;
    teller.say(Tone::Heading, "WHAT YOU SAW")?;
    for text in [
        "With the fence, the file refused the late write of the paused worker. Without the fence, the file accepted \
         that write, and an update was lost. Both runs used the same lock. No lock or timeout can stop a process that \
         is paused between checking its lock and writing.",
        "",
        "To check fences in PostgreSQL, SQLite, files or object stores, read docs/fencing/overview.md in the manual \
         (`palisade --help` shows where the manual is installed). To start your own cluster, run `palisade dev`.",
    ] {
        teller.say(Tone::Plain, text)?;
    }
    Ok(())
}

/// A port such that those of a cluster above it are free.
fn free_port() -> Result<u16, Failure> {
    let tries = (PORTS.end - PORTS.start) / STRIDE;
    // Two demos that start together begin to look at different places.
    let first = u16::try_from(std::process::id() % u32::from(tries)).unwrap_or_default();
    let ports = (0..tries).map(|n| PORTS.start + (first + n) % tries * STRIDE);
    let free = |port: &u16| {
        let layout = Layout {
            dir: std::path::PathBuf::new(),
            nodes: NODES,
            shards: 1,
            port: *port,
            is_temporary: false,
        };
        layout.addresses().all(|address| TcpListener::bind(address).is_ok())
    };
    let found = ports.into_iter().find(free);
    found.ok_or_else(|| Failure::new(exit::OS, "cannot find free loopback ports for three nodes"))
}
