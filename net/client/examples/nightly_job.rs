//! A nightly job that every host starts, but that runs only once per day. A host that starts late finds the job done. A
//! waiting host takes over if the run fails. The output file rejects writes from a run that has been replaced.
//!
//! ```sh
//! cargo run --example nightly_job -p palisade-client -- /tmp/report.txt "$(date +%F)"
//! ```

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use palisade_client::blocking::{Client, Session};
use palisade_client::{ClientConfig, Fence, Floor, Once};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let path = arguments.next().ok_or("usage: nightly_job FILE [DAY]")?;
    let today = format!("day-{}", UNIX_EPOCH.elapsed()?.as_secs() / 86_400);
    let day = arguments.next().unwrap_or(today);
    let endpoints = std::env::var("PALISADE_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403".to_owned());
    let client = Client::connect(ClientConfig::new(endpoints.split(',')))?;
    let session = client.session().ttl(Duration::from_secs(15)).owner(host()).open()?;
    let reported = report(&session, Path::new(&path), &day);
    session.close()?;
    reported
}

pub(crate) fn report(session: &Session, path: &Path, day: &str) -> Result<(), Box<dyn std::error::Error>> {
    let end = session.once("nightly-report", day, |run| {
        run.on_lost(|reason| {
            // Another host may now run the slot. Avoid `eprintln!`, which would panic before the exit if stderr is
            // closed.
            let _ = writeln!(std::io::stderr(), "stopping: {reason}");
            std::process::exit(84);
        });
        write_fenced(path, run.fence(), &format!("report of {day}"))
    })?;
    match end {
        Once::Ran(()) => println!("wrote the report of {day}"),
        Once::AlreadyDone(run) => {
            println!("already written by {}", run.owner.as_deref().unwrap_or("another host"))
        }
    }
    Ok(())
}

/// Checks the fence at the resource. The file's first line stores the floor. The file lock makes checking the floor,
/// raising the floor and writing one step.
fn write_fenced(path: &Path, fence: &Fence, text: &str) -> Result<(), Box<dyn std::error::Error>> {
    let mut file: File = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
    file.lock()?;
    let mut old = String::new();
    file.read_to_string(&mut old)?;
    let (first, rest) = old.split_once('\n').unwrap_or(("0", ""));
    let floor = Floor(first.parse()?).admit(fence)?;
    // A database would do this in one transaction. Here, a crash during the write can leave a partial file.
    let new = format!("{}\n{rest}{text}\n", floor.0);
    file.seek(SeekFrom::Start(0))?;
    file.write_all(new.as_bytes())?;
    file.sync_all()?;
    Ok(())
}

fn host() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname").map_or("unknown".to_owned(), |h| h.trim().to_owned())
}
