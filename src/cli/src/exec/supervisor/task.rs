//! How the supervisor is told what to supervise: the command by its arguments, and the grant later by its socket.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::time::Duration;

use palisade_types::time::nanos;
use serde::{Deserialize, Serialize};

use super::VERB;

/// What a supervisor is started with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Task {
    /// The number of the descriptor of its socket.
    pub(crate) socket: i32,
    /// The numbers of the descriptors of its tripwire.
    pub(crate) tripwire: [i32; 2],
    /// How long after SIGTERM a SIGKILL follows.
    pub(crate) kill_after: Duration,
    /// The command and its arguments: one word at least.
    pub(crate) words: Vec<OsString>,
}

impl Task {
    pub(crate) fn arguments(&self) -> Vec<OsString> {
        let descriptors = [self.socket, self.tripwire[0], self.tripwire[1]].map(|number| number.to_string());
        let numbers = descriptors.into_iter().chain([nanos(self.kill_after).to_string()]).map(OsString::from);
        [VERB.into()].into_iter().chain(numbers).chain(self.words.iter().cloned()).collect()
    }

    /// Out of its arguments, without the name of the program; none if they are not those of a supervisor.
    pub(crate) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Option<Task> {
        let mut arguments = arguments.into_iter();
        let verb = arguments.next()?;
        let mut number = || arguments.next()?.to_str()?.parse::<u64>().ok();
        let mut descriptor = || i32::try_from(number()?).ok();
        let (socket, tripwire) = (descriptor()?, [descriptor()?, descriptor()?]);
        let kill_after = Duration::from_nanos(number()?);
        let words: Vec<OsString> = arguments.collect();
        (verb == VERB && !words.is_empty()).then_some(Task { socket, tripwire, kill_after, words })
    }
}

/// The first message on the socket: the command may run now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Start {
    /// How far the lease reaches, as [`super::protocol::Reach::numbers`].
    pub(crate) reach: [u64; 4],
    /// Whether the command gets the terminal.
    pub(crate) terminal: bool,
    /// Whether it is stopped when it uses the terminal from the background. None: as it inherits.
    pub(crate) stops_for_terminal: Option<bool>,
    /// Additions to its environment.
    pub(crate) environment: Vec<(String, String)>,
}

impl Start {
    pub(crate) fn write(&self, mut socket: impl Write) -> io::Result<()> {
        let text = serde_json::to_vec(self)?;
        socket.write_all(&[&text.len().to_ne_bytes()[..], &text].concat())
    }

    /// Waits for it, and leaves the orders behind it unread. None if the wrapper has gone without a grant.
    pub(crate) fn read(mut socket: impl Read) -> Option<Start> {
        let mut length = [0; size_of::<usize>()];
        socket.read_exact(&mut length).ok()?;
        let mut text = Vec::new();
        socket.take(usize::from_ne_bytes(length) as u64).read_to_end(&mut text).ok()?;
        serde_json::from_slice(&text).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_comes_back_out_of_its_arguments_with_all_words_untouched() {
        let task = Task {
            socket: 9,
            kill_after: Duration::from_millis(1_500),
            tripwire: [10, 11],
            words: ["--", VERB, "-n", "", "a b"].map(OsString::from).to_vec(),
        };
        let arguments = task.arguments();
        assert_eq!(Task::parse(arguments.clone()), Some(task));
        for cut in 0..6 {
            assert_eq!(Task::parse(arguments[..cut].to_vec()), None);
        }
        assert_eq!(Task::parse(["lock", "9", "10", "11", "7", "true"].map(OsString::from)), None);
    }

    #[test]
    fn a_start_is_read_whole_or_not_at_all_and_what_follows_is_left() {
        let start = Start {
            reach: [5, 6, u64::MAX, u64::MAX],
            terminal: true,
            stops_for_terminal: Some(false),
            environment: vec![("A".into(), "ä \"b\"\n=\\".into()), ("B".into(), String::new())],
        };
        let mut bytes = Vec::new();
        start.write(&mut bytes).unwrap();
        for cut in 0..bytes.len() {
            assert_eq!(Start::read(&bytes[..cut]), None);
        }
        bytes.extend(b"order");
        let mut rest = &bytes[..];
        assert_eq!(Start::read(&mut rest), Some(start));
        assert_eq!(rest, b"order");
    }
}
