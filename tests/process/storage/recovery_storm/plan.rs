//! The steps of the operator, and their order for a seed.

use palisade_types::Rng;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Backup(Way),
    /// All nodes are lost, and the last good backup is restored.
    LoseAll(Leases),
    /// Two nodes are lost, and the survivor's data is restored on the same hosts.
    LoseMajority(Leases),
    /// Clients use a restored cluster, and then the operator stops that cluster and restores again.
    Redo(Leases, FirstFile),
    /// All disks are lost, the hosts form an empty cluster, and the nightly backup runs before anybody restores.
    FormEmpty(Leases),
    /// Two hosts are out of reach, and the survivor's data is restored on the survivor and two new hosts.
    Move(Leases),
    /// The two hosts that [`Step::Move`] left behind start again.
    BootOldHosts,
    /// A node starts from an old copy of its volume, while the other nodes run.
    CopyAmongAll,
    /// The copy's only peer was cut off, and knows in only one shard that the copy is old.
    CopyWithOneWitness,
}

/// How a backup is taken. `Forced` means with `--force`, onto the name of the nightly backup.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    Running,
    RunningForced,
    Piped,
    Offline,
    OfflineForced,
}

/// What the operator restores before redoing the restore.
#[derive(Clone, Copy, Debug)]
pub(super) enum FirstFile {
    Older,
    Same,
}

/// How the leases of the old cluster end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Leases {
    /// The restore on one host waits for them, and the clients keep running.
    Awaited,
    /// The clients drop their locks, and all hosts use `--no-wait`.
    Dropped,
}

pub(super) fn pick<T: Clone>(among: &[T], random: &mut Rng) -> T {
    among[random.below(among.len() as u64) as usize].clone()
}

pub(super) fn shuffled<T, const N: usize>(mut all: [T; N], random: &mut Rng) -> [T; N] {
    shuffle(&mut all, random);
    all
}

fn shuffle<T>(all: &mut [T], random: &mut Rng) {
    (1..all.len()).for_each(|last| all.swap(last, random.between(0, last as u64) as usize));
}

/// Five consecutive values of `turn` give every kind of recovery.
pub(super) fn plan(shards: u32, turn: u64, random: &mut Rng) -> Vec<Step> {
    let [usual, plain, redone] = [(); 3].map(|()| pick(&[Leases::Awaited, Leases::Dropped], random));
    let first = pick(&[FirstFile::Older, FirstFile::Older, FirstFile::Same], random);
    let copies = [Step::CopyAmongAll, Step::CopyWithOneWitness];
    // Every seed has the two mishaps that have granted a fence twice.
    let mut steps = vec![
        Step::Redo(redone, first),
        if shards > 1 { Step::CopyWithOneWitness } else { pick(&copies, random) },
    ];
    let mut recoveries = vec![
        Step::LoseAll(usual),
        Step::LoseMajority(usual),
        Step::Redo(plain, FirstFile::Older),
        Step::FormEmpty(usual),
        Step::Move(usual),
    ];
    steps.push(recoveries.remove((turn % 5) as usize));
    steps.push(pick(&recoveries, random));
    let ways = [Way::Running, Way::RunningForced, Way::Piped, Way::Offline, Way::OfflineForced];
    steps.extend(&shuffled(ways.map(Step::Backup), random)[..3]);
    if random.per_mille(300) {
        steps.push(Step::CopyAmongAll);
    }
    shuffle(&mut steps, random);
    // The old hosts may boot after further restores.
    if let Some(at) = steps.iter().position(|step| matches!(step, Step::Move(_))) {
        steps.insert(random.between(at as u64 + 1, steps.len() as u64) as usize, Step::BootOldHosts);
    }
    steps
}
