//! `backup` and `restore`.

use std::io::ErrorKind;
use std::path::Path;

use palisade_backup::restore::{self, MakeError, restore as make};
use palisade_backup::take::{TakeError, Taken, take_offline, take_running};
use palisade_backup::tally::{READ, WRITTEN};
use palisade_datadir::directory::DirectoryError;
use palisade_os::clock::wall_ms;
use palisade_os::stdio;
use palisade_shard::FirstState;
use palisade_tls::span;
use palisade_types::Epoch;
use serde_json::json;

use super::node;
use crate::args::{BackupArgs, Global, RestoreArgs};
use crate::connect;
use crate::dev::layout::format_failure;
use crate::exit::{self, Failure};
use crate::output::Output;
use crate::output::progress::Progress;

/// How many blocks are named that were not known to be committed.
const NAMED: usize = 20;

/// Writes what the cluster has acknowledged into a file; or what a stopped node has, and then says what may be
/// missing.
pub(crate) async fn backup(global: &Global, args: &BackupArgs) -> Result<u8, Failure> {
    if args.verify {
        return verify(global, &args.file);
    }
    let progress = Progress::show(|| match (WRITTEN.get(), READ.get()) {
        (written, 0) => format!("backup: {} MiB written", written >> 20),
        (written, read) => format!("backup: {} of {} MiB read again", read >> 20, written >> 20),
    });
    let taken = match &args.offline {
        Some(dir) => take_offline(dir, &args.file, args.force),
        None => take_running(&connect::client(global)?, &args.file, args.force).await,
    };
    drop(progress);
    let taken = taken.map_err(|e| failure(&e))?;
    let text = if args.offline.is_some() { taken_text } else { acknowledged_text };
    if taken.to_stdout {
        let (json, text) = (|| taken_json("stdout", &taken).to_string(), || text("stdout", &taken));
        stdio::say(if global.json { json() } else { text() });
        return Ok(0);
    }
    let mut out = Output::new(global.json);
    let file = args.file.display().to_string();
    out.line(|| taken_json(&file, &taken), || text(&file, &taken))?;
    out.flush()?;
    Ok(0)
}

fn verify(global: &Global, file: &Path) -> Result<u8, Failure> {
    let FirstState { header: h, restored, .. } =
        reading("verify", file, || restore::verify(file)).map_err(|e| not_made(&e))?;
    let (file, age) = (file.display().to_string(), span(wall_ms().saturating_sub(h.taken_ms) / 1_000));
    let mut out = Output::new(global.json);
    out.line(
        || {
            json!({
                "file": file, "cluster": h.cluster.to_string(), "name": h.name.as_str(), "index": h.end.index.0,
                "term": h.end.term.0, "taken_ms": h.taken_ms, "sessions": restored.sessions,
            })
        },
        || {
            format!(
                "{file}: can be restored: {} up to index {} of term {}, with {} sessions, taken {age} ago",
                h.name, h.end.index, h.end.term, restored.sessions
            )
        },
    )?;
    out.flush()?;
    Ok(0)
}

/// Does work that reads a backup, and shows how far that is.
fn reading<T>(what: &'static str, file: &Path, work: impl FnOnce() -> T) -> T {
    let size = std::fs::metadata(file).ok().filter(std::fs::Metadata::is_file).map(|file| file.len());
    let of = size.map(|size| format!(" of {}", size >> 20)).unwrap_or_default();
    let _progress = Progress::show(move || format!("{what}: {}{of} MiB read", READ.get() >> 20));
    work()
}

fn not_made(error: &MakeError) -> Failure {
    match error {
        MakeError::Format(error) => format_failure(error),
        MakeError::Early { .. } | MakeError::Late { .. } => Failure::usage(error.to_string()),
        MakeError::File { .. } => Failure::new(exit::CONFIG, error.to_string()),
    }
}

fn failure(error: &TakeError) -> Failure {
    let code = match error {
        TakeError::Call(error) => return connect::failure(error),
        TakeError::Directory(DirectoryError::Io { error, .. }) if error.kind() == ErrorKind::BrokenPipe => {
            return Failure::silent(exit::of_signal(libc::SIGPIPE));
        }
        TakeError::Outrun(_) | TakeError::CutShort => exit::UNAVAILABLE,
        TakeError::Terminal => exit::USAGE,
        TakeError::Exists(_) | TakeError::Busy(_) | TakeError::Empty(_) => exit::REFUSED,
        TakeError::Unverified { .. }
        | TakeError::Directory(DirectoryError::Io { .. } | DirectoryError::Forbidden { .. }) => exit::OS,
        TakeError::Directory(_) | TakeError::Shards(_) => exit::CONFIG,
    };
    Failure::new(code, error.to_string())
}

fn acknowledged_text(file: &str, taken: &Taken) -> String {
    let h = &taken.header;
    format!(
        "{file}: {} bytes, all that {} had acknowledged when this began: up to index {} of term {}, as node {} \
         has it\n\
         not in it: anything that was acknowledged after index {}",
        taken.bytes, h.name, h.end.index, h.end.term, taken.node, h.end.index
    )
}

fn taken_json(file: &str, taken: &Taken) -> serde_json::Value {
    let h = &taken.header;
    json!({
        "file": file, "bytes": taken.bytes, "cluster": h.cluster.to_string(), "name": h.name.as_str(),
        "node": taken.node.0, "index": h.end.index.0, "term": h.end.term.0,
        "snapshot": h.snapshot.map(|id| id.last.0), "blocks": h.blocks,
        "committed": h.committed.0, "taken_ms": h.taken_ms,
        "unsure": taken.unsure.iter().map(|(first, last, term)| json!({
            "first": first.0, "last": last.0, "term": term,
        })).collect::<Vec<_>>(),
        "notes": taken.notes.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

fn taken_text(file: &str, taken: &Taken) -> String {
    let h = &taken.header;
    let mut text = format!(
        "{file}: {} bytes, all that node {} of {} has: up to index {} of term {}\n\
         may be missing: anything that was acknowledged after index {} or in a later term than {}",
        taken.bytes, taken.node, h.name, h.end.index, h.end.term, h.end.index, h.end.term
    );
    if taken.unsure.is_empty() {
        text.push_str("\nall of it is known to have been committed");
    } else {
        text.push_str(&format!(
            "\nnot known to have been committed: what is after index {}; it may have been, and is in the backup",
            h.committed
        ));
        for (first, last, term) in taken.unsure.iter().take(NAMED) {
            text.push_str(&format!("\n  {first} to {last} of term {term}"));
        }
        if taken.unsure.len() > NAMED {
            text.push_str(&format!("\n  and {} blocks more", taken.unsure.len() - NAMED));
        }
    }
    for note in &taken.notes {
        text.push_str(&format!("\nnote: {note}"));
    }
    text
}

/// Makes the directory of one node of a new cluster.
pub(crate) fn restore(global: &Global, args: &RestoreArgs) -> Result<u8, Failure> {
    let spec = node::spec(&args.node)?;
    let now = wall_ms() / 1_000;
    let as_of = args.as_of.unwrap_or(now);
    let floor = Epoch(args.epoch_floor);
    let (identity, first) =
        reading("restore", &args.file, || make(&args.file, &args.node.dir, &spec, as_of, floor, now))
            .map_err(|e| not_made(&e))?;
    let mut out = Output::new(global.json);
    node::said(&mut out, &args.node, &identity)?;
    out.line(|| made_json(&first, as_of), || made_text(&first, as_of, args.epoch_floor))?;
    out.flush()?;
    Ok(0)
}

fn made_json(first: &FirstState, as_of: u64) -> serde_json::Value {
    let (r, h) = (&first.restored, &first.header);
    json!({
        "from": h.cluster.to_string(), "from_name": h.name.as_str(), "index": h.end.index.0,
        "term": h.end.term.0, "as_of": as_of, "epoch_floor": r.floor.0, "digest": format!("{:032x}", first.id.digest),
        "sessions_ended": r.sessions, "released": r.released, "quarantined": r.quarantined,
        "waits_dropped": r.waits, "ephemeral_dropped": r.values,
    })
}

fn made_text(first: &FirstState, as_of: u64, floor: u64) -> String {
    let (r, h) = (&first.restored, &first.header);
    let floor = if floor > 0 { format!(" --epoch-floor {floor}") } else { String::new() };
    format!(
        "restored from {} (cluster {}), up to index {} of term {}; what it acknowledged after that is not here\n\
         every new grant has an epoch above {}\n\
         {} sessions ended, {} keys released, {} waits and {} ephemeral keys dropped\n\
         {} keys stay in quarantine; `palisade describe KEY` says who held one, `report-dead` or `force-release` \
         opens it\n\
         the other nodes of this cluster need the same file and --as-of {as_of}{floor}",
        h.name,
        h.cluster,
        h.end.index,
        h.end.term,
        r.floor,
        r.sessions,
        r.released,
        r.waits,
        r.values,
        r.quarantined
    )
}
