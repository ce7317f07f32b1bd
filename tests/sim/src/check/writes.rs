//! K1 to K5: the lasting keys of one shard, judged by what clients were told. No two writes have the same bytes.
//!
//! Revisions are the order in which writes and reads claim to have happened. The history is linearizable if that order
//! respects real time, and if every read and every guard has found what the writes before it have left. During a run
//! that is checked against the writes that were acknowledged so far. At its end the log adds those whose answers were
//! lost, and all is checked again. The log also says when a lock got its next holder.

use std::collections::{BTreeMap, BTreeSet};

use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::write::{FailedGuard, Guard, Write};
use palisade_types::{Revision, Value, ValueRow};

use super::doubts::DoubtsCheck;
use super::watches::Committed;
use super::{Checked, demand};

/// Each write adds one to the number that it has read.
pub(crate) const COUNTERS: [&str; 2] = ["count-a", "count-b"];
/// They are set and deleted together.
pub(crate) const TWINS: [&str; 3] = ["twin-a", "twin-b", "twin-c"];
/// Each write moves an amount between two of them, so their sum stays 0.
pub(crate) const ACCOUNTS: [&str; 3] = ["account-a", "account-b", "account-c"];
/// It is written under fences.
pub(crate) const CHECKPOINT: &str = "checkpoint";
/// A write that may set no other key sets this one, so that its bytes are its own.
pub(crate) const SIGNATURE: &str = "signature";

/// The names of all keys that these rules judge. They follow the last slash of a key.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    COUNTERS.into_iter().chain(TWINS).chain(ACCOUNTS).chain([CHECKPOINT, SIGNATURE])
}

fn is_among(key: &str, mut names: impl Iterator<Item = &'static str>) -> bool {
    key.rsplit_once('/').is_some_and(|(_, name)| names.any(|it| it == name))
}

/// The number that a value begins with.
pub(crate) fn number(value: &[u8]) -> i64 {
    let word = str::from_utf8(value).ok().and_then(|text| text.split(' ').next());
    word.and_then(|word| word.parse().ok()).expect("the values of writes begin with a number")
}

/// K4: these are all keys of a shard at one revision, or all that a watcher has asked for.
pub(crate) fn demand_whole<'a>(keys: impl Iterator<Item = (&'a str, &'a Value)> + Clone) -> Checked {
    let of = |names: [&'static str; 3]| keys.clone().filter(move |(key, _)| is_among(key, names.into_iter()));
    let twins: Vec<_> = of(TWINS).collect();
    let are_equal = twins.iter().all(|(_, value)| twins.len() == TWINS.len() && *value == twins[0].1);
    let sum: i64 = of(ACCOUNTS).map(|(_, value)| number(value)).sum();
    demand(are_equal && sum == 0, "K4", || {
        let numbers: Vec<_> =
            of(TWINS).chain(of(ACCOUNTS)).map(|(key, value)| (key, number(value))).collect();
        format!("half a write is shown: {numbers:?}")
    })
}

/// How a write has ended for its client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum End {
    Written(Revision),
    GuardFailed(FailedGuard),
    /// It is reported to have changed nothing, for another reason.
    Refused,
}

/// Which cases a run has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteCounts {
    /// Writes whose clients were told of their success.
    pub written: u64,
    /// Those of them whose clients were callers of the HTTP API.
    pub by_callers: u64,
    /// Increments of counters that were applied.
    pub increments: u64,
    /// Successes under a fence.
    pub fenced: u64,
    /// Successes that nodes have acknowledged a second time.
    pub repeated: u64,
    /// Writes that were applied, and whose clients never learned it.
    pub untold: u64,
    /// Failures because of a revision.
    pub conflicts: u64,
    /// Failures because of a fence whose lock had its next holder.
    pub superseded: u64,
    /// Other failures.
    pub refused: u64,
    /// Writes that a client gave up before a later write succeeded.
    pub abandoned: u64,
    /// Reads that promised to be new.
    pub reads: u64,
}

/// A read or a guard has found that a key was last changed at `modified`, or was absent if that is 0.
#[derive(Debug)]
struct Finding {
    rule: &'static str,
    key: String,
    at: Revision,
    modified: Revision,
    /// Only a read shows it.
    value: Option<Value>,
}

#[derive(Debug, Default)]
pub(crate) struct WritesCheck {
    /// The newest revision that any client was told.
    pub(crate) newest: Revision,
    /// What `newest` was when each write began. Writes are known by their bytes.
    begun: BTreeMap<Vec<u8>, Revision>,
    applied: BTreeMap<Vec<u8>, Revision>,
    failed: BTreeSet<Vec<u8>>,
    /// What the applied writes have done to each key. A delete leaves `None`.
    changes: BTreeMap<String, BTreeMap<Revision, Option<Value>>>,
    findings: Vec<Finding>,
    pub(crate) doubts: DoubtsCheck,
    pub(crate) counts: WriteCounts,
}

impl WritesCheck {
    /// A client begins a write.
    pub(crate) fn on_begun(&mut self, write: &Write) {
        self.begun.insert(write.as_ref().bytes().to_vec(), self.newest);
    }

    /// A node acknowledges a write. Its client may never hear of that.
    pub(crate) fn on_acknowledged(&mut self, log: &Committed, write: &Write, revision: Revision) -> Checked {
        self.counts.repeated += u64::from(self.applied.contains_key(write.as_ref().bytes()));
        self.on_applied(log, write, revision)
    }

    pub(crate) fn on_proxy_refused(&mut self, write: &Write) -> Checked {
        self.doubts.on_proxy_refused(write, &self.applied)
    }

    fn on_applied(&mut self, log: &Committed, write: &Write, revision: Revision) -> Checked {
        let (bytes, text) = (write.as_ref().bytes(), || text_of(write));
        if let Some(first) = self.applied.insert(bytes.to_vec(), revision) {
            return demand(first == revision, "K2", || {
                format!("{} is applied at {first} and at {revision}", text())
            });
        }
        demand(!self.failed.contains(bytes), "K3", || {
            format!("{} has failed, and is applied at {revision}", text())
        })?;
        let begun = self.begun.get(bytes);
        demand(begun.is_some_and(|newest| *newest < revision), "K1", || {
            format!("{} is applied at {revision}, and began after {begun:?} was told", text())
        })?;
        for guard in write.as_ref().guards() {
            match guard {
                Guard::Revision { key, modified } => {
                    self.find(Finding {
                        rule: "K2",
                        key: key.into(),
                        at: revision.prev(),
                        modified,
                        value: None,
                    })?;
                }
                Guard::Held { key, epoch } => {
                    let next = log.successor(key, epoch);
                    demand(next.is_none_or(|next| next > revision), "K5", || {
                        format!(
                            "{} is applied at {revision}, and the next holder was granted at {next:?}",
                            text()
                        )
                    })?;
                    self.counts.fenced += 1;
                }
            }
        }
        for change in write.as_ref().changes() {
            self.changes
                .entry(change.key().into())
                .or_default()
                .insert(revision, change.value().map(Value::from));
        }
        Ok(())
    }

    /// A client is told how its write has ended.
    pub(crate) fn on_end(&mut self, log: &Committed, write: &Write, end: End) -> Checked {
        let bytes = write.as_ref().bytes();
        match end {
            End::Written(revision) => {
                (self.newest, self.counts.written) = (self.newest.max(revision), self.counts.written + 1);
                return self.on_applied(log, write, revision);
            }
            End::GuardFailed(FailedGuard { guard, modified }) => {
                match write.as_ref().guards().nth(guard.into()) {
                    Some(Guard::Held { key, epoch }) => {
                        self.counts.superseded += u64::from(log.successor(key, epoch).is_some())
                    }
                    Some(Guard::Revision { key, modified: asked }) if asked != modified => {
                        self.counts.conflicts += 1;
                        // The key had that revision at some time after the write began. An absence does not say when.
                        if modified > Revision(0) {
                            let at = modified.max(self.begun[bytes]);
                            self.find(Finding { rule: "K1", key: key.into(), at, modified, value: None })?;
                        }
                    }
                    _ => demand(false, "K1", || format!("{} fails as {end:?}", text_of(write)))?,
                }
            }
            End::Refused => self.counts.refused += 1,
        }
        self.failed.insert(bytes.to_vec());
        let applied = self.applied.get(bytes);
        demand(applied.is_none(), "K3", || {
            format!("{} ends as {end:?}, and was applied at {applied:?}", text_of(write))
        })
    }

    /// A read of these keys began when `newest` was `begun`, and shows these rows.
    pub(crate) fn on_read(
        &mut self,
        begun: Revision,
        read: ReadMark,
        keys: &[String],
        rows: &[ValueRow],
    ) -> Checked {
        let (at, is_stale) = (read.revision, read.consistency == Consistency::Stale);
        demand(is_stale || at >= begun, "K1", || {
            format!("a read shows {at}, and began after {begun} was told")
        })?;
        self.newest = self.newest.max(at);
        self.counts.reads += u64::from(!is_stale);
        if keys.len() > 1 {
            demand_whole(rows.iter().map(|row| (row.key.as_str(), &row.value)))?;
        }
        keys.iter().try_for_each(|key| {
            let row = rows.iter().find(|row| row.key.as_str() == key);
            let (modified, value) =
                (row.map_or(Revision(0), |row| row.modified), row.map(|row| row.value.clone()));
            self.find(Finding { rule: "K1", key: key.clone(), at, modified, value })
        })
    }

    /// The last change of a key that is known, up to the revision of a finding.
    fn last_change(&self, finding: &Finding) -> Option<(Revision, &Option<Value>)> {
        let (revision, value) = self.changes.get(&finding.key)?.range(..=finding.at).next_back()?;
        Some((*revision, value))
    }

    /// No acknowledged write lies between a finding and the change that it has found.
    fn find(&mut self, finding: Finding) -> Checked {
        if !is_among(&finding.key, names()) {
            return Ok(());
        }
        let last = self.last_change(&finding).map(|(revision, _)| revision);
        // Only twins are deleted. Whether a write without an answer has done that is known at the end.
        let may_be_deleted = finding.modified == Revision(0) && is_among(&finding.key, TWINS.into_iter());
        let is_missed = last > Some(finding.modified) && !may_be_deleted;
        demand(!is_missed, finding.rule, || format!("{finding:?} misses the write at {last:?}"))?;
        self.findings.push(finding);
        Ok(())
    }

    /// The run is over, and `rows` are the keys that are left.
    pub(crate) fn finish(&mut self, log: &Committed, rows: &[ValueRow]) -> Checked {
        log.writes().iter().try_for_each(|(revision, write)| self.on_applied(log, write, *revision))?;
        self.doubts.finish(&self.applied)?;
        self.counts.abandoned = self.doubts.superseded();
        self.counts.untold = self.applied.len() as u64 - self.counts.written;
        let keys: Vec<String> = self.changes.keys().cloned().collect();
        let end = ReadMark { consistency: Consistency::Stale, revision: Revision(u64::MAX) };
        self.on_read(Revision(0), end, &keys, rows)?;
        for finding in &self.findings {
            let last =
                self.last_change(finding).and_then(|(revision, value)| Some((revision, value.as_ref()?)));
            let fits = last.map_or(Revision(0), |it| it.0) == finding.modified
                && finding.value.as_ref().is_none_or(|value| last.is_some_and(|it| it.1 == value));
            demand(fits, finding.rule, || format!("{finding:?}, but the writes have left {last:?}"))?;
        }
        for row in rows.iter().filter(|row| is_among(&row.key, COUNTERS.into_iter())) {
            let (count, increments) =
                (number(&row.value), self.changes.get(row.key.as_str()).map_or(0, BTreeMap::len));
            demand(count == increments as i64, "K2", || {
                format!("{} is {count} after {increments} increments", row.key)
            })?;
            self.counts.increments += increments as u64;
        }
        Ok(())
    }
}

fn text_of(write: &Write) -> String {
    let guards: Vec<_> = write.as_ref().guards().collect();
    let changes: Vec<_> =
        write.as_ref().changes().map(|change| (change.key(), change.value().map(number))).collect();
    format!("the write of {changes:?} under {guards:?}")
}

#[cfg(test)]
mod tests {
    use palisade_types::write::Change;
    use palisade_types::{Key, SessionId};

    use super::*;
    use crate::nodes::node::{SHARD, limits};

    const KEY: &str = "/count-a";

    /// A check and a log that has nothing to add.
    struct History(WritesCheck, Committed);

    fn row(key: &str, value: &str, modified: u64) -> ValueRow {
        let (key, value, modified) = (Key::new(key).unwrap(), value.as_bytes().into(), Revision(modified));
        ValueRow {
            key,
            value,
            session: SessionId::default(),
            owner: None,
            created: modified,
            modified,
            ending: false,
        }
    }

    fn rule(checked: Checked) -> &'static str {
        checked.err().map_or("", |violation| violation.rule)
    }

    impl History {
        /// The counter has become 1 at revision 10.
        fn new() -> History {
            let mut history = History(WritesCheck::default(), Committed::new(limits(), SHARD, 16));
            let first = history.begin(0, "1");
            assert_eq!(history.end(&first, End::Written(Revision(10))), "");
            history
        }

        fn begin(&mut self, modified: u64, value: &str) -> Write {
            let guard = Guard::Revision { key: KEY, modified: Revision(modified) };
            let write =
                Write::new(&[guard], &[Change::Lasting { key: KEY, value: value.as_bytes() }]).unwrap();
            self.0.on_begun(&write);
            write
        }

        fn end(&mut self, write: &Write, end: End) -> &'static str {
            rule(self.0.on_end(&self.1, write, end))
        }

        fn read(&mut self, consistency: Consistency, at: u64, rows: &[ValueRow]) -> &'static str {
            let read = ReadMark { consistency, revision: Revision(at) };
            rule(self.0.on_read(self.0.newest, read, &[KEY.into()], rows))
        }

        fn finish(&mut self, value: &str, modified: u64) -> &'static str {
            rule(self.0.finish(&self.1, &[row(KEY, value, modified)]))
        }
    }

    #[test]
    fn a_read_or_write_that_goes_back_in_time_is_found() {
        let mut h = History::new();
        assert_eq!(h.read(Consistency::Stale, 9, &[]), "");
        assert_eq!(h.finish("1", 10), "");
        assert_eq!(History::new().read(Consistency::Lease, 9, &[]), "K1");
        let mut h = History::new();
        let early = h.begin(0, "2");
        assert_eq!(h.end(&early, End::Written(Revision(9))), "K1");
    }

    #[test]
    fn a_read_of_what_no_write_has_left_is_found() {
        assert_eq!(History::new().read(Consistency::Linearizable, 12, &[]), "K1");
        for rows in [&[row(KEY, "2", 10)], &[row(KEY, "1", 11)]] {
            let mut h = History::new();
            assert_eq!(
                (h.read(Consistency::Linearizable, 12, rows), h.finish("1", 10)),
                ("", "K1"),
                "{rows:?}"
            );
        }
    }

    #[test]
    fn a_lost_update_is_found_whichever_answer_comes_first() {
        let race = |revisions: [u64; 2]| {
            let mut h = History::new();
            let writes = revisions.map(|at| (h.begin(10, &format!("2 at {at}")), End::Written(Revision(at))));
            (writes.map(|(write, end)| h.end(&write, end)), h)
        };
        assert_eq!(race([20, 30]).0, ["", "K2"]);
        let (at_once, mut h) = race([30, 20]);
        assert_eq!((at_once, h.finish("2 at 30", 30)), (["", ""], "K2"));
    }

    #[test]
    fn a_write_that_is_applied_twice_or_is_reported_as_failed_is_found() {
        let written = |at| End::Written(Revision(at));
        for (first, second, expected) in [
            (written(20), written(20), ""),
            (written(20), written(30), "K2"),
            (written(20), End::Refused, "K3"),
            (End::Refused, written(20), "K3"),
        ] {
            let mut h = History::new();
            let write = h.begin(10, "2");
            assert_eq!((h.end(&write, first), h.end(&write, second)), ("", expected));
        }
    }

    #[test]
    fn twins_that_differ_and_accounts_that_do_not_balance_are_found() {
        let judge = |keys: &[(&str, &str)]| {
            let rows: Vec<_> = keys.iter().map(|(key, value)| row(key, value, 1)).collect();
            rule(demand_whole(rows.iter().map(|row| (row.key.as_str(), &row.value))))
        };
        let twins = |last| [("/twin-a", "1"), ("/twin-b", "1"), ("/twin-c", last)];
        assert_eq!([judge(&twins("1")), judge(&twins("2")), judge(&twins("1")[..2])], ["", "K4", "K4"]);
        let accounts = [("/account-a", "-3"), ("/account-c", "3")];
        assert_eq!([judge(&accounts), judge(&accounts[..1])], ["", "K4"]);
    }
}
