//! Names processes in messages and records. Arguments are left out, because they can contain secrets.

use std::fmt;

use rustix::process::Pid;

/// A process with the name that the kernel has for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Named {
    pub(super) pid: i32,
    /// Padded with zeros.
    pub(super) name: [u8; 16],
}

impl Named {
    /// None if the process is gone.
    pub(crate) fn of(pid: Pid) -> Option<Named> {
        let text = std::fs::read(format!("/proc/{}/comm", pid.as_raw_pid())).ok()?;
        let mut name = [0; 16];
        name.iter_mut().zip(text.trim_ascii_end()).for_each(|(to, from)| *to = *from);
        Some(Named { pid: pid.as_raw_pid(), name })
    }
}

impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.name.iter().take_while(|byte| **byte != 0);
        let printable = |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '?' };
        write!(f, "{} (pid {})", bytes.map(printable).collect::<String>(), self.pid)
    }
}

/// This many names keep a summary within 200 bytes.
pub(super) const NAMES_MAX: usize = 5;

/// Lists the first of `count` processes, in printable ASCII.
pub(crate) fn summary(first: &[Named], count: usize) -> String {
    let names: Vec<String> = first.iter().take(NAMES_MAX).map(Named::to_string).collect();
    match count.saturating_sub(names.len()) {
        _ if names.is_empty() => "unknown processes".to_owned(),
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_is_short_and_printable() {
        let odd = Named { pid: 7, name: *b"a\nb\xff\0\0\0\0\0\0\0\0\0\0\0\0" };
        assert_eq!(summary(&[odd, odd], 3), "a?b? (pid 7), a?b? (pid 7) and 1 more");
        assert!(summary(&[Named { pid: i32::MAX, name: [b'x'; 16] }; 9], 4_000_000).len() <= 200);
    }
}
