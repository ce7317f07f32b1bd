//! The clients of the HTTP API, each through its driver, against real proxies and a real cluster. tests/CLIENTS.md
//! says what is shown and how a client joins.

/// Makes a test for each client.
///
/// - `a, b`: of these functions of a scene, with as many shards as `PALISADE_TEST_SHARDS` says.
/// - `shards = 4; a, b`: the same with this number of shards.
/// - `uncrowded; ...`: either of these for cases that `PALISADE_TEST_BATCHES` leaves alone, because they make their own
///   batches, pass by the meddler, or have no call that a batch can carry and other cases lack.
/// - `knows_callers; a, b`: uncrowded, and only for the clients that can tell which thread or task is calling.
/// - `a = function`: of a function of the language.
macro_rules! for_each_client {
    ($($case:ident),+ $(,)?) => {
        for_each_client!(shards = crate::support::shards(); $($case),+);
    };
    (shards = $shards:expr; $($case:ident),+ $(,)?) => {$(
        for_each_client!($case = |language| crate::clients::scene::play(language, $shards, $case));
    )+};
    (uncrowded; $($case:ident),+ $(,)?) => {
        for_each_client!(uncrowded; shards = crate::support::shards(); $($case),+);
    };
    (uncrowded; shards = $shards:expr; $($case:ident),+ $(,)?) => {$(
        for_each_client!($case = |language| $case(&Scene::new(Some(language), $shards)));
    )+};
    (knows_callers; $($case:ident),+ $(,)?) => {$(
        for_each_client!(@module $case = |language| $case(&Scene::new(Some(language), crate::support::shards())); [];
            python_sync PythonSync, python_aio PythonAio, java Java);
    )+};
    ($(#[$attribute:meta])* $case:ident = $run:expr $(,)?) => {
        for_each_client!(@module $case = $run; [$(#[$attribute])*];
            python_sync PythonSync, python_aio PythonAio, node Node, go Go, java Java);
    };
    (@module $case:ident = $run:expr; $attributes:tt; $($name:ident $language:ident),+) => {
        mod $case {
            use super::*;
            use crate::clients::language::Language;

            fn run(language: Language) {
                let case: fn(Language) = $run;
                if language.is_ready() {
                    case(language);
                }
            }

            $(for_each_client!(@test $attributes $name $language);)+
        }
    };
    (@test [$(#[$attribute:meta])*] $name:ident $language:ident) => {
        #[test]
        $(#[$attribute])*
        fn $name() {
            run(Language::$language);
        }
    };
}

mod alone;
mod balancer;
mod crowd;
mod driver;
mod http;
mod language;
mod lies;
mod meddler;
mod rust;
mod scene;
mod stage;
mod standby;
mod weather;

mod cases {
    mod answers;
    mod batches;
    mod clusters;
    mod ends;
    mod explained;
    mod features;
    mod keys;
    mod leases;
    mod locks;
    mod outages;
    mod proxies;
    mod queues;
    mod repeats;
    mod waits;
    mod with_shards;
    mod writes;
}

/// Cases that are the same with any number of shards, and take their time.
mod operations {
    mod balancers;
    mod restore;
    mod routes;
    mod tls;
    mod trust;
}

mod contract;
mod deploys;
mod judge;
mod own;
mod released;
mod replaced;
mod site;
mod storm;
mod worker;
