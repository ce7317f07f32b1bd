//! How the demo tells its story: lines that fit a terminal of 80 columns, or JSON, one object a line.

use std::fmt::Write as _;
use std::io::IsTerminal;
use std::time::Duration;

use palisade_os::clock;
use palisade_os::stdio::Stdout;
use palisade_types::Time;
use serde::{Deserialize, Serialize};

use crate::exit::Failure;
use crate::output::table::wrap;
use crate::output::{Output, write_failure};

/// No line is longer, in characters.
const COLUMNS: usize = 80;
/// Where the text of a step begins: behind time and worker.
const INDENT: usize = 12;

/// How a step is to look where colours are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tone {
    Plain,
    Heading,
    Good,
    Bad,
}

impl Tone {
    /// The sequence that begins it; none for what looks like all the rest.
    fn begin(self) -> Option<&'static str> {
        match self {
            Tone::Plain => None,
            Tone::Heading => Some("\x1b[1m"),
            Tone::Good => Some("\x1b[1;32m"),
            Tone::Bad => Some("\x1b[1;31m"),
        }
    }
}

/// What happens, with its figures.
#[derive(Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(super) enum Event {
    Said,
    Statement,
    Starting { dir: String },
    Ready { endpoints: Vec<String> },
    Queued { holder: String },
    Granted { fence: String, epoch: u64, barrier: u64 },
    Read { balance: i64, valid: bool },
    Paused,
    Continued,
    Written { balance: i64, fence: Option<String>, epoch: u64, floor: Option<u64> },
    Refused { balance: i64, fence: Option<String>, epoch: u64, floor: u64 },
    Noted { note: String },
    NoteRefused { note: String },
    NoteFound { note: String },
    Anew,
    Found { balance: i64, should_be: i64, correct: bool, entries: Vec<Entry> },
}

/// An accepted write: who, under which epoch, has changed the balance by how much.
#[derive(Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) worker: String,
    pub(super) epoch: u64,
    pub(super) amount: i64,
}

#[derive(Serialize)]
struct EventJson<'a> {
    at_ms: u64,
    part: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    who: Option<&'a str>,
    text: &'a str,
    #[serde(flatten)]
    event: Event,
}

/// Tells what happens, as it happens.
pub(super) struct Teller {
    out: Output,
    began: Time,
    json: bool,
    colours: bool,
    part: Option<&'static str>,
}

impl Teller {
    pub(super) fn new(json: bool) -> Teller {
        let unwanted = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
            || std::env::var_os("TERM").is_some_and(|terminal| terminal == "dumb");
        let colours = !json && !unwanted && std::io::stdout().is_terminal();
        Teller { out: Output::new(json), began: clock::now(), json, colours, part: None }
    }

    /// What is told from now on belongs to this part.
    pub(super) fn part(&mut self, part: Option<&'static str>) {
        self.part = part;
    }

    fn at(&self) -> Duration {
        clock::now().since(self.began)
    }

    /// Something that is said and does not happen.
    pub(super) fn say(&mut self, tone: Tone, text: &str) -> Result<(), Failure> {
        if self.json {
            return if text.is_empty() { Ok(()) } else { self.object(None, Event::Said, text) };
        }
        self.block(tone, "", text)
    }

    /// Lines of code.
    pub(super) fn statement(&mut self, text: &str) -> Result<(), Failure> {
        if self.json {
            return self.object(None, Event::Statement, text);
        }
        for line in text.lines() {
            self.block(Tone::Plain, &" ".repeat(INDENT), line)?;
        }
        Ok(())
    }

    /// Something that has just happened: whose doing it is, and in JSON its name and its figures.
    pub(super) fn step(&mut self, who: &str, event: Event, text: &str) -> Result<(), Failure> {
        if self.json {
            return self.object(Some(who), event, text);
        }
        let tone = match event {
            Event::Refused { .. } | Event::NoteRefused { .. } | Event::Found { correct: true, .. } => {
                Tone::Good
            }
            Event::Found { .. } => Tone::Bad,
            _ => Tone::Plain,
        };
        let head = format!("{:>6.1} s  {who:<2} ", self.at().as_secs_f64());
        self.block(tone, &head, text)
    }

    fn object(&mut self, who: Option<&str>, event: Event, text: &str) -> Result<(), Failure> {
        let at_ms = u64::try_from(self.at().as_millis()).unwrap_or(u64::MAX);
        self.out.line(EventJson { at_ms, part: self.part, who, text, event }, String::new)?;
        self.out.flush()
    }

    /// Prints a text behind its head, further lines below its beginning.
    fn block(&mut self, tone: Tone, head: &str, text: &str) -> Result<(), Failure> {
        let width = head.chars().count();
        let mut block = String::new();
        for (n, line) in wrap(text, COLUMNS - width).into_iter().enumerate() {
            let head = if n == 0 { head.to_owned() } else { " ".repeat(width) };
            let separator = if n == 0 { "" } else { "\n" };
            let _ = match tone.begin().filter(|_| self.colours) {
                Some(begin) => write!(block, "{separator}{head}{begin}{line}\x1b[0m"),
                None => write!(block, "{separator}{}", format!("{head}{line}").trim_end()),
            };
        }
        Stdout::write_styled(&(block + "\n")).map_err(|e| write_failure(&e))
    }
}
