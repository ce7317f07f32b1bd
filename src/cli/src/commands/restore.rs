//! `restore`, and `backup --verify`, which does the same and writes nothing.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use palisade_backup::replaced::Replaced;
use palisade_backup::restore::{self, MakeError, Prepared, Start};
use palisade_backup::tally::READ;
use palisade_backup::wait::Wait;
use palisade_datadir::directory::{DirectoryError, peek_identity};
use palisade_datadir::format::{FormatError, FormatSpec};
use palisade_datadir::swap::Swap;
use palisade_os::clock::wall_ms;
use palisade_shard::{Contents, FirstState, FirstStates, RestoreError, Restored, SplitWrites};
use palisade_tls::span;
use palisade_types::time::Span;
use palisade_types::{Diagnostic, Epoch, Explain};
use palisade_wal::BackupError;

use super::backup::BackupJson;
use super::each_shard::named;
use super::inherit::{SettingsArg, Source};
use super::node;
use crate::args::{FormatArgs, Global, duration};
use crate::dev::layout::format_failure;
use crate::exit::{self, Failure};
use crate::forming::shards_asked;
use crate::output::progress::Progress;
use crate::output::row::{in_shard, rows};
use crate::output::time::TimeOfDay;
use crate::output::{Output, remark};

/// Files that were taken further apart than so many milliseconds may be of different backups.
const APART_MS: u64 = 3_600_000;

#[derive(Args, Debug)]
#[command(
    mut_arg("dir", |arg| arg.help("The data directory, which must be new unless you give --keep-old"))
)]
pub(crate) struct RestoreArgs {
    /// Grant only epochs above this value.
    ///
    /// Use this option if a resource has seen a higher epoch than the restored cluster would grant. Use the same value
    /// on all nodes.
    #[arg(long, value_name = "EPOCH", default_value_t = 0)]
    pub(crate) epoch_floor: u64,
    /// Wait this long for the old cluster's leases to expire [default: the backup's limit `ttl-max`, or 1h if it has
    /// none].
    ///
    /// Use this option if `ttl-max` was raised after the backup, or if you know that all clients use a shorter TTL.
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with = "no_wait")]
    pub(crate) wait: Option<Duration>,
    /// Skip the wait for the old cluster's leases to expire.
    ///
    /// Use this option only if all clients are stopped, or if the old cluster has been down for the longest TTL that
    /// they use. Otherwise, a lock can have two holders.
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Restore into a directory that has a node's data, and keep that data in DIR/before-restore-N.
    ///
    /// The old data is moved only after the backup has been checked and written. If the command is interrupted, run it
    /// again.
    #[arg(long)]
    pub(crate) keep_old: bool,
    #[command(flatten)]
    pub(crate) settings: SettingsArg,
    /// The file or directory that `palisade backup` wrote, or `-` for stdin.
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) node: FormatArgs,
}

pub(crate) fn verify(global: &Global, backup: &Path, shards: Option<u32>) -> Result<u8, Failure> {
    let progress = reading("verify", backup);
    let first = restore::verify(backup, shards).map_err(|e| not_made(&e))?;
    drop(progress);
    warn(&first);
    let (file, mut out) = (backup.display().to_string(), Output::new(global.json));
    let cluster = first.identity.map_or("no recorded cluster ID".to_owned(), |id| format!("cluster ID {id}"));
    for (state @ FirstState { header: h, restored, .. }, contents) in
        first.of_old_shards().zip(&first.contents)
    {
        let of = if h.shards > 1 { format!("shard {} of {}", h.shard, h.name) } else { h.name.to_string() };
        let text = format!(
            "{file}: can be restored: {of} up to index {} of term {}, with {} sessions, taken {} ago ({}), \
             {cluster}, {} lasting keys, {} jobs, {} lock records",
            h.end.index,
            h.end.term,
            restored.sessions,
            span(wall_ms().saturating_sub(h.taken_ms) / 1_000),
            TimeOfDay::of_seconds(h.taken_ms / 1_000).local(),
            contents.lasting_keys,
            contents.jobs,
            contents.locks
        );
        out.line(in_shard(VerifiedJson::new(&file, state, contents, &first), h.shard, h.shards), || text)?;
    }
    out.flush()?;
    Ok(0)
}

rows! {
    struct VerifiedJson(file: &str, state: &FirstState, contents: &Contents, all: &FirstStates) {
        sessions: u64 = state.restored.sessions,
        longest_ttl_ms: u32 = all.longest_ttl_ms,
        settings: Option<String> = all.settings.clone(),
        /// The cluster ID, or null if the backup has none.
        identity: Option<String> = all.identity.map(|id| id.to_string()),
        lasting_keys: u64 = contents.lasting_keys,
        jobs: u64 = contents.jobs,
        locks: u64 = contents.locks,
        ?split_writes: Option<u64> = adds_shards(all).then_some(all.split_writes.count),
        ..backup: BackupJson = BackupJson::new(file, &state.header),
    }
}

/// Makes the directory of one node of a new cluster.
pub(crate) fn restore(global: &Global, args: &RestoreArgs) -> Result<u8, Failure> {
    node::act_for_node(&args.node.dir)?;
    let spec = node::spec(&args.node)?;
    let start = Start { epoch_floor: Epoch(args.epoch_floor), shards: shards_asked(args.node.shards)? };
    let given = args.settings.read()?;
    if let (true, Ok(file), Ok(dir)) = (args.keep_old, args.file.canonicalize(), args.node.dir.canonicalize())
        && file.starts_with(dir)
    {
        return Err(Failure::usage(
            format!("{} is inside the data directory, whose contents would be moved", args.file.display())
                .hint("keep the backup elsewhere, or give `-` and send it to stdin"),
        ));
    }
    let mut progress = Some(reading("restore", &args.file));
    let wait = |assumed: Duration| {
        let ttl = args.wait.unwrap_or(assumed);
        if !args.no_wait && !ttl.is_zero() {
            drop(progress.take());
            wait_for_old_leases(ttl, assumed);
        }
    };
    let unusable = |error: DirectoryError| format_failure(&error.into());
    let swap = args.keep_old.then(|| Swap::begin(&args.node.dir)).transpose().map_err(unusable)?;
    let prepared = Prepared::read(&args.file, &spec, start).map_err(|e| not_made(&e))?;
    let total = total(prepared.states());
    if swap.is_some() {
        warn_of_other_node(&args.node.dir, &spec);
        check_fences_rise(&args.node.dir, prepared.states())?;
    }
    let dir = swap.as_ref().map_or_else(|| args.node.dir.clone(), Swap::stage);
    let made = prepared.write(&dir, wait);
    drop(progress);
    let (identity, first) = made.map_err(|e| not_made(&e))?;
    say_kept(&swap.map_or(Ok(Vec::new()), Swap::finish).map_err(unusable)?);
    warn(&first);
    given.unwrap_or_else(|| Source::of("the backup", first.settings.as_deref())).hand_to(&args.node.dir)?;
    let mut out = Output::new(global.json);
    node::said(&mut out, &args.node, &identity)?;
    out.line(RestoredJson::new(&first, &total), || made_text(&first, &total, start))?;
    out.flush()?;
    if args.epoch_floor > 0 {
        remark("existing backups do not record this --epoch-floor".hint(
            "back up the new cluster when it is running. To restore an older backup, give the option again",
        ));
    }
    remark(
        "the restored cluster has a new ID, which `palisade status` will show. Gates accept only the old \
         cluster's holders until you give them the new ID"
            .hint(
                "stop all gates before you start the nodes. Then update --cluster and PALISADE_CLUSTER_ID, \
                 and restart `palisade audit --follow` without --from",
            ),
    );
    remark("every protected resource refuses the restored cluster until it adopts the new ID".hint(
        "run `SELECT palisade_adopt('ID')` on PostgreSQL, `CALL palisade_adopt('ID')` on MySQL, \
             `INSERT INTO palisade_adopt VALUES ('ID')` on SQLite, and `palisade gate --dir DIR --adopt ID` \
             for a stopped gate",
    ));
    Ok(0)
}

/// An older backup does not know that the epochs have moved ahead of the date, but the old data does.
fn check_fences_rise(dir: &Path, new: &FirstStates) -> Result<(), Failure> {
    let Replaced { ahead, unreadable } = Replaced::compare(dir, new);
    // This is no reason to refuse, because a restore is the remedy for damage.
    for old in unreadable {
        remark(
            format!("warning: cannot read the epochs of the old data in {}", old.display())
                .hint("if a restore since this backup has used --epoch-floor, give that option again"),
        );
    }
    let Some((needed, old)) = ahead else { return Ok(()) };
    Err(Failure::new(
        exit::CONFIG,
        format!(
            "the old data in {} is further ahead of the date than the backup, so the restored cluster would \
             grant lower fences than the old one. Nothing was changed",
            old.display()
        )
        .hint(format!(
            "restore all nodes with --epoch-floor {needed}, including those that are already restored"
        ))
        .hint(format!(
            "if no resource has seen those fences, you can move the old data out of {} instead",
            dir.display()
        )),
    ))
}

/// A node that has replaced a member has a higher number than its position in the list of peers.
fn warn_of_other_node(dir: &Path, spec: &FormatSpec) {
    let Ok(old) = peek_identity(dir) else { return };
    if old.cluster_name != spec.cluster || (old.is_founder() && old.node != spec.node) {
        remark(
            format!(
                "warning: {} belongs to node {} of {}, but is being restored as node {} of {}",
                dir.display(),
                old.node,
                old.cluster_name,
                spec.node,
                spec.cluster
            )
            .hint(
                "if that is a mistake, correct --node and --cluster, or their variables, \
                 and run the restore again",
            ),
        );
    }
}

fn say_kept(kept: &[PathBuf]) {
    let Some((oldest, later)) = kept.split_first() else { return };
    let later: String = later
        .iter()
        .map(|dir| format!(", and what a later restore replaced is in {}", dir.display()))
        .collect();
    remark(format!("the old data is in {}{later}", oldest.display()).hint(
        "copy back any certificates and keys that are stored there, and delete the rest \
         when you no longer need it",
    ));
}

fn wait_for_old_leases(ttl: Duration, assumed: Duration) {
    if ttl < assumed {
        remark(format!(
            "warning: --wait is shorter than {}, the longest TTL that the old cluster allowed",
            Span::from(assumed)
        ));
    }
    remark(
        format!(
            "waiting {}, so that no client of the old cluster still relies on a lock. All old nodes \
             must already be stopped",
            Span::from(ttl)
        )
        .hint("meanwhile, restore the other nodes from the same backup")
        .hint("if all clients are stopped, or the old cluster has been down for that long, use --no-wait"),
    );
    let wait = Wait::begin(ttl);
    let _progress = Progress::show(move || format!("restore: {} s left to wait", wait.left().as_secs()));
    wait.sleep();
}

/// Shows how much of a backup has been read.
fn reading(what: &'static str, file: &Path) -> Progress {
    let size = std::fs::metadata(file).ok().filter(std::fs::Metadata::is_file).map(|file| file.len());
    let of = size.map(|size| format!(" of {}", size >> 20)).unwrap_or_default();
    Progress::show(move || format!("{what}: {}{of} MiB read", READ.get() >> 20))
}

fn not_made(error: &MakeError) -> Failure {
    match error {
        MakeError::Format(error @ FormatError::AlreadyFormatted(_)) => {
            let hint =
                "choose a new directory, or add --keep-old to move the node's data into a subdirectory";
            Failure::new(exit::CONFIG, error.hint_instead(hint))
        }
        MakeError::Format(error) => format_failure(error),
        MakeError::File { error: RestoreError::Backup(BackupError::Damaged { offset: 0, .. }), .. } => {
            Failure::new(exit::CONFIG, error.hint("if the file is compressed or encrypted, unpack it first"))
        }
        MakeError::File { .. } => Failure::new(exit::CONFIG, error),
    }
}

/// None of these is refused: after a disaster, such files may be all that there is.
fn warn(first: &FirstStates) {
    let newest = first.of_old_shards().map(|old| old.header.taken_ms).max().unwrap_or(0);
    for FirstState { header, .. } in
        first.of_old_shards().filter(|old| newest - old.header.taken_ms > APART_MS)
    {
        remark(
            format!(
                "warning: the backup file of shard {} is {} older than the newest file",
                header.shard,
                span((newest - header.taken_ms) / 1_000)
            )
            .hint(
                "if it belongs to an earlier backup, replace it. Otherwise job slots that have run \
                 since then will run again",
            ),
        );
    }
    if !first.unlike.is_empty() {
        remark(
            format!(
                "warning: in the backup, the access policy or the limits of {} differ from those of shard \
                 0. Each key keeps the policy and limits that it had",
                named(&first.unlike)
            )
            .hint("when the new cluster is running, apply the access policy and set the limits again"),
        );
    }
    if adds_shards(first) {
        remark(split_writes_text(&first.split_writes, first.shards.len()));
    }
}

fn adds_shards(first: &FirstStates) -> bool {
    first.shards.len() > first.contents.len()
}

fn split_writes_text(
    SplitWrites { checked, count, examples, .. }: &SplitWrites,
    shards: usize,
) -> Diagnostic {
    if *count == 0 {
        return format!(
            "none of the {checked} recent writes in the backup would fail with {shards} shards. Earlier \
             writes cannot be checked"
        )
        .hint("give all keys and locks of a write the same {tag}, so that they stay in one shard");
    }
    let pairs: String = examples.iter().map(|(key, other)| format!("\n  {key:?} and {other:?}")).collect();
    format!(
        "warning: with {shards} shards, {count} of the {checked} recent writes in the backup would fail, \
         because their keys or locks are in different shards, such as:{pairs}"
    )
    .hint("give all keys and locks of a write the same {tag}. Shards cannot be removed again")
}

/// The counts of all old shards together, and the lowest of their floors.
fn total(first: &FirstStates) -> Restored {
    first.of_old_shards().skip(1).fold(first.shards[0].restored, |all, FirstState { restored: one, .. }| {
        Restored {
            floor: all.floor.min(one.floor),
            sessions: all.sessions + one.sessions,
            released: all.released + one.released,
            quarantined: all.quarantined + one.quarantined,
            waits: all.waits + one.waits,
            values: all.values + one.values,
        }
    })
}

fn same_options(start: Start) -> String {
    let floor =
        Some(start.epoch_floor.0).filter(|floor| *floor > 0).map(|floor| format!(" --epoch-floor {floor}"));
    let shards = start.shards.filter(|shards| *shards > 1).map(|shards| format!(" --shards {shards}"));
    format!("--peers{}{}", floor.unwrap_or_default(), shards.unwrap_or_default())
}

rows! {
    /// `index`, `term` and `digest` are those of shard 0.
    struct RestoredJson(first: &FirstStates, total: &Restored) {
        from: String = first.shards[0].header.cluster.to_string(),
        from_name: String = first.shards[0].header.name.to_string(),
        sessions_ended: u64 = total.sessions,
        released: u64 = total.released,
        quarantined: u64 = total.quarantined,
        waits_dropped: u64 = total.waits,
        ephemeral_dropped: u64 = total.values,
        ?shards: Option<Vec<ShardJson>> = (first.shards.len() > 1)
            .then(|| (0..).zip(&first.shards).map(|(shard, it)| ShardJson::new(shard, it)).collect()),
        ..state: StateJson = StateJson::new(&first.shards[0], total.floor),
    }

    struct ShardJson(shard: u32, state: &FirstState) {
        shard: u32 = shard,
        from_shard: u32 = state.header.shard.0,
        ..state: StateJson = StateJson::new(state, state.restored.floor),
    }

    struct StateJson(state: &FirstState, floor: Epoch) {
        index: u64 = state.header.end.index.0,
        term: u64 = state.header.end.term.0,
        epoch_floor: u64 = floor.0,
        digest: String = format!("{:032x}", state.id.digest),
    }
}

fn made_text(first: &FirstStates, r: &Restored, start: Start) -> String {
    let h = &first.shards[0].header;
    let reach = |FirstState { header: h, .. }: &FirstState| {
        let shard = if h.shards > 1 { format!("shard {} ", h.shard) } else { String::new() };
        format!("{shard}up to index {} of term {}", h.end.index, h.end.term)
    };
    let reach = first.of_old_shards().map(reach).collect::<Vec<_>>().join(", ");
    let into =
        if first.shards.len() > 1 { format!(" into {} shards", first.shards.len()) } else { String::new() };
    format!(
        "restored{into} from {} (cluster {}), {reach}; later changes are not included\n\
         {} sessions ended, {} keys released, {} waits and {} ephemeral keys dropped\n\
         {} keys stay in quarantine; `palisade describe KEY` shows who held a key, and `report-dead` or \
         `force-release` releases it\n\
         the other nodes of this cluster need the same {} and {}",
        h.name,
        h.cluster,
        r.sessions,
        r.released,
        r.waits,
        r.values,
        r.quarantined,
        if h.shards > 1 { "files" } else { "file" },
        same_options(start),
    )
}
