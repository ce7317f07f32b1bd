//! `log inspect` and `log verify`: the directory of a stopped node.

mod rescue;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use palisade_datadir::directory::{self, DirectoryError};
use palisade_datadir::inspect::{NodeView, inspect};
use palisade_datadir::shards::{lacking, shard_dirs};
use palisade_types::{Diagnostic, Explain, ShardId, Term};
use palisade_wal::{HardView, Note, RecoverError, SegmentView, ShardView, SnapshotView};
use serde::Serialize;

use crate::args::Global;
use crate::exit::{self, Failure};
use crate::output::row::{merged, rows};
use crate::output::{Output, remark};

#[derive(Args, Debug)]
pub(crate) struct DirArgs {
    /// The node's data directory.
    pub(crate) dir: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct LogArgs {
    #[command(subcommand)]
    pub(crate) verb: LogVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum LogVerb {
    /// List the node's files, and show what the next start would do with them.
    ///
    /// The exit status is 1 if the node would need a repair from the other nodes, and 78 if the node would refuse to
    /// start.
    Inspect(DirArgs),
    /// Read every file and check it for damage.
    ///
    /// The exit status is 0 if nothing needs repair. The status is 1 if the next start would repair damage (locally or
    /// from the other nodes), or if a file that is not currently needed is damaged. The status is 78 if the node would
    /// refuse to start.
    Verify(DirArgs),
    /// Confirm that the directory is not an old copy, so that the other nodes admit it.
    ///
    /// Use this command if the other nodes report that this node "cannot prove" its start number. That happens after a
    /// crash loop under release 0.1.2 or earlier. Also use it if the node's original directory was refused as an old
    /// copy by mistake. The command does not change the log.
    ///
    /// Never vouch for a directory that came from a file backup or a disk snapshot. The cluster could lose writes.
    Vouch(DirArgs),
    /// Let a node start again that stopped because a restore has replaced its cluster.
    ///
    /// Use this command if the restore was only a drill or a mistake. Stop the restored cluster and its clients first,
    /// because the node ignores that cluster from then on.
    ///
    /// If a resource has seen a fence of the restored cluster, the resource rejects all holders of this cluster. In that
    /// case, restore this cluster's data instead.
    Reinstate(DirArgs),
    /// Give up an unreadable last write, so that the node stops waiting for a lost node.
    ///
    /// Use this command only if `palisade status` says that the cluster is waiting for a node, and that node or its
    /// data is permanently lost. Stop each waiting node, run the command on it, and start it again. Then replace the
    /// lost node.
    ///
    /// If a power cut interrupted the write, nothing is lost. If the disk damaged the write later, the cluster may lose
    /// acknowledged changes, and may grant the locks and fences in that write a second time.
    DropTail(DropTailArgs),
}

#[derive(Args, Debug)]
pub(crate) struct DropTailArgs {
    /// The node's data directory.
    pub(crate) dir: PathBuf,
    /// Give up the write. Without this option, the command only shows the write, and exits with status 1.
    #[arg(long)]
    pub(crate) force: bool,
}

/// The lines of `--json` that are only a few plain values.
#[derive(Serialize)]
#[serde(untagged)]
enum Record<'a> {
    Kind { record: &'a str },
    HardState { shard: u32, term: u64, vote: Option<u32>, generation: u64, copies_whole: bool },
    Start { shard: u32, refused: bool, snapshot: u64, log_begins_behind: u64, last: u64 },
    Refusal { shard: u32, refused: bool, why: String },
    Repair { shard: u32, refused: bool, repair: String },
    Wrong { refused: bool, what: &'a str, r#do: &'a str },
    Text { shard: u32, text: &'a str },
}

/// Adds the field `record`, which says what a line describes.
fn record(record: &str, fields: Record<'_>) -> impl Serialize {
    merged(Record::Kind { record }, fields)
}

fn refused(error: DirectoryError) -> Failure {
    Failure::new(exit::CONFIG, error)
}

/// Shows, checks or rescues a directory.
pub(crate) fn run(global: &Global, args: &LogArgs) -> Result<u8, Failure> {
    let (at, verifies) = match &args.verb {
        LogVerb::Inspect(at) => (at, false),
        LogVerb::Verify(at) => (at, true),
        LogVerb::Vouch(at) => return rescue::vouch(global, &at.dir),
        LogVerb::Reinstate(at) => return rescue::reinstate(global, &at.dir),
        LogVerb::DropTail(at) => return rescue::drop_tail(global, &at.dir, at.force),
    };
    let mut dirs = Vec::new();
    // What is wrong with the identity of the only shard, its own inspection says.
    if let Some(identity) = directory::peek_identity(&at.dir).ok().filter(|identity| identity.shards > 1) {
        let shards = shard_dirs(&at.dir).map_err(refused)?;
        if let Some(text) = lacking(&at.dir, &identity, &shards) {
            remark(text.context("warning"));
        }
        dirs.extend(shards.into_iter().map(|shard| shard.dir));
    } else {
        dirs.push(at.dir.clone());
    }
    let (mut views, mut verdict) = (Vec::new(), None);
    for dir in &dirs {
        views.push(inspect(dir).map_err(refused)?);
        verdict = verdict.or(palisade_datadir::refused::verdict(dir).map_err(refused)?);
    }
    let verdict = verdict.or(palisade_datadir::superseded::verdict(&at.dir).map_err(refused)?);
    let (mut out, mut code) = (Output::new(global.json), 0);
    for view in &views {
        code = code.max(if verifies { verify(&mut out, view)? } else { show(&mut out, view)? });
    }
    if let Some(why) = verdict {
        if !verifies {
            out.flush()?;
            return Err(Failure::new(exit::CONFIG, why.context("a start is refused")));
        }
        let (what, todo) = (why.message(), &why.hints().join(". "));
        out.line(record("wrong", Record::Wrong { refused: true, what, r#do: todo }), || {
            format!("{what}\n  {todo}")
        })?;
        code = exit::CONFIG;
    }
    if code == 0 && verifies {
        out.line(Record::Kind { record: "ok" }, || "everything was read and is intact".to_owned())?;
    }
    out.flush()?;
    Ok(code)
}

rows! {
    struct NodeJson(view: &NodeView) {
        record: &'static str = "node",
        node: u32 = view.identity.node.0,
        name: String = view.identity.cluster_name.to_string(),
        /// The format ID, which a new cluster shares if it is formatted with the same options. This is not the cluster
        /// ID.
        cluster: String = view.identity.cluster.to_string(),
        incarnation: String = view.identity.incarnation.to_string(),
        shards: u32 = view.identity.shards,
        voters: Vec<u32> = view.identity.voters.iter().map(|voter| voter.0).collect(),
        boots: Option<u64> = view.boot.as_ref().ok().map(|boot| boot.boots),
        members_met: usize = view.boot.as_ref().map_or(0, |boot| boot.members.len()),
    }
}

fn show(out: &mut Output, view: &NodeView) -> Result<u8, Failure> {
    let row = NodeJson::new(view);
    let boots = row.boots.map_or("an unreadable number of".to_owned(), |boots| boots.to_string());
    out.line(&row, || {
        format!(
            "node {} of {} (cluster {}, incarnation {}): {boots} starts, {} members met",
            row.node, row.name, row.cluster, row.incarnation, row.members_met
        )
    })?;
    let mut code = 0;
    for (shard, view) in &view.shards {
        code = code.max(show_shard(out, *shard, view)?);
    }
    Ok(code)
}

fn show_shard(out: &mut Output, shard: ShardId, view: &ShardView) -> Result<u8, Failure> {
    match &view.hard_state {
        &Ok(HardView { ref state, generation, incomplete }) => {
            let (term, vote) = (state.term.0, state.vote.map(|node| node.0));
            let row = Record::HardState { shard: shard.0, term, vote, generation, copies_whole: !incomplete };
            let vote = vote.map_or("nobody".to_owned(), |node| format!("node {node}"));
            let copies = if incomplete { ", one copy is incomplete" } else { "" };
            out.line(record("hard_state", row), || {
                format!("shard {shard}: term {term}, vote for {vote}, written {generation} times{copies}")
            })?;
        }
        Err(fault) => say(out, "fault", shard, &fault.to_string())?,
    }
    for snapshot in &view.snapshots {
        out.line(SnapshotJson::new(shard, snapshot), || snapshot_line(snapshot))?;
    }
    for segment in &view.segments {
        out.line(SegmentJson::new(shard, segment), || segment_line(segment))?;
    }
    match &view.start {
        Ok(start) => {
            for note in &start.notes {
                say(out, "note", shard, &note.to_string())?;
            }
            if let Some(repair) = &view.repair {
                say(out, "repair", shard, &format!("in repair: {repair}"))?;
            }
            let (snapshot, last) = (start.snapshot.map_or(0, |id| id.last.0), start.tail.last().0);
            let from = match snapshot {
                0 => "without a snapshot".to_owned(),
                index => format!("from the snapshot at {index}"),
            };
            let base = start.base.index;
            let row =
                Record::Start { shard: shard.0, refused: false, snapshot, log_begins_behind: base.0, last };
            out.line(record("start", row), || {
                format!("a start continues {from}; the log holds {} to {last}", base.next())
            })?;
            Ok(0)
        }
        Err(fault) => {
            let Some(repair) = &view.repair else {
                let row = Record::Refusal { shard: shard.0, refused: true, why: fault.to_string() };
                out.line(record("start", row), || format!("a start is refused: {fault}"))?;
                return Ok(exit::CONFIG);
            };
            let row = Record::Repair { shard: shard.0, refused: false, repair: repair.to_string() };
            out.line(record("start", row), || {
                format!("a start begins a repair from the other members: {repair}")
            })?;
            Ok(exit::REFUSED)
        }
    }
}

fn say(out: &mut Output, kind: &str, shard: ShardId, text: &str) -> Result<(), Failure> {
    out.line(record(kind, Record::Text { shard: shard.0, text }), || format!("{kind}: {text}"))
}

rows! {
    struct SnapshotJson(shard: ShardId, view: &SnapshotView) {
        record: &'static str = "snapshot",
        shard: u32 = shard.0,
        file: String = view.file.clone(),
        last: Option<u64> = view.id.map(|id| id.last.0),
        term: Option<u64> = view.id.map(|id| id.term.0),
        bytes: Option<u64> = view.id.map(|id| id.bytes),
        chunks: Option<u32> = view.id.map(|id| id.chunks),
        digest: Option<String> = view.id.map(|id| format!("{:032x}", id.digest)),
        first_segment: Option<u64> = view.segment,
        readable: bool = view.whole.is_ok(),
        why: Option<String> = view.whole.as_ref().err().map(ToString::to_string),
    }
}

fn snapshot_line(view: &SnapshotView) -> String {
    let state = match &view.whole {
        Ok(()) => "whole".to_owned(),
        Err(fault) => fault.to_string(),
    };
    match view.id {
        Some(id) => format!(
            "{}: up to {} of term {}, {} bytes in {} chunks, digest {:032x}: {state}",
            view.file, id.last, id.term, id.bytes, id.chunks, id.digest
        ),
        None => state,
    }
}

rows! {
    struct SegmentJson(shard: ShardId, view: &SegmentView) {
        record: &'static str = "segment",
        shard: u32 = shard.0,
        file: String = view.file.clone(),
        number: u64 = view.number,
        salt: Option<String> = view.salt.map(|salt| format!("{salt:032x}")),
        made_by_a_start: bool = view.opening,
        bytes: u64 = view.bytes,
        used: u64 = view.used,
        first_batch: u64 = view.first_batch,
        batches: u64 = view.batches,
        seals: u64 = view.seals,
        durable_upto: u64 = view.durable_upto,
        blocks: u64 = view.blocks,
        first: u64 = view.first.0,
        last: u64 = view.last.0,
        terms: Vec<u64> = view.terms.iter().map(|term| term.0).collect(),
        fault: Option<String> = view.fault.as_ref().map(Diagnostic::to_string),
    }
}

fn segment_line(view: &SegmentView) -> String {
    let fault = view.fault.as_ref().map(|f| format!(": {f}")).unwrap_or_default();
    if view.batches == 0 {
        return format!("{}: no batches in {} bytes{fault}", view.file, view.bytes);
    }
    let terms: Vec<String> = view.terms.iter().map(Term::to_string).collect();
    let what = match view.first.0 {
        0 => "no commands".to_owned(),
        first => format!("{first} to {} in {} blocks, terms {}", view.last, view.blocks, terms.join(" ")),
    };
    format!(
        "{}: batches {} to {} ({} seals), {what}; {} of {} bytes used{fault}",
        view.file,
        view.first_batch,
        view.first_batch + view.batches - 1,
        view.seals,
        view.used,
        view.bytes
    )
}

/// Says everything that is wrong, with what to do. Returns the exit status.
fn verify(out: &mut Output, view: &NodeView) -> Result<u8, Failure> {
    let mut code = 0;
    let mut wrong = |out: &mut Output, severity: u8, what: String, todo: &str| {
        code = code.max(severity);
        let what = match view.shards.first().filter(|_| view.identity.shards > 1) {
            Some((shard, _)) => format!("shard {shard}: {what}"),
            None => what,
        };
        let row = Record::Wrong { refused: severity == exit::CONFIG, what: &what, r#do: todo };
        out.line(record("wrong", row), || format!("{what}\n  {todo}"))
    };
    if view.identity_damaged {
        wrong(out, exit::REFUSED, "IDENTITY: a copy is unreadable".into(), MENDED)?;
    }
    match &view.boot {
        Err(fault) => wrong(out, exit::CONFIG, fault.to_string(), REPLACE)?,
        Ok(boot) if boot.incomplete => {
            wrong(out, exit::REFUSED, "BOOT: a copy is unreadable or unfinished".into(), MENDED)?;
        }
        Ok(_) => {}
    }
    for (_, shard) in &view.shards {
        match &shard.start {
            Err(fault) => match &shard.repair {
                Some(repair) => wrong(out, exit::REFUSED, repair.to_string(), REPAIRED)?,
                None => wrong(out, exit::CONFIG, fault.to_string(), what_to_do(fault))?,
            },
            Ok(start) => {
                if let Some(repair) = &shard.repair {
                    wrong(out, exit::REFUSED, repair.to_string(), REPAIRED)?;
                }
                for note in start.notes.iter().filter(|n| !is_trace_of_a_crash(n)) {
                    let todo = if shard.repair.is_some() { REPAIRED } else { MENDED };
                    wrong(out, exit::REFUSED, note.to_string(), todo)?;
                }
                let noted = |fault: &RecoverError| {
                    start.notes.iter().any(|n| matches!(n, Note::SnapshotDamaged { fault: f } if f == fault))
                };
                for snapshot in &shard.snapshots {
                    if let Err(fault) = &snapshot.whole
                        && !noted(fault)
                    {
                        wrong(out, exit::REFUSED, fault.to_string(), SPARE)?;
                    }
                }
            }
        }
    }
    Ok(code)
}

const MENDED: &str = "start the node, which fixes this automatically. If there was no crash or power cut, \
    check the disk";
const REPAIRED: &str = "start the node, and check its disk. The other members repair the node if a majority \
    of the cluster is intact. Otherwise, `palisade status` says what to do";
const SPARE: &str = "a newer snapshot is in use, and the next snapshot removes this one. Check the disk";
const REPLACE: &str = "leave the directory unchanged, and replace this node under a new ID";

fn what_to_do(fault: &RecoverError) -> &'static str {
    match fault {
        RecoverError::Newer { .. } => {
            "start the node with the version that wrote these files, or with a later version"
        }
        RecoverError::Foreign { .. } | RecoverError::Missing { .. } | RecoverError::Hole { .. } => {
            "put this node's files back where they were. If they are lost, replace the node under a new ID"
        }
        RecoverError::Source(_) => "make sure that the disk can be read, then verify again",
        RecoverError::Damaged { .. } | RecoverError::GenerationLost { .. } => REPLACE,
    }
}

/// What a crash leaves in the normal course of things, and what is not ours.
fn is_trace_of_a_crash(note: &Note) -> bool {
    matches!(
        note,
        Note::TornTail { .. }
            | Note::Unfinished { .. }
            | Note::Leftover { .. }
            | Note::Unknown { .. }
            | Note::Restarted { .. }
    )
}
