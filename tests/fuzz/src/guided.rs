//! One target under libFuzzer. `tests/fuzz/run` names the target and its corpus folder.

use std::sync::LazyLock;
use std::{env, fs};

use crate::Target;

static TARGET: LazyLock<&Target> =
    LazyLock::new(|| Target::named(&env::var("FUZZ_TARGET").unwrap_or_default()));

fn write_seeds() {
    let seeds = (TARGET.seeds)();
    let Ok(corpus) = env::var("FUZZ_CORPUS") else { return };
    for (number, seed) in seeds.iter().enumerate() {
        fs::write(format!("{corpus}/seed-{number}"), seed).expect("the corpus folder is writable");
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    TARGET.run(input);
});
