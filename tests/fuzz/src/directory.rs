//! A node's directory: identity, boot record, hard state, segments, snapshot files and the marker of a repair.
//!
//! A directory is large and mostly zeros, so an input is not its bytes. The first byte chooses a directory that the
//! log's writer has made, and each four bytes after it are one edit.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use palisade_types::block::Seal;
use palisade_types::{
    BlockBuilder, ClusterId, ClusterLimits, Edge, HardState, Incarnation, LogIndex, Mutants, NodeId,
    STARTS_MAX, ShardId, StartNonce, Term, Time,
};
use palisade_wal::{
    BOOT_FILE, DATA_START, DiskOp, IDENTITY_FILE, Identity, OpId, PAGE, Preparation, Recovered, Scrub,
    SimDisk, Source, Wal, WalConfig, begin_start, format_files, identity_file_of, inspect_shard,
    prepare_shard, read_identity, read_snapshot, reseed_steps, scrub_files,
};

use crate::checksums::{length_at, seal, seal_blocks};
use crate::name;

const SHARD: ShardId = ShardId(0);
const BATCH_HEADER: usize = 168;
const CHUNK_HEADER: usize = 76;
const EDITS_MAX: usize = 16;

/// Returns whether `BOOT` is readable.
fn count_start(disk: &mut SimDisk, identity: &Identity) -> bool {
    let begin = |bytes: Vec<u8>| begin_start(identity, &bytes, StartNonce(7), Mutants::NONE);
    let Ok(Ok((boot, writes))) = disk.read(BOOT_FILE).map(begin) else { return false };
    let present = boot.slots.value().starts.present().expect("a start");
    assert_eq!(boot.lineage.answer(present), Some(present));
    let parts = writes.into_iter().map(|(at, page)| (at, vec![page])).collect();
    disk.begin(DiskOp::Write { id: OpId(0), file: BOOT_FILE.to_owned(), parts });
    disk.complete(OpId(0)).is_ok()
}

/// A running log.
struct Node {
    disk: SimDisk,
    wal: Wal,
    end: Edge,
    term: Term,
    persist: u64,
}

impl Node {
    fn start(disk: SimDisk, identity: &Identity, found: Recovered) -> Node {
        let (segment_bytes, batch_bytes_max) = (DATA_START + 2 * PAGE as u64, PAGE);
        let config = WalConfig { segment_bytes, batch_bytes_max, ..WalConfig::new(identity, SHARD, 1) };
        let end = found.blocks.last().map_or(found.base, |block| block.edge());
        let wal = Wal::open(config, found.tail, Time::ZERO);
        let mut node = Node { disk, wal, end, term: found.hard_state.term.max(Term(1)), persist: 0 };
        node.settle();
        node
    }

    fn settle(&mut self) {
        let now = Time::ZERO + Duration::from_millis(self.persist);
        while let Some(op) = self.wal.poll_op(now) {
            let id = op.id();
            self.disk.begin(op);
            self.wal.on_done(now, id, self.disk.complete(id)).expect("the disk does not fail");
        }
    }

    /// Appends a block after an edge, which counts as committed.
    fn append_after(&mut self, edge: Edge) {
        let mut builder = BlockBuilder::new();
        builder.push(|out| out.extend_from_slice(b"command"));
        let (term, first, prev_chain) = (self.term, edge.index.next(), edge.chain);
        let block = builder.seal(Seal { shard: SHARD, term, first, clock_ms: 0, prev_chain });
        (self.end, self.persist) = (block.edge(), self.persist + 1);
        let hard = HardState { term, vote: None, commit: LogIndex(0) };
        self.wal.append(self.persist, Some(hard), Some(edge.index), vec![block], edge.index);
        self.settle();
    }

    fn grow(&mut self, blocks: usize) {
        (0..blocks).for_each(|_| self.append_after(self.end));
    }

    fn snapshot(&mut self, edge: Edge) {
        self.wal.snapshot_begin(edge.index, edge.term, edge.chain, edge.clock_ms);
        self.wal.snapshot_push(Bytes::from_static(b"state"));
        self.wal.snapshot_finish();
        self.settle();
        self.wal.take_snapshot_end();
    }
}

fn perform(disk: &mut SimDisk, ops: Vec<DiskOp>) {
    for op in ops {
        let id = op.id();
        disk.begin(op);
        disk.complete(id).expect("a step of a repair can be performed");
    }
}

/// What a start does before it opens the log. `None` if it refuses the directory.
fn prepare(disk: &mut SimDisk, identity: &Identity) -> Option<Recovered> {
    for _ in 0..8 {
        match prepare_shard(disk, identity, SHARD, Mutants::NONE).ok()? {
            Preparation::Ready(found) => return Some(*found),
            Preparation::Steps { ops, .. } => perform(disk, ops),
        }
    }
    panic!("the preparation does not end");
}

/// A directory, with the file and offset of each page that holds a record.
struct Directory {
    disk: SimDisk,
    pages: Vec<(String, u64)>,
}

/// The stages in the life of one node.
static DIRECTORIES: LazyLock<Vec<Directory>> = LazyLock::new(|| {
    let identity = Identity {
        cluster: ClusterId(7),
        cluster_name: name("test"),
        node: NodeId(2),
        incarnation: Incarnation(9),
        shards: 1,
        voters: (1..=3).map(NodeId).collect(),
        limits: ClusterLimits::default(),
    };
    let restart = |mut disk: SimDisk| {
        let found = prepare(&mut disk, &identity).expect("a valid directory");
        Node::start(disk, &identity, found)
    };
    let mut disk = SimDisk::new();
    format_files(&identity).iter().for_each(|(file, bytes)| disk.put(file, bytes));
    // Enough starts for a page of old ones.
    (0..=STARTS_MAX).for_each(|_| assert!(count_start(&mut disk, &identity)));
    let mut node = restart(disk);
    node.grow(1);
    let edge = node.end;
    node.grow(1);
    node.term = Term(2);
    node.append_after(edge);
    node = restart(node.disk);
    node.grow(1);
    let mut stages = vec![node.disk.clone()];
    node.wal.reuse_segments();
    for _ in 0..2 {
        node.grow(4);
        node.snapshot(node.end);
        node.wal.compact(LogIndex(u64::MAX));
    }
    node.grow(2);
    stages.push(node.disk.clone());
    // A snapshot from the leader replaces the log.
    node.end.index = LogIndex(40);
    node.snapshot(node.end);
    node.persist += 1;
    node.wal.install(node.persist, node.wal.snapshot().expect("a snapshot"));
    node.grow(1);
    stages.push(node.disk.clone());
    let steps = reseed_steps(&node.disk, &identity, SHARD, "a test").expect("a valid directory");
    perform(&mut node.disk, steps);
    stages.push(node.disk.clone());
    node = restart(node.disk);
    node.grow(1);
    stages.push(node.disk);
    stages.into_iter().map(Directory::new).collect()
});

impl Directory {
    fn new(disk: SimDisk) -> Directory {
        let mut pages = Vec::new();
        for file in disk.files().into_iter().filter(|file| !file.contains("/damaged-")) {
            let bytes = disk.read(&file).expect("a listed file");
            let used = (0..bytes.len()).step_by(PAGE).filter(|at| bytes[*at] != 0);
            pages.extend(used.map(|at| (file.clone(), at as u64)));
        }
        Directory { disk, pages }
    }

    fn edit(&self, disk: &mut SimDisk, [kind, page, at, value]: [u8; 4]) {
        let place = |page: u8| &self.pages[usize::from(page) % self.pages.len()];
        let (file, offset) = place(page);
        // Some files hold each page twice, and a change of one copy is ignored or refused.
        let copies = if kind & 0x80 == 0 { 1 } else { 2 };
        for offset in (0..copies).map(|copy| offset + copy * PAGE as u64) {
            let Some(mut bytes) = read_page(disk, file, offset) else { return };
            let (byte, word) = (usize::from(at), usize::from(at & !3));
            match kind % 16 {
                0..4 => bytes[byte] = value,
                4..8 => bytes[word] = bytes[word].wrapping_add(value % 5).wrapping_sub(2),
                8..12 => bytes[word..word + 8].fill(if value % 2 == 0 { 0 } else { 0xff }),
                12 => bytes.fill(0),
                13 => bytes = read_page(disk, &place(at).0, place(at).1).unwrap_or(bytes),
                14 => return disk.cut(file, offset + u64::from(at)),
                _ => return disk.remove(file),
            }
            seal_page(&mut bytes);
            disk.overwrite(file, offset, &bytes);
        }
    }
}

fn read_page(disk: &SimDisk, file: &str, offset: u64) -> Option<Vec<u8>> {
    disk.read_part(file, offset, PAGE).ok().filter(|page| page.len() == PAGE)
}

fn seal_page(page: &mut [u8]) -> Option<()> {
    match &page[..4] {
        [0, ..] => {}
        b"PBAT" => {
            let end = PAGE.min(BATCH_HEADER + length_at(page, 152)?);
            seal_blocks(&mut page[BATCH_HEADER..end]);
            let crc = crc32fast::hash(&page[BATCH_HEADER..end]);
            page[160..164].copy_from_slice(&crc.to_le_bytes());
            seal(&mut page[..BATCH_HEADER], BATCH_HEADER - 4);
        }
        b"PCHK" => seal(page.get_mut(..CHUNK_HEADER + length_at(page, 68)?)?, CHUNK_HEADER - 4),
        _ => seal(page, PAGE - 4),
    }
    Some(())
}

/// Each directory, with edits that change nothing but give a mutator bytes to work on.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let edit = |page: usize| [0x84, page as u8, 48 + 8 * (page % 16) as u8, 2];
    let seed = |stage: usize, page| [&[stage as u8][..], &edit(page), &edit(page + 7)].concat();
    let stages = DIRECTORIES.iter().enumerate();
    stages.flat_map(|(stage, it)| (0..it.pages.len()).map(move |page| seed(stage, page))).collect()
}

/// A start refuses the directory, or finds a log without gaps. The next start also finds what was appended to it.
pub(crate) fn start(input: &[u8]) -> bool {
    let Some((stage, edits)) = input.split_first() else { return false };
    let directory = &DIRECTORIES[usize::from(*stage) % DIRECTORIES.len()];
    let mut disk = directory.disk.clone();
    edits.as_chunks().0.iter().take(EDITS_MAX).for_each(|edit| directory.edit(&mut disk, *edit));

    let Ok(Ok(read)) = disk.read(IDENTITY_FILE).map(|bytes| read_identity(&bytes)) else { return false };
    let identity = read.identity;
    let again = read_identity(&identity_file_of(&identity, read.shard)).expect("an identity");
    assert_eq!((&again.identity, again.shard), (&identity, read.shard));
    let has_boot = count_start(&mut disk, &identity);
    let _ = inspect_shard(&disk, &identity, SHARD);
    let mut scrub = Scrub::new(&identity, SHARD);
    scrub_files(&disk, SHARD).iter().flatten().for_each(|file| drop(scrub.look(&disk, file)));

    let Some(found) = prepare(&mut disk, &identity).filter(|_| has_boot) else { return false };
    let mut end = found.base;
    for block in &found.blocks {
        assert!((block.first(), block.prev_chain()) == (end.index.next(), end.chain));
        end = block.edge();
    }
    assert!(end.index == found.tail.last() && end.term <= found.hard_state.term);
    assert!(found.hard_state.commit <= end.index, "committed blocks are lost");
    if let Some(id) = found.snapshot {
        assert!((found.base.index..=end.index).contains(&id.last));
        read_snapshot(&disk, &identity, SHARD, id, |_| ()).expect("the snapshot that a start has chosen");
    }
    let mut node = Node::start(disk, &identity, found);
    node.grow(1);
    let next = prepare(&mut node.disk, &identity).expect("a start after a start");
    assert_eq!(next.blocks.last().map(|block| block.edge()), Some(node.end));
    true
}
