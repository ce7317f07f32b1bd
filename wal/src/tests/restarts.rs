//! Any number of kills and starts leaves a directory that its peers accept.

use palisade_types::{Mutant, Start, StartNonce};

use super::*;

#[test]
fn a_killed_process_leaves_no_tail_in_doubt() {
    let leaves_doubt = |mutants, end: fn(&mut SimDisk, &mut Rng)| {
        (0..300).any(|seed| {
            let mut rng = Rng::new(seed);
            let mut run = Run::start_with(formatted(), WalConfig { mutants, ..config(seed) });
            for _ in 0..rng.between(1, 6) {
                run.settle();
                run.append(1, rng.between(1, 20_000) as usize);
            }
            run.begin();
            end(&mut run.disk, &mut rng);
            run.recovered().repair.is_some()
        })
    };
    assert!(!leaves_doubt(Mutants::NONE, SimDisk::kill));
    assert!(leaves_doubt(Mutants::NONE, SimDisk::crash));
    assert!(leaves_doubt(Mutants::only(Mutant::MarkBeforeBatch), SimDisk::kill));
}

/// A `BOOT` file, and the starts that a peer may have on record.
struct Directory {
    disk: SimDisk,
    rng: Rng,
    shown: Vec<Start>,
}

impl Directory {
    fn new(seed: u64) -> Directory {
        let mut disk = SimDisk::new();
        disk.put(BOOT_FILE, &boot_file(&identity(), &[]));
        Directory { disk, rng: Rng::new(seed), shown: Vec::new() }
    }

    fn bytes(&self) -> Vec<u8> {
        self.disk.read(BOOT_FILE).unwrap()
    }

    fn write(&mut self, writes: BootWrites, cuts_per_mille: u64) -> Option<()> {
        for (at, page) in writes {
            self.disk.begin(DiskOp::Write {
                id: OpId(1),
                file: BOOT_FILE.into(),
                parts: vec![(at, vec![page])],
            });
            if self.rng.per_mille(cuts_per_mille) {
                self.disk.crash(&mut self.rng);
                return None;
            }
            self.disk.complete(OpId(1)).unwrap();
        }
        Some(())
    }

    fn start(&mut self, mutants: Mutants, cuts_per_mille: u64) -> Option<Lineage> {
        let nonce = StartNonce(self.rng.next_u64().into());
        let (boot, writes) = begin_start(&identity(), &self.bytes(), nonce, mutants).unwrap();
        self.write(writes, cuts_per_mille)?;
        self.shown.extend(boot.slots.value().starts.present());
        Some(boot.lineage)
    }

    fn restart(&mut self, times: u32, mutants: Mutants, cuts_per_mille: u64) {
        (0..times).for_each(|_| drop(self.start(mutants, cuts_per_mille)));
    }

    fn proves_all(&mut self) -> bool {
        let lineage = self.start(Mutants::NONE, 0).unwrap();
        self.shown.iter().all(|start| lineage.answer(*start) == Some(*start))
    }
}

const FORGETFUL: Mutants = Mutants::only(Mutant::ForgetOldStarts);

#[test]
fn every_start_is_remembered_through_power_cuts() {
    for seed in 0..5 {
        let mut dir = Directory::new(seed);
        dir.restart(1_000, Mutants::NONE, 300);
        assert!(dir.proves_all() && dir.bytes().len() > SLOTS_BYTES + 2 * PAGE, "seed {seed}");
        dir.restart(70, FORGETFUL, 0);
        assert!(!dir.proves_all());
    }
}

#[test]
fn a_start_repairs_a_damaged_page_of_old_starts() {
    let mut dir = Directory::new(1);
    dir.restart(400, Mutants::NONE, 0);
    for at in (SLOTS_BYTES..dir.bytes().len()).step_by(PAGE) {
        dir.disk.flip(BOOT_FILE, (at as u64 + 60) * 8);
        assert!(dir.proves_all(), "at {at}");
    }
}

#[test]
fn the_operator_vouches_only_for_the_starts_that_are_forgotten_by_then() {
    let mut dir = Directory::new(1);
    dir.restart(50, FORGETFUL, 0);
    assert!(!dir.proves_all());
    let (forgotten, writes) = vouch_for_starts(&identity(), &dir.bytes()).unwrap();
    assert_eq!(forgotten, 18);
    dir.write(writes, 0);
    dir.restart(100, Mutants::NONE, 0);
    assert!(dir.proves_all());
    let foreign = Start { number: 19, nonce: StartNonce(1) };
    assert_eq!(dir.start(Mutants::NONE, 0).unwrap().answer(foreign), Some(dir.shown[18]));
    dir.restart(70, FORGETFUL, 0);
    assert!(!dir.proves_all());
}

#[test]
fn a_page_of_old_starts_has_the_documented_layout() {
    let mut dir = Directory::new(1);
    dir.restart(33, Mutants::NONE, 0);
    let bytes = dir.bytes();
    let (page, copy) = bytes[SLOTS_BYTES..].split_at(PAGE);
    assert_eq!((&page[..8], page), (&b"PSTA\x01\0\0\0"[..], copy));
    let fields =
        [&32u32.to_le_bytes()[..], &1u64.to_le_bytes(), &dir.shown[0].nonce.0.to_le_bytes()].concat();
    assert!(page[48..].starts_with(&fields));
}
