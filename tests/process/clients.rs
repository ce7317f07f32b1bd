//! The clients of the HTTP API, each through its driver, against real proxies and a real cluster. tests/CLIENTS.md
//! says what is shown and how a client joins.

/// Makes a test of each of these functions for each client. They get as many shards as `PALISADE_TEST_SHARDS` says, unless they
/// name a number.
macro_rules! for_each_client {
    ($($case:ident),+ $(,)?) => {
        for_each_client!(shards = crate::support::shards(); $($case),+);
    };
    (shards = $shards:expr; $($case:ident),+ $(,)?) => {$(
        mod $case {
            use crate::clients::language::Language;
            use crate::clients::scene::play;

            #[test]
            fn python_sync() {
                play(Language::PythonSync, $shards, super::$case);
            }

            #[test]
            fn python_aio() {
                play(Language::PythonAio, $shards, super::$case);
            }

            #[test]
            fn node() {
                play(Language::Node, $shards, super::$case);
            }

            #[test]
            fn go() {
                play(Language::Go, $shards, super::$case);
            }
        }
    )+};
}

mod driver;
mod http;
mod language;
mod meddler;
mod scene;
mod stage;
mod weather;

mod cases {
    mod ends;
    mod keys;
    mod leases;
    mod locks;
    mod proxies;
    mod repeats;
    mod waits;
    mod with_shards;
}

mod judge;
mod own;
mod replaced;
mod site;
mod storm;
mod worker;
