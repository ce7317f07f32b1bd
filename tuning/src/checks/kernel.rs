//! The kernel, and whether it lets us have a ring.

use std::io;

use super::names;
use crate::check::Check;
use crate::parse;
use crate::root::{Root, Unread};

/// What glommio asks for.
const RELEASE_MIN: (u32, u32) = (5, 8);

/// The release of the kernel.
pub(super) fn release(root: &Root) -> Check {
    const WHY: &str = "a node uses io_uring on Linux 5.8 and later, and threads on older kernels";
    let text = match root.read("/proc/sys/kernel/osrelease") {
        Ok(text) => text,
        Err(error) => return Check::unread(names::KERNEL, &error, WHY),
    };
    match parse::release(&text) {
        Some(release) if release >= RELEASE_MIN => Check::good(names::KERNEL, text, WHY),
        Some(_) => {
            Check::bad(names::KERNEL, text, WHY).remedy("boot Linux 5.8 or later", "boot the old kernel")
        }
        None => Check::unread(names::KERNEL, &Unread::strange("/proc/sys/kernel/osrelease", &text), WHY),
    }
}

/// Whether io_uring is allowed: the attempt decides, the setting explains.
pub(super) fn io_uring(root: &Root, attempt: &io::Result<()>) -> Check {
    const WHY: &str = "a node writes its log with io_uring where possible, and with threads otherwise";
    const NAME: &str = names::IO_URING;
    let setting = match root.read("/proc/sys/kernel/io_uring_disabled") {
        Ok(text) => format!("kernel.io_uring_disabled = {text}"),
        // The setting came with Linux 6.6.
        Err(Unread::Absent(_)) => "no kernel.io_uring_disabled".to_owned(),
        Err(error) => error.to_string(),
    };
    let allow = "sysctl -w kernel.io_uring_disabled=0";
    let undo = "sysctl -w kernel.io_uring_disabled=2 (or the previous value)";
    match attempt {
        Err(error) => {
            let (remedy, undo) = match error.raw_os_error() {
                // Up to Linux 5.11 the memory of a ring is locked memory.
                Some(libc::ENOMEM) => (
                    "let the node lock more memory: set LimitMEMLOCK=64M in the systemd unit",
                    "remove the line",
                ),
                _ if setting.ends_with("= 0") => (
                    "in a container, allow io_uring_setup, io_uring_enter and io_uring_register in the seccomp profile",
                    "block these system calls again",
                ),
                _ => (allow, undo),
            };
            Check::bad(NAME, format!("refused: {error}; {setting}"), WHY).remedy(remedy, undo)
        }
        Ok(()) if setting.ends_with("= 1") || setting.ends_with("= 2") => {
            let why = "this process can use io_uring, but the node's user may not be able to. The value 1 \
                allows only members of kernel.io_uring_group and privileged processes, and the value 2 \
                allows nobody";
            let remedy = format!("{allow}, or set kernel.io_uring_group to the node's group");
            Check::advice(NAME, format!("works here; {setting}"), why).remedy(remedy, undo)
        }
        Ok(()) => Check::good(NAME, format!("works; {setting}"), WHY),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckStatus;
    use crate::root::Fixture;

    #[test]
    fn releases() {
        let verdict = |text| release(&Fixture::new(&[("/proc/sys/kernel/osrelease", text)]).root()).verdict;
        assert_eq!(verdict("6.18.44-generic\n"), CheckStatus::Good);
        assert_eq!(verdict("5.8.0\n"), CheckStatus::Good);
        assert_eq!(verdict("5.4.0-200\n"), CheckStatus::Bad);
        assert_eq!(verdict("4.19\n"), CheckStatus::Bad);
        assert_eq!(verdict("strange\n"), CheckStatus::Advice);
        assert_eq!(release(&Fixture::new(&[]).root()).verdict, CheckStatus::Advice);
    }

    #[test]
    fn rings() {
        let no = Err(io::Error::from_raw_os_error(libc::EPERM));
        for (setting, works, without) in [
            ("0", CheckStatus::Good, CheckStatus::Bad),
            ("1", CheckStatus::Advice, CheckStatus::Bad),
            ("2", CheckStatus::Advice, CheckStatus::Bad),
        ] {
            let fixture = Fixture::new(&[("/proc/sys/kernel/io_uring_disabled", setting)]);
            assert_eq!(io_uring(&fixture.root(), &Ok(())).verdict, works, "{setting}");
            let check = io_uring(&fixture.root(), &no);
            assert_eq!(check.verdict, without, "{setting}");
            assert!(check.found.contains("not permitted"));
        }
        let allowed = Fixture::new(&[("/proc/sys/kernel/io_uring_disabled", "0")]);
        for (errno, remedy) in [(libc::EPERM, "seccomp"), (libc::ENOMEM, "LimitMEMLOCK")] {
            let check = io_uring(&allowed.root(), &Err(io::Error::from_raw_os_error(errno)));
            assert!(
                check.remedy.as_ref().is_some_and(|r| r.contains(remedy) && !r.contains("sysctl")),
                "{check:?}"
            );
        }
        let before = Fixture::new(&[]);
        assert_eq!(io_uring(&before.root(), &Ok(())).verdict, CheckStatus::Good);
    }
}
