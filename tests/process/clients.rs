//! The clients of the HTTP API, each through its driver, against real proxies and a real cluster. tests/CLIENTS.md
//! says what is shown and how a client joins.

/// Makes a test of each of these functions for each client.
macro_rules! for_each_client {
    ($($case:ident),+ $(,)?) => {$(
        mod $case {
            use crate::clients::language::Language;
            use crate::clients::scene::play;

            #[test]
            fn python_sync() {
                play(Language::PythonSync, super::$case);
            }

            #[test]
            fn python_aio() {
                play(Language::PythonAio, super::$case);
            }

            #[test]
            fn node() {
                play(Language::Node, super::$case);
            }

            #[test]
            fn go() {
                play(Language::Go, super::$case);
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
}

mod judge;
mod own;
mod replaced;
mod site;
mod storm;
mod worker;
