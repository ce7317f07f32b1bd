//! The directory of a node as each released format has it: read by every later build to the same state, and
//! left alone by an earlier one.
//!
//! `golden/` holds the files of small directories without their zeros: `file NAME LENGTH`, then lines with an offset and
//! the bytes there. There is one for each version of the cluster that brought something into them.

use palisade_machine::{Applied, Command, Machine};
use palisade_shard::{read_state, version_needed};
use palisade_types::access::{Document, Limit, Rule, Verb};
use palisade_types::{Caller, ClusterLimit, ClusterVersion, Epoch, LimitChanges, Mutants, StartNonce, Value};
use palisade_wal::{
    BOOT_FILE, DiskOp, IDENTITY_FILE, PAGE, Preparation, RecoverError, Recovered, Source, format_files,
    prepare_shard, read_boot, read_identity, reseed_steps, shard_dir,
};

use super::*;

/// Each with the version of its cluster.
const GOLDEN: [(&str, ClusterVersion); 8] = [
    (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/directory-1.txt"), ClusterVersion::MEMBERS),
    (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/directory-1-roll.txt"), ClusterVersion::ROLL_CALL),
    (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/directory-1-notes.txt"), ClusterVersion::NOTES),
    (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/directory-1-access.txt"), ClusterVersion::ACCESS),
    (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/directory-1-limits.txt"), ClusterVersion::LIMITS),
    (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/directory-1-repeats.txt"), ClusterVersion::REPEATS),
    (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/directory-1-budgets.txt"), ClusterVersion::BUDGETS),
    (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/directory-1-reserves.txt"), ClusterVersion::RESERVES),
];
const SNAPSHOT_BYTES: u64 = 3_000;

type Files = Vec<(String, Vec<u8>)>;

fn of_text(text: &str) -> (u128, Files) {
    let mut lines = text.lines();
    let digest = lines.next().and_then(|line| line.strip_prefix("digest ")).expect("a digest");
    let mut files: Files = Vec::new();
    for line in lines {
        let (first, rest) = line.split_once(' ').expect("two words");
        if first == "file" {
            let (name, len) = rest.split_once(' ').expect("name and length");
            files.push((name.to_owned(), vec![0; len.parse().expect("a length")]));
            continue;
        }
        let at: usize = first.parse().expect("an offset");
        let bytes = &mut files.last_mut().expect("a file before its bytes").1;
        for (place, pair) in rest.as_bytes().chunks(2).enumerate() {
            let pair = std::str::from_utf8(pair).expect("hexadecimal");
            bytes[at + place] = u8::from_str_radix(pair, 16).expect("hexadecimal");
        }
    }
    (u128::from_str_radix(digest, 16).expect("hexadecimal"), files)
}

fn disk_of(files: &Files) -> SimDisk {
    let mut disk = SimDisk::new();
    files.iter().for_each(|(name, bytes)| disk.put(name, bytes));
    disk
}

fn files_of(disk: &SimDisk) -> Files {
    disk.files().into_iter().map(|name| (name.clone(), disk.read(&name).expect("it is there"))).collect()
}

/// All that a node does with a directory before it changes anything.
fn open(disk: &SimDisk) -> Result<(Identity, Recovered), RecoverError> {
    let identity = read_identity(&disk.read(IDENTITY_FILE)?)?.identity;
    read_boot(&identity, &disk.read(BOOT_FILE)?)?;
    match prepare_shard(disk, &identity, SHARD, Mutants::NONE)? {
        Preparation::Ready(recovered) => Ok((identity, *recovered)),
        Preparation::Steps { why, .. } => panic!("it would be changed: {why}"),
    }
}

fn config_of(identity: &Identity) -> ShardConfig {
    let wal = WalConfig::new(identity, SHARD, 5);
    ShardConfig::new(identity.node, palisade_raft_config(identity), wal, identity.limits)
}

/// The state after everything that the log holds.
fn state(disk: &SimDisk, identity: &Identity, recovered: &Recovered) -> Machine {
    let id = recovered.snapshot.expect("a snapshot");
    let mut machine = read_state(disk, identity, &config_of(identity), id).expect("a state");
    for block in recovered.blocks.iter().filter(|block| block.first() > id.last) {
        for (place, command) in block.commands().enumerate() {
            let index = LogIndex(block.first().0 + place as u64);
            let at = Applied { index, clock_ms: block.clock_ms() };
            machine.apply(at, command, &mut Vec::new()).expect("a command");
        }
    }
    machine
}

/// Its process ends, and the next one leads.
fn start_again(node: &mut Node, supports: ClusterVersion, snapshot_bytes: u64) {
    let Node { identity, disk, .. } = &*node;
    let recovered = recover_shard(disk, identity, SHARD).expect("a whole directory");
    let mut config = config_of(identity);
    config.snapshot_bytes = snapshot_bytes;
    (config.supports, config.serves_from) = (supports, supports);
    // A block holds the time of its seal, and the pace is no part of the format. Nor is that of the ages.
    (config.block_gap, config.ages_every) = (Duration::ZERO, Duration::from_secs(60));
    config.wal.segment_bytes = 128 * 1024;
    let state = recovered.snapshot.map(|id| read_state(disk, identity, &config, id).expect("a state"));
    node.shard = Shard::new(config, recovered, state, 3, node.now).expect("a shard");
    node.lead();
}

/// A note, a slot that is done, and one that runs and is awaited. It uses five tickets.
fn run_jobs(node: &mut Node, session: SessionId, from: u64) {
    let (done, next) = (format!("done {from}"), format!("next {from}"));
    for request in [
        once::once(session, from, &done),
        once::set_note(session, from + 1, from, done.as_bytes(), false),
        once::finish(session, from + 2, from, 0),
        once::once(session, from + 3, &next),
        once::once(session, from + 4, &next),
    ] {
        assert!(!matches!(node.ask(request), Reply::Refused(_)));
    }
}

/// A document with limits, and three sessions with a lock each: a named, a delegated and a taken-over one.
fn use_names(node: &mut Node, from: u32) {
    let name = |text: &str| Name::new(text).expect("a name");
    let (conn, first) = (ConnId(from.into()), u128::from(from));
    let names = vec![name(&format!("cn:{from}")), name("token:t")];
    let caller = Caller::new(names, Some(name("10.0.0.7:5100"))).expect("few names");
    node.input(Some(Input::Identified { conn, caller: caller.with_admins(&[name("token:t")]).into() }));
    let rules = vec![
        Rule::new(&["anonymous", "token:t/*"], &[Verb::Lock, Verb::Put, Verb::Operate], &[""]),
        Rule::new(&["cn:{team}"], &[Verb::Lock], &["{team}/"]),
        Rule::new(&["token:t"], &[Verb::Delegate], &[]),
    ];
    let (mut by_name, mut by_prefix) = (Limit::default(), Limit::default());
    (by_name.who, by_name.bounds.sessions) = (vec!["*".into()], Some(from));
    (by_prefix.prefix, by_prefix.bounds.keys) = (Some(format!("{from}/")), Some(3));
    let document = Document::new(rules, vec![by_name, by_prefix]).expect("a document").into();
    let applied = node.ask_on(conn, Request::SetAccess { document, if_revision: None });
    assert!(matches!(applied, Reply::OperatorDone { .. }), "{applied:?}");
    let token = |more| SessionToken(first + more);
    for request in [
        Request::Attach { token: token(0), session: node.open(first, 0) },
        Request::OpenSession { token: token(1), ttl_ms: 0, owner: None, incarnation: None },
        Request::OpenSessionFor { name: name("token:t/a"), token: token(2), ttl_ms: 0, tags: Box::default() },
    ] {
        let (Reply::Opened { session, .. } | Reply::Attached { session, .. }) = node.ask_on(conn, request)
        else {
            panic!("no session");
        };
        let granted = node.ask_on(conn, acquire(session, 1, &format!("{from}/{session}"), Wait::No));
        assert!(matches!(granted, Reply::Granted { .. }), "{granted:?}");
    }
}

/// A lost claim, and a change of the limits by the administrator of [`use_names`].
fn lose_and_set_limits(node: &mut Node, from: u32) {
    let name = |text: &str| Name::new(text).expect("a name");
    let (session, key) = (node.open(u128::from(from) + 100, 0), format!("lost {from}"));
    let act = OperatorAct::ForceRelease { key: name(&key), epoch: Epoch(node.epoch(session, 1, &key)) };
    node.ask(Request::Operate { by: name("ops"), reason: name("golden"), act });
    let changes =
        LimitChanges::new([(ClusterLimit::Sessions, u64::from(from) * 100)]).expect("within bounds");
    let if_revision = node.shard.machine().limits().revision;
    node.ask_on(ConnId(from.into()), Request::SetLimits { changes, if_revision });
}

/// A node that has done a little of everything.
fn make(version: ClusterVersion) -> Files {
    let mut node = Node::start_with(|config| {
        config.snapshot_bytes = SNAPSHOT_BYTES;
        (config.supports, config.serves_from, config.begins_at) = (version, version, version);
    });
    let name = |text: &str| Name::new(text).expect("a name");
    let (a, b) = (node.open(1, 0), node.open(2, 60_000));
    for _ in 0..2 {
        start_again(&mut node, version, SNAPSHOT_BYTES);
        for (token, session) in [(1, a), (2, b)] {
            node.ask(Request::Attach { token: SessionToken(token), session });
        }
        assert_eq!(node.ask(Request::Renew { sessions: vec![a] }), Reply::Renewed { refused: vec![] });
    }
    if version >= ClusterVersion::NOTES {
        run_jobs(&mut node, b, 50);
    }
    if version >= ClusterVersion::ACCESS {
        use_names(&mut node, 10);
    }
    if version >= ClusterVersion::LIMITS {
        lose_and_set_limits(&mut node, 10);
    }
    for ticket in 1..30 {
        node.acquire(a, ticket, &format!("key {}", ticket % 7), Wait::No);
        node.acquire(b, ticket, &format!("key {}", ticket % 5), Wait::Forever);
        if ticket % 3 > 0 {
            node.ask(Request::Release { session: a, ticket: Ticket(ticket) });
        }
    }
    let value = Value::from(&b"here"[..]);
    node.ask(Request::Put { session: a, ticket: Ticket(40), key: name("value"), value: value.clone() });
    let campaign = |session, ticket| Request::Campaign {
        session,
        ticket: Ticket(ticket),
        key: name("election"),
        value: value.clone(),
        wait: Wait::Forever,
    };
    node.ask(campaign(a, 41));
    node.ask(campaign(b, 41));
    node.ask(Request::ClaimResource { resource: name("bucket"), key: name("key 1") });
    let act = OperatorAct::Evict { session: b };
    node.ask(Request::Operate { by: name("ops"), reason: name("golden"), act });
    if version >= ClusterVersion::NOTES {
        run_jobs(&mut node, a, 60);
    }
    assert!(node.shard.counters().snapshots_taken > 1 && node.shard.wal().is_idle());
    if version >= ClusterVersion::ACCESS {
        // These commands stay in the log behind the last snapshot.
        start_again(&mut node, version, 1 << 20);
        use_names(&mut node, 20);
    }
    if version >= ClusterVersion::LIMITS {
        lose_and_set_limits(&mut node, 20);
    }
    let mut boot = None;
    for (file, bytes) in format_files(&node.identity) {
        match &file[..] {
            BOOT_FILE => boot = Some(read_boot(&node.identity, &bytes).expect("just made")),
            IDENTITY_FILE => node.disk.put(&file, &bytes),
            _ => continue,
        }
        node.disk.put(&file, &bytes);
    }
    let boot = boot.expect("a node has one");
    let mut record = boot.value().clone();
    record.starts.begin(StartNonce(77));
    record.members = vec![(node.identity.node, node.identity.incarnation)];
    for (offset, page) in boot.stage(record).copies {
        node.disk.overwrite(BOOT_FILE, offset, &page);
    }
    files_of(&node.disk)
}

#[test]
fn the_directory_of_format_1_is_recovered_to_the_state_it_was_left_in_and_goes_on() {
    GOLDEN.into_iter().for_each(|(file, version)| goes_on(file, version));
}

/// The formats that the chunks of a directory's snapshots name.
fn chunk_formats(files: &Files) -> std::collections::BTreeSet<u8> {
    // The header of the file has the same magic, and a format of its own.
    let starts = files.iter().flat_map(|(_, bytes)| bytes.windows(5).skip(PAGE));
    starts.filter(|start| start.starts_with(b"PSNP")).map(|start| start[4]).collect()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn blocks_and_chunks_are_written_as_in_the_golden_files_and_format_2_begins_with_version_4() {
    for (&(file, version), format) in GOLDEN[1..].iter().zip([1, 2, 3, 4, 5, 6, 7]) {
        let files = make(version);
        assert_eq!(chunk_formats(&files), [format].into());
        let (_, golden) = of_text(&std::fs::read_to_string(file).expect("the golden file"));
        let recovered = |files| open(&disk_of(files)).expect("a whole directory").1;
        let blocks = recovered(&golden).blocks;
        // An empty entry begins a leadership.
        for bytes in blocks.iter().flat_map(|block| block.commands()).filter(|it| !it.is_empty()) {
            let mut written = Vec::new();
            Command::decode(bytes).expect("a command").encode(&mut written);
            assert_eq!(written, bytes, "{file} is written differently");
        }
        // The later files have jobs without offers, which no request leads to.
        if version < ClusterVersion::NOTES {
            // The id holds the digest of all chunks and the chain of all blocks. Batches are not replicated.
            let id = |files| recovered(files).snapshot.expect("a snapshot");
            assert_eq!(id(&files), id(&golden), "{file} is written differently");
        }
    }
}

fn goes_on(file: &str, version: ClusterVersion) {
    let (digest, files) = of_text(&std::fs::read_to_string(file).expect("the golden file"));
    let disk = disk_of(&files);
    let (identity, recovered) = open(&disk).expect("a whole directory");
    let machine = state(&disk, &identity, &recovered);
    assert_eq!(machine.digest(), digest, "every build makes the same state of it");
    assert_eq!(version_needed(None, &recovered.blocks).max(machine.version()), version);
    let boot = read_boot(&identity, &disk.read(BOOT_FILE).expect("there")).expect("whole");
    assert_eq!((boot.value().starts.number, boot.value().members.len()), (1, 1));
    let id = recovered.snapshot.expect("a snapshot");
    let start = read_state(&disk, &identity, &config_of(&identity), id).expect("a state");
    if version >= ClusterVersion::ACCESS {
        for (state, by) in [(&start, "cn:10"), (&machine, "cn:20")] {
            assert_eq!(
                state.access().expect("one document in the snapshot, one in the log").by.name.as_str(),
                by
            );
        }
        let owner = |token| {
            machine.owner_of(machine.session_by_token(SessionToken(token))?.session).map(Caller::to_string)
        };
        let owners: Vec<String> = (1..30).filter_map(owner).collect();
        assert_eq!(owners, ["cn:10", "cn:10", "token:t/a", "cn:20", "cn:20", "token:t/a"]);
    }
    if version >= ClusterVersion::LIMITS {
        for (state, sessions, losses) in [(&start, 1_000, 1), (&machine, 2_000, 2)] {
            let lost = state.sessions_iter().flat_map(|view| state.lost(view.session));
            assert_eq!((state.limits().rows[0].value, lost.count()), (sessions, losses));
        }
    }
    let now = Time::from_millis(1000);
    let shard = Shard::new(config_of(&identity), recovered, Some(start), 9, now).expect("a shard");
    let (replies, pushes) = (Vec::new(), Vec::new());
    let mut node = Node {
        identity,
        disk,
        shard,
        now,
        next_id: 0,
        replies,
        pushes,
        pins: vec![],
        cores: 1,
        deaf: false,
        drain: None,
    };
    node.lead();
    assert_eq!(node.shard.machine().version(), ClusterVersion::NEWEST);
    let session = node.open(3, 0);
    assert!(node.epoch(session, 1, "a new key") > 0);
}

/// The same bytes with all records of a kind said to be of a later format.
fn later(bytes: &[u8], magic: &[u8; 4]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let crc_at = if magic == b"PBAT" { 164 } else { PAGE - 4 };
    for page in bytes.chunks_mut(PAGE).filter(|page| page.starts_with(magic)) {
        page[4..6].copy_from_slice(&900_u16.to_le_bytes());
        let crc = crc32fast::hash(&page[..crc_at]);
        page[crc_at..crc_at + 4].copy_from_slice(&crc.to_le_bytes());
    }
    bytes
}

#[test]
fn a_later_format_of_any_file_is_refused_by_name_before_anything_is_changed() {
    let (_, mut files) = of_text(&std::fs::read_to_string(GOLDEN[0].0).expect("the golden file"));
    let disk = disk_of(&files);
    let (identity, _) = open(&disk).expect("a whole directory");
    let marker = reseed_steps(&disk, &identity, SHARD, "a test").expect("steps").into_iter().find_map(|op| {
        let DiskOp::Create { header, .. } = op else { return None };
        Some((format!("{}/REPAIR", shard_dir(SHARD)), header.to_vec()))
    });
    files.push(marker.expect("a marker"));
    let mut refused = std::collections::BTreeSet::new();
    for (name, bytes) in &files {
        for magic in bytes.chunks(PAGE).filter_map(|page| page.first_chunk::<4>()) {
            // Marks and chunks have the format of their file's first page.
            if !magic.starts_with(b"P") || magic == b"PMRK" || magic == b"PCHK" {
                continue;
            }
            let mut disk = disk_of(&files);
            if !name.ends_with("REPAIR") {
                disk.remove(&files.last().expect("the marker").0);
            }
            disk.put(name, &later(bytes, magic));
            let before = files_of(&disk);
            let kind = String::from_utf8_lossy(magic).into_owned();
            let Err(error) = open(&disk) else { panic!("{name}: {kind} of a later format is read") };
            assert_eq!(error, RecoverError::Newer { file: name.clone(), format: 900 }, "{kind}");
            assert!(files_of(&disk) == before);
            refused.insert(kind);
        }
    }
    assert_eq!(refused.len(), 7, "{refused:?}: pages of every kind, batches, and the marker of a repair");
}
