//! The limits of the process. A service may have others than the shell that asks.

use crate::check::Check;
use crate::parse::{self, Limit};
use crate::root::{Root, Unread};

/// glommio refuses to build an executor below this.
pub(super) const LOCKED_MIN: u64 = 512 << 10;
/// Enough for the rings of a node, whatever else the user runs.
const LOCKED_WANTED: u64 = 64 << 20;
/// The number of CAP_IPC_LOCK, which lifts the limit.
const CAP_IPC_LOCK: u32 = 14;

/// Below this a node refuses clients in ordinary use: it keeps 64 descriptors for itself.
pub(super) const FILES_MIN: u64 = 1_024;
/// 10,000 clients, and the same again while they reconnect and the old connections linger.
const FILES_WANTED: u64 = 20_000;

const LIMITS: &str = "/proc/self/limits";

pub(super) fn limit(root: &Root, name: &str) -> Result<Limit, Unread> {
    root.parse(LIMITS, |text| parse::limit(text, name))
}

/// How much memory may be locked. The server raises its soft limit to the hard one by itself.
pub(super) fn locked_memory(root: &Root) -> Check {
    const NAME: &str = super::names::LOCKED_MEMORY;
    let why = "io_uring works best with at least 512 KiB of locked memory. With less, a node uses threads for \
        some or all disk I/O. The limit is shared by all processes of a user, and 64 MiB is enough";
    let limit = match limit(root, "Max locked memory") {
        Ok(limit) => limit,
        Err(error) => return Check::unread(NAME, &error, why),
    };
    let status = root.read("/proc/self/status").unwrap_or_default();
    let (privileged, known) = match parse::capability(&status, CAP_IPC_LOCK) {
        Some(true) => (true, ", CAP_IPC_LOCK"),
        Some(false) => (false, ""),
        None => (false, ", capabilities unknown"),
    };
    let found = format!("soft {}, hard {}{known}", parse::bytes(limit.soft), parse::bytes(limit.hard));
    let remedy =
        "set LimitMEMLOCK=64M in the systemd unit, or copy limits-palisade.conf to /etc/security/limits.d";
    let undo = "remove the setting, and restart the node";
    if limit.hard >= if privileged { LOCKED_MIN } else { LOCKED_WANTED } {
        Check::good(NAME, found, why)
    } else {
        Check::advice(NAME, found, why).remedy(remedy, undo)
    }
}

/// How many files may be open. The server raises its soft limit to the hard one by itself.
pub(super) fn open_files(root: &Root) -> Check {
    const NAME: &str = "open files";
    let why = "each connection uses one file descriptor. With a limit below 1,024, a node rejects clients \
        in normal use. With a limit below 20,000, a node cannot handle 10,000 clients that all reconnect";
    let limit = match limit(root, "Max open files") {
        Ok(limit) => limit,
        Err(error) => return Check::unread(NAME, &error, why),
    };
    let count = |n: u64| if n == u64::MAX { "unlimited".to_owned() } else { n.to_string() };
    let found = format!("soft {}, hard {}", count(limit.soft), count(limit.hard));
    let check = match limit.hard {
        n if n < FILES_MIN => Check::bad(NAME, found, why),
        n if n < FILES_WANTED => Check::advice(NAME, found, why),
        _ => return Check::good(NAME, found, why),
    };
    check.remedy(
        "set LimitNOFILE=131072 in the systemd unit, or copy limits-palisade.conf to /etc/security/limits.d",
        "remove the setting, and restart the node",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckStatus;
    use crate::root::Fixture;

    fn host(limits: &str, capabilities: &str) -> Fixture {
        Fixture::new(&[(LIMITS, limits), ("/proc/self/status", &format!("CapEff:\t{capabilities}\n"))])
    }

    fn locked(hard: &str, capabilities: &str) -> CheckStatus {
        let text = format!("Max locked memory    65536    {hard}    bytes\n");
        locked_memory(&host(&text, capabilities).root()).verdict
    }

    #[test]
    fn memory_to_lock() {
        let (none, lock) = ("0000000000000000", "0000000000004000");
        assert_eq!(locked("524287", none), CheckStatus::Advice);
        assert_eq!(locked("524287", lock), CheckStatus::Advice, "glommio asks the limit, not the capability");
        assert_eq!(locked("524288", none), CheckStatus::Advice);
        assert_eq!(locked("524288", lock), CheckStatus::Good);
        assert_eq!(locked("67108864", none), CheckStatus::Good);
        assert_eq!(locked("unlimited", none), CheckStatus::Good);
        assert_eq!(locked("8388608", "strange"), CheckStatus::Advice);
        assert_eq!(locked_memory(&Fixture::new(&[]).root()).verdict, CheckStatus::Advice);
    }

    #[test]
    fn files_to_open() {
        let verdict = |hard: &str| {
            let text = format!("Max open files    256    {hard}    files\n");
            open_files(&host(&text, "0").root()).verdict
        };
        assert_eq!(verdict("1023"), CheckStatus::Bad);
        assert_eq!(verdict("1024"), CheckStatus::Advice);
        assert_eq!(verdict("19999"), CheckStatus::Advice);
        assert_eq!(verdict("20000"), CheckStatus::Good);
        assert_eq!(verdict("unlimited"), CheckStatus::Good);
        assert_eq!(verdict("strange"), CheckStatus::Advice);
    }
}
