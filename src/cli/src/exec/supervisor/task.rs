//! How the supervisor is told what to supervise.

use std::ffi::OsString;
use std::time::Duration;

use palisade_types::time::nanos;

use super::VERB;
use super::protocol::Reach;

/// What a supervisor is started with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Task {
    /// The number of the descriptor of its socket.
    pub(crate) socket: i32,
    /// How far the lease reaches.
    pub(crate) reach: Reach,
    /// How long after SIGTERM a SIGKILL follows.
    pub(crate) kill_after: Duration,
    /// Whether the command gets the terminal.
    pub(crate) terminal: bool,
    /// Whether what the command leaves behind is left alone.
    pub(crate) leave: bool,
    /// The command and its arguments: one word at least.
    pub(crate) words: Vec<OsString>,
}

impl Task {
    pub(crate) fn arguments(&self) -> Vec<OsString> {
        let mut numbers = vec![self.socket.to_string()];
        numbers.extend(self.reach.numbers().map(|number| number.to_string()));
        numbers.extend([nanos(self.kill_after).to_string(), u8::from(self.terminal).to_string()]);
        numbers.push(u8::from(self.leave).to_string());
        let numbers = numbers.into_iter().map(OsString::from);
        [VERB.into()].into_iter().chain(numbers).chain(self.words.iter().cloned()).collect()
    }

    /// Out of its arguments, without the name of the program; none if they are not those of a supervisor.
    pub(crate) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Option<Task> {
        let mut arguments = arguments.into_iter();
        let verb = arguments.next()?;
        let mut number = || arguments.next()?.to_str()?.parse::<u64>().ok();
        let socket = number()?;
        let reach = Reach::of([number()?, number()?, number()?, number()?]);
        let (kill_after, terminal, leave) = (number()?, number()?, number()?);
        let words: Vec<OsString> = arguments.collect();
        (verb == VERB && !words.is_empty()).then_some(())?;
        Some(Task {
            socket: i32::try_from(socket).ok()?,
            reach,
            kill_after: Duration::from_nanos(kill_after),
            terminal: terminal != 0,
            leave: leave != 0,
            words,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_comes_back_out_of_its_arguments_with_all_words_untouched() {
        let task = Task {
            socket: 9,
            reach: Reach::of([5, 6, u64::MAX, u64::MAX]),
            kill_after: Duration::from_millis(1_500),
            terminal: true,
            leave: false,
            words: ["--", VERB, "-n", "", "a b"].map(OsString::from).to_vec(),
        };
        let arguments = task.arguments();
        assert_eq!(Task::parse(arguments.clone()), Some(task));
        for cut in 0..10 {
            assert_eq!(Task::parse(arguments[..cut].to_vec()), None);
        }
        let other = ["lock", "9", "5", "6", "7", "8", "7", "1", "0", "true"];
        assert_eq!(Task::parse(other.map(OsString::from)), None);
    }
}
