//! All starts of a directory. The boot record has room for the last few, and older ones move to pages after the slots
//! of `BOOT`.
//!
//! No start can be forgotten: a node that dies after sending a hello does not know whether the peer has recorded that
//! start, and the peer may stay away for any number of further starts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::{CompactSort, Mutant, Mutants, STARTS_MAX, Start, StartNonce, Starts};

use crate::boot::{BootRecord, read_boot};
use crate::error::RecoverError;
use crate::identity::Identity;
use crate::page::{self, Owner, PAGE, WHOLE_NODE};
use crate::slots::{SLOTS_BYTES, Slots};

const MAGIC: [u8; 4] = *b"PSTA";
const STARTS_PER_PAGE: usize = 160;
/// In place of a nonce: the operator vouches for this start and all earlier ones.
const VOUCHED: StartNonce = StartNonce(0);

/// Pages of `BOOT` with their offsets. Each must be synced before the next is written.
pub type BootWrites = Vec<(u64, Bytes)>;

/// What `BOOT` holds once a start has been counted.
#[derive(Clone, Debug)]
pub struct Boot {
    pub slots: Slots<BootRecord>,
    pub lineage: Lineage,
}

/// The starts that a directory remembers, without a gap up to the present start.
#[derive(Clone, Debug)]
pub struct Lineage {
    /// The nonces of this start and of all earlier starts are lost. 0 if none is lost.
    forgotten: u64,
    nonces: Vec<StartNonce>,
    is_vouched: bool,
}

impl Lineage {
    fn new(archive: &Archive, recent: &Starts) -> Lineage {
        let archived: BTreeMap<u64, StartNonce> = archive.starts().map(|it| (it.number, it.nonce)).collect();
        let nonce_of = |number| recent.nonce_of(number).or_else(|| archived.get(&number).copied());
        let mut nonces: Vec<StartNonce> =
            (1..=recent.number).rev().map_while(nonce_of).take_while(|nonce| *nonce != VOUCHED).collect();
        nonces.reverse();
        let forgotten = recent.number - nonces.len() as u64;
        Lineage { forgotten, nonces, is_vouched: archived.get(&forgotten) == Some(&VOUCHED) }
    }

    /// This directory's own start with the number of a peer's record. The two differ if the directory is a copy.
    pub fn answer(&self, record: Start) -> Option<Start> {
        if record.number <= self.forgotten {
            return self.is_vouched.then_some(record);
        }
        let position = usize::try_from(record.number - self.forgotten - 1).ok()?;
        Some(Start { number: record.number, nonce: *self.nonces.get(position)? })
    }

    /// The oldest start that has an answer. Its number is 0 if the operator has vouched for the forgotten starts.
    pub fn oldest(&self) -> Option<Start> {
        let number = if self.is_vouched { 0 } else { self.forgotten.checked_add(1)? };
        self.answer(Start { number, ..Start::default() })
    }
}

/// Counts a start in the `BOOT` file with these bytes. The node must send nothing until the writes are durable.
///
/// # Errors
/// See [`Slots::read`].
pub fn begin_start(
    identity: &Identity,
    bytes: &[u8],
    nonce: StartNonce,
    mutants: Mutants,
) -> Result<(Boot, BootWrites), RecoverError> {
    let mut slots = read_boot(identity, bytes)?;
    let (mut record, mut writes) = (slots.value().clone(), Vec::new());
    if slots.is_incomplete() {
        writes.extend(store(&mut slots, record.clone()));
    }
    let mut archive = Archive::read(identity, bytes);
    if !mutants.has(Mutant::ForgetOldStarts) {
        archive.save_before_overflow(&record.starts);
    }
    writes.extend(archive.writes(bytes));
    record.starts.begin(nonce);
    let lineage = Lineage::new(&archive, &record.starts);
    writes.extend(store(&mut slots, record));
    Ok((Boot { slots, lineage }, writes))
}

/// Records the operator's word that this directory made the starts that it has forgotten. Returns their number.
///
/// # Errors
/// See [`Slots::read`].
pub fn vouch_for_starts(identity: &Identity, bytes: &[u8]) -> Result<(u64, BootWrites), RecoverError> {
    let slots = read_boot(identity, bytes)?;
    let mut archive = Archive::read(identity, bytes);
    let Lineage { forgotten, is_vouched, .. } = Lineage::new(&archive, &slots.value().starts);
    if forgotten > 0 && !is_vouched {
        archive.push(Start { number: forgotten, nonce: VOUCHED });
    }
    Ok((forgotten, archive.writes(bytes)))
}

fn store(slots: &mut Slots<BootRecord>, record: BootRecord) -> [(u64, Bytes); 2] {
    let staged = slots.stage(record);
    let copies = staged.copies.clone();
    slots.commit(staged);
    copies
}

/// The pages after the slots. Each is stored twice, and starts are only ever added to the last.
struct Archive {
    owner: Owner,
    pages: Vec<Vec<Start>>,
}

impl Archive {
    fn read(identity: &Identity, bytes: &[u8]) -> Archive {
        let mut archive = Archive { owner: identity.owner(WHOLE_NODE), pages: Vec::new() };
        for at in (SLOTS_BYTES..bytes.len()).step_by(2 * PAGE) {
            let [_, better] = archive.copies(bytes, at);
            archive.pages.push(archive.decode(bytes, better).unwrap_or_default());
        }
        archive
    }

    /// The offsets of a page's two copies. The unreadable or shorter copy is first.
    fn copies(&self, bytes: &[u8], at: usize) -> [usize; 2] {
        let mut copies = [at, at + PAGE];
        copies.compact_sort_by_key(|at| self.decode(bytes, *at).map(|starts| starts.len()));
        copies
    }

    fn decode(&self, bytes: &[u8], at: usize) -> Option<Vec<Start>> {
        let mut r = page::open(bytes, at, MAGIC).ok().filter(|page| page.owner == self.owner)?.fields;
        let count = r.u32().ok().filter(|count| *count as usize <= STARTS_PER_PAGE)?;
        (0..count).map(|_| Some(Start { number: r.u64().ok()?, nonce: StartNonce(r.u128().ok()?) })).collect()
    }

    fn starts(&self) -> impl Iterator<Item = &Start> {
        self.pages.iter().flatten()
    }

    fn push(&mut self, start: Start) {
        match self.pages.last_mut() {
            Some(page) if page.len() < STARTS_PER_PAGE => page.push(start),
            _ => self.pages.push([start].into()),
        }
    }

    /// Saves all recent starts when the next start would drop an unsaved one, so most starts write nothing here.
    fn save_before_overflow(&mut self, recent: &Starts) {
        let Some(oldest) = recent.number.checked_sub(STARTS_MAX as u64 - 1) else { return };
        if recent.nonces.len() == STARTS_MAX && self.starts().all(|start| start.number != oldest) {
            for (number, &nonce) in (oldest..=recent.number).zip(&recent.nonces) {
                self.push(Start { number, nonce });
            }
        }
    }

    /// Brings the file up to date, and repairs damaged copies. The better copy is overwritten last.
    fn writes(&self, bytes: &[u8]) -> BootWrites {
        let mut writes = Vec::new();
        for (at, starts) in (SLOTS_BYTES..).step_by(2 * PAGE).zip(&self.pages) {
            let page = Bytes::from(page::seal(MAGIC, 0, &self.owner, |w| {
                w.u32(starts.len() as u32);
                for start in starts {
                    w.u64(start.number);
                    w.u128(start.nonce.0);
                }
            }));
            let is_stale = |at: &usize| bytes.get(*at..at + PAGE) != Some(&page[..]);
            writes.extend(
                self.copies(bytes, at).into_iter().filter(is_stale).map(|at| (at as u64, page.clone())),
            );
        }
        writes
    }
}
