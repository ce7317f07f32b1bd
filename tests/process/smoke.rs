//! The tests of real processes that a plain `cargo test` runs: a sample of `main.rs`, under the same names, that needs
//! no root, and no programs but those of a base system.
#![allow(dead_code, unused_imports, reason = "main.rs uses the other helpers of these files")]

mod support;

mod cli {
    pub(crate) mod readme;
}

mod cluster {
    pub(crate) mod kill;
    mod transfer;
}

mod fencing {
    mod gate;
    mod zombie;
}

mod jobs {
    mod once;
}

mod keys {
    mod reads;
    mod set;
    mod watch;
}

mod locks {
    mod modes;
    mod notes;
    mod observe;
    mod sessions;
}

mod security {
    mod secure;
}

mod storage {
    pub(crate) mod backup;
}

mod wrapper {
    mod lock;
    mod signals;
}
