//! `backup`: of a running cluster, or of a stopped node.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::Args;
use palisade_backup::take::{
    OfflineOptions, SetAside, ShardsError, TakeError, Taken, TakenShards, back_up_cluster, back_up_node,
    salvage_running,
};
use palisade_backup::tally::{READ, WRITTEN};
use palisade_datadir::directory::DirectoryError;
use palisade_os::stdio;
use palisade_types::{Diagnostic, Explain, LogIndex, SHARDS_MAX};
use palisade_wal::BackupHeader;

use super::each_shard::named;
use crate::args::Global;
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::progress::Progress;
use crate::output::row::{self, Brief, in_shard, merged, rows};
use crate::output::{self, Output, remark};

/// How many blocks are named that were not known to be committed.
const NAMED: usize = 20;

/// Describes what was written to a file.
type Text = fn(&str, &Taken) -> String;

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// Back up the data directory of a stopped node, instead of a running cluster.
    ///
    /// The data directory is not changed. The output shows which changes may be missing from the backup.
    ///
    /// With several shards, FILE can be an earlier backup of the same cluster. The command then adds the shards that
    /// are missing from that backup. With --force, the command also replaces each shard for which this node has newer
    /// data.
    #[arg(long, value_name = "DIR")]
    pub(crate) offline: Option<PathBuf>,
    /// Back up what one node still has, instead of failing.
    ///
    /// With --offline, that is the data before any damage, even in a directory that is marked as outdated. Otherwise it
    /// is the data of the running node that --endpoints names, even if the cluster has no leader.
    ///
    /// The backup can then lack changes that the cluster has acknowledged. Use this option only if no intact node is left.
    #[arg(long, conflicts_with = "verify")]
    pub(crate) salvage: bool,
    /// Overwrite FILE if it exists.
    ///
    /// An earlier backup of another cluster, or with data that the new backup lacks, is not deleted. The command renames
    /// that backup to FILE.kept-N, except when --offline adds to a directory.
    #[arg(long)]
    pub(crate) force: bool,
    /// Verify the backup in FILE, instead of creating a backup.
    ///
    /// The command reads and replays the whole backup, as a restore would. It does not need a cluster, and writes
    /// nothing. The exit status is 78 if the backup cannot be restored.
    #[arg(long, conflicts_with_all = ["offline", "force"])]
    pub(crate) verify: bool,
    /// With --verify, check a restore into this many shards, and list the writes that would then fail.
    #[arg(long, value_name = "N", requires = "verify", conflicts_with_all = ["offline", "force"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    pub(crate) shards: Option<u32>,
    /// The backup file, or `-` for stdout.
    ///
    /// The file is created so that only its owner can read it. With several shards, FILE is a directory that
    /// contains one file per shard. FILE can also be a pipe or a device, which gets all shards in one stream.
    pub(crate) file: PathBuf,
}

/// Writes what the cluster has acknowledged into a file; or what a stopped node has, and then says what may be
/// missing.
pub(crate) async fn backup(global: &Global, args: &BackupArgs) -> Result<u8, Failure> {
    if args.verify {
        return super::restore::verify(global, &args.file, args.shards);
    }
    let progress = Progress::show(|| match (WRITTEN.get(), READ.get()) {
        (written, 0) => format!("backup: {} MiB written", written >> 20),
        (written, read) => format!("backup: {} of {} MiB verified", read.min(written) >> 20, written >> 20),
    });
    let taken = take(global, args).await;
    drop(progress);
    let text: Text = match args.offline {
        Some(_) if args.salvage => |file, taken| taken_text(file, taken, "the intact data"),
        Some(_) => |file, taken| taken_text(file, taken, "all data"),
        None if args.salvage => |file, taken| taken_text(file, taken, "the applied data"),
        None => acknowledged_text,
    };
    let all = taken?;
    all.warnings.iter().for_each(|warning| remark(warning.context("warning")));
    if let Some(SetAside { path, why, .. }) = &all.set_aside {
        remark(
            format!("warning: the earlier backup was renamed to {}, because {why}", path.display())
                .hint("if you did not expect that, check both backups with `palisade backup --verify`"),
        );
    }
    if all.is_directory {
        return say_shards(global, &args.file, &all, text);
    }
    for (_, taken @ Taken { header, .. }) in &all.files {
        let file = if taken.to_stdout { "stdout".to_owned() } else { args.file.display().to_string() };
        let row = in_shard(TakenJson::new(&file, taken, &all), header.shard, header.shards);
        let text =
            text(&if header.shards > 1 { format!("{file}, shard {}", header.shard) } else { file }, taken);
        match taken.to_stdout {
            true => stdio::say(if global.json { row::json(row) } else { text }),
            false => output::print(global, row, text)?,
        }
    }
    Ok(0)
}

async fn take(global: &Global, args: &BackupArgs) -> Result<TakenShards, Failure> {
    let BackupArgs { file, force, .. } = args;
    let taken = match &args.offline {
        Some(dir) => {
            let mut options = OfflineOptions::default();
            (options.force, options.salvage) = (*force, args.salvage);
            back_up_node(dir, file, options)
        }
        None => {
            let client = connect::client(global)?;
            // That needs no cluster to be told.
            if !force && file.is_file() && file.read_link().is_err() && file != Path::new("-") {
                return Err(failure(&TakeError::Exists(file.clone())));
            }
            match args.salvage {
                true => salvage_running(&client, file, *force).await,
                false => back_up_cluster(&client, file, *force).await,
            }
        }
    };
    taken.map_err(|error| match &error {
        ShardsError::Damaged { .. } => Failure::new(exit::CONFIG, error),
        ShardsError::Take(error) => failure(error),
        _ => Failure::new(exit::REFUSED, error),
    })
}

/// A line for each file that was written, and one for the whole.
fn say_shards(global: &Global, dir: &Path, taken: &TakenShards, text: Text) -> Result<u8, Failure> {
    let mut out = Output::new(global.json);
    for (file, one) in &taken.files {
        let file = file.display().to_string();
        let row = merged(TakenJson::new(&file, one, taken), Brief::Shard { shard: one.header.shard.0 });
        out.line(row, || text(&file, one))?;
    }
    let TakenShards { kept, behind, missing, .. } = taken;
    let dir = dir.display().to_string();
    let mut whole = match missing.is_empty() {
        true => format!("{dir}: has a file for every shard"),
        false => format!(
            "{dir}: cannot be restored yet: run the same command on a node that has {}",
            named(missing)
        ),
    };
    if !kept.is_empty() {
        whole += &format!(
            "\nkept the existing backup of {}, which already has all of this node's data",
            named(kept)
        );
    }
    let [kept, late, missing] = [kept, behind, missing].map(|all| all.iter().map(|shard| shard.0).collect());
    out.line(Brief::BackupDir { dir: &dir, kept, behind: late, missing }, || whole)?;
    out.flush()?;
    if behind.is_empty() {
        return Ok(0);
    }
    let why = format!("this node has newer data for {} than the backup in {dir}", named(behind))
        .hint("retry with --force, which replaces only the outdated files");
    Err(Failure::new(exit::REFUSED, why))
}

fn failure(error: &TakeError) -> Failure {
    let code = match error {
        TakeError::Call(error) => return connect::failure(error),
        TakeError::Directory(DirectoryError::Io { error, .. }) if error.kind() == ErrorKind::BrokenPipe => {
            return Failure::silent(exit::of_signal(libc::SIGPIPE));
        }
        TakeError::Outrun(_) | TakeError::CutShort | TakeError::Apart => exit::UNAVAILABLE,
        TakeError::Terminal | TakeError::Shards(_) => exit::USAGE,
        TakeError::Exists(_) | TakeError::Busy(_) | TakeError::Empty(_) => exit::REFUSED,
        TakeError::Unverified { .. } | TakeError::Directory(DirectoryError::Io { .. }) => exit::OS,
        TakeError::Directory(_) | TakeError::Outdated(_) => exit::CONFIG,
    };
    Failure::new(code, error)
}

fn acknowledged_text(file: &str, taken: &Taken) -> String {
    let h = &taken.header;
    format!(
        "{file}: {} bytes, with everything that cluster {} had acknowledged when the backup began (up to \
         index {} of term {}, read from node {})\n\
         not in it: anything that was acknowledged after index {}",
        taken.bytes, h.name, h.end.index, h.end.term, taken.node, h.end.index
    )
}

rows! {
    struct TakenJson(file: &str, taken: &Taken, all: &TakenShards) {
        bytes: u64 = taken.bytes,
        node: u32 = taken.node.0,
        snapshot: Option<u64> = taken.header.snapshot.map(|id| id.last.0),
        blocks: u64 = taken.header.blocks,
        committed: u64 = taken.header.committed.0,
        unsure: Vec<BlockJson> = taken.unsure.iter().map(|it| BlockJson::new(it.0, it.1, it.2)).collect(),
        notes: Vec<String> = taken.notes.iter().map(ToString::to_string).collect(),
        warnings: Vec<String> = all.warnings.iter().map(Diagnostic::to_string).collect(),
        ?earlier_renamed_to: Option<String> = all.set_aside.as_ref().map(|it| it.path.display().to_string()),
        ..backup: BackupJson = BackupJson::new(file, &taken.header),
    }

    pub(super) struct BackupJson(file: &str, header: &BackupHeader) {
        file: String = file.to_owned(),
        /// The format ID, which a new cluster shares if it is formatted with the same options. This is not the cluster
        /// ID.
        cluster: String = header.cluster.to_string(),
        name: String = header.name.to_string(),
        index: u64 = header.end.index.0,
        term: u64 = header.end.term.0,
        taken_ms: u64 = header.taken_ms,
    }

    struct BlockJson(first: LogIndex, last: LogIndex, term: u64) {
        first: u64 = first.0,
        last: u64 = last.0,
        term: u64 = term,
    }
}

fn taken_text(file: &str, taken: &Taken, what: &str) -> String {
    let h = &taken.header;
    let mut text = format!(
        "{file}: {} bytes, with {what} of node {} of cluster {} (up to index {} of term {})\n\
         may be missing: anything that was acknowledged after index {} or in a later term than {}",
        taken.bytes, taken.node, h.name, h.end.index, h.end.term, h.end.index, h.end.term
    );
    if taken.unsure.is_empty() {
        text.push_str("\nall entries in the backup are known to be committed");
    } else {
        text.push_str(&format!(
            "\nthe backup includes entries after index {} that may be uncommitted",
            h.committed
        ));
        for (first, last, term) in taken.unsure.iter().take(NAMED) {
            text.push_str(&format!("\n  {first} to {last} of term {term}"));
        }
        if taken.unsure.len() > NAMED {
            text.push_str(&format!("\n  and {} more blocks", taken.unsure.len() - NAMED));
        }
    }
    for note in &taken.notes {
        text.push_str(&format!("\nnote: {note}"));
    }
    text
}
