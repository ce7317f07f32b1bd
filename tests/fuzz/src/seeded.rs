//! The bounded run of `cargo optimized`: the same mutations of the seeds every time.

use std::panic::catch_unwind;

use palisade_types::Rng;

use crate::{TARGETS, Target};

fn mutate(rng: &mut Rng, input: &mut Vec<u8>, other: &[u8]) {
    let mut below = |bound: usize| rng.below(bound as u64) as usize;
    let at = below(input.len());
    let end = input.len().min(at + (1 << below(4)));
    match below(8) {
        _ if input.is_empty() => input.push(below(256) as u8),
        0 => input[at] ^= 1 << below(8),
        1 => input[at] = input[at].wrapping_add([1, 0xff][below(2)]),
        2 => input[at] = below(256) as u8,
        3 => input[at] = input[below(input.len())],
        4 => input[at..end].fill([0, 0xff][below(2)]),
        5 => drop(input.drain(at..end)),
        6 => drop(input.splice(at..at, (at..end).map(|_| below(256) as u8))),
        _ => drop(input.splice(at.., other[below(other.len())..].iter().copied())),
    }
}

fn survives(name: &str, runs: u32) {
    let target = Target::named(name);
    let seeds = (target.seeds)();
    let run = |input: &[u8]| {
        catch_unwind(|| target.run(input))
            .unwrap_or_else(|_| panic!("the input was {:x}", bytes::Bytes::copy_from_slice(input)))
    };
    for (number, seed) in seeds.iter().enumerate() {
        assert!(run(seed), "seed {number} is refused");
    }
    let (mut rng, mut accepted) = (Rng::new(1), 0);
    for _ in 0..runs {
        let [seed, other] = [(); 2].map(|()| &seeds[rng.below(seeds.len() as u64) as usize]);
        let mut input = seed.clone();
        (0..rng.between(1, 3)).for_each(|_| mutate(&mut rng, &mut input, other));
        accepted += u32::from(run(&input) && input != *seed);
    }
    // Few would be accepted if the target did not repair the checksums.
    assert!((runs / 100..runs - runs / 100).contains(&accepted), "{accepted} of {runs} were accepted");
}

macro_rules! tests {
    ($($name:ident: $runs:expr),*) => {
        $(#[test]
        fn $name() {
            survives(stringify!($name), $runs);
        })*
        const _: () = assert!([$($runs),*].len() == TARGETS.len(), "every target has a test");
    };
}

tests! {
    frames: 3_000, message: 30_000, peer: 10_000, commands: 1_000,
    snapshot: 2_000, directory: 500, backup: 1_000, history: 3_000, keeper: 3_000, text: 10_000
}
