//! Which form of the disk a node would take on this host, and why.

use super::names;
use crate::Io;
use crate::check::{Check, CheckStatus};

const NAME: &str = "io";
const WHY: &str = "a node writes to disk with io_uring or with threads. Both are equally durable";
/// The checks of what only io_uring needs.
const OF_THE_RING: [&str; 4] = [names::KERNEL, names::IO_URING, names::LOCKED_MEMORY, names::O_DIRECT];

/// Says which form it is, and softens the verdicts on what that form does without.
pub(super) fn decide(checks: &mut [Check], io: Io) -> Check {
    let mut obstacles = Vec::new();
    for check in checks.iter_mut().filter(|check| OF_THE_RING.contains(&check.name)) {
        if io == Io::Threads && check.verdict != CheckStatus::Good {
            *check = Check::not_applicable(check.name, "not needed", "the node is configured for threads");
        } else if io == Io::Auto && check.verdict == CheckStatus::Bad {
            check.verdict = CheckStatus::Advice;
            obstacles.push(check.name);
        }
    }
    let found = match io {
        Io::Threads => "threads, as configured".to_owned(),
        Io::IoUring => "io_uring, as configured".to_owned(),
        Io::Auto if obstacles.is_empty() => "io_uring, since the host allows it".to_owned(),
        Io::Auto => format!("threads, because of these checks: {}", obstacles.join(", ")),
    };
    Check::good(NAME, found, WHY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_only_the_ring_needs_is_bad_only_where_the_ring_is_demanded() {
        for name in OF_THE_RING {
            for (io, form, verdict) in [
                (Io::Auto, "threads, because", CheckStatus::Advice),
                (Io::IoUring, "io_uring", CheckStatus::Bad),
                (Io::Threads, "threads, as", CheckStatus::NotApplicable),
            ] {
                let mut checks = [Check::bad(name, "no", "why"), Check::bad(names::FDATASYNC, "no", "why")];
                assert!(decide(&mut checks, io).found.starts_with(form), "{name}, {io:?}");
                assert_eq!(checks.map(|check| check.verdict), [verdict, CheckStatus::Bad], "{name}, {io:?}");
            }
        }
    }
}
