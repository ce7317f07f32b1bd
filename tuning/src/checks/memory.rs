//! Memory: huge pages and swap.

use crate::check::Check;
use crate::parse;
use crate::root::{Root, Unread};

/// From which value on the kernel swaps rather eagerly.
const SWAPPINESS_WANTED: u64 = 10;

/// Transparent huge pages.
pub(super) fn huge_pages(root: &Root) -> Check {
    const NAME: &str = "huge pages";
    const PATH: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
    let why = "with `always`, the kernel can pause a thread to assemble a huge page. With `madvise`, only \
        programs that ask for huge pages are affected, and with `never`, none are";
    match root.parse(PATH, parse::chosen).as_deref() {
        Ok("always") => Check::advice(NAME, "always", why)
            .remedy(format!("echo madvise > {PATH}"), format!("echo always > {PATH}")),
        Ok(setting @ ("madvise" | "never")) => Check::good(NAME, setting, why),
        Ok(other) => Check::unread(NAME, &Unread::strange(PATH, other), why),
        Err(Unread::Absent(_)) if root.has("/sys/kernel") => {
            Check::not_applicable(NAME, "none", "the kernel was built without transparent huge pages")
        }
        Err(error) => Check::unread(NAME, error, why),
    }
}

/// Swap, and how eagerly it is used.
pub(super) fn swap(root: &Root) -> Check {
    const NAME: &str = "swap";
    let why = "if a page of the node's memory is swapped out, the thread that needs it stalls until the \
        page is read back, and so do all of that thread's requests";
    let swaps = match root.read("/proc/swaps") {
        Ok(text) => text.lines().skip(1).filter(|line| !line.trim().is_empty()).count(),
        Err(Unread::Absent(_)) if root.has("/proc/self") => {
            return Check::not_applicable(NAME, "none", "the kernel was built without swap support");
        }
        Err(error) => return Check::unread(NAME, &error, why),
    };
    if swaps == 0 {
        return Check::good(NAME, "none", why);
    }
    match root.parse("/proc/sys/vm/swappiness", |text| text.parse::<u64>().ok()) {
        Ok(swappiness) => {
            let found = format!("{swaps} in use, vm.swappiness = {swappiness}");
            if swappiness <= SWAPPINESS_WANTED {
                return Check::good(NAME, found, why);
            }
            Check::advice(NAME, found, why).remedy(
                "sysctl -w vm.swappiness=1, or set MemorySwapMax=0 in the systemd unit",
                format!("sysctl -w vm.swappiness={swappiness}"),
            )
        }
        Err(error) => Check::unread(NAME, &error, why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckStatus;
    use crate::root::Fixture;

    #[test]
    fn pages() {
        let path = "/sys/kernel/mm/transparent_hugepage/enabled";
        let verdict = |text| huge_pages(&Fixture::new(&[(path, text)]).root()).verdict;
        assert_eq!(verdict("[always] madvise never\n"), CheckStatus::Advice);
        assert_eq!(verdict("always [madvise] never\n"), CheckStatus::Good);
        assert_eq!(verdict("always madvise [never]\n"), CheckStatus::Good);
        assert_eq!(verdict("[sometimes]\n"), CheckStatus::Advice);
        assert_eq!(
            huge_pages(&Fixture::new(&[("/sys/kernel/notes", "")]).root()).verdict,
            CheckStatus::NotApplicable
        );
        assert!(huge_pages(&Fixture::new(&[]).root()).found.starts_with("unknown"));
    }

    #[test]
    fn swaps() {
        let none = "Filename\tType\tSize\tUsed\tPriority\n";
        let one = format!("{none}/dev/vdb partition 1 0 -2\n");
        let verdict = |swaps: &str, swappiness: &str| {
            let files = [("/proc/swaps", swaps), ("/proc/sys/vm/swappiness", swappiness)];
            swap(&Fixture::new(&files).root()).verdict
        };
        assert_eq!(verdict(none, "60\n"), CheckStatus::Good);
        assert_eq!(verdict(&one, "60\n"), CheckStatus::Advice);
        assert_eq!(verdict(&one, "1\n"), CheckStatus::Good);
        assert_eq!(verdict(&one, "strange\n"), CheckStatus::Advice);
        assert_eq!(
            swap(&Fixture::new(&[("/proc/self/status", "")]).root()).verdict,
            CheckStatus::NotApplicable
        );
        assert!(swap(&Fixture::new(&[]).root()).found.starts_with("unknown"));
    }
}
