//! Locks and values have separate namespaces. When a command finds nothing in one, these hints say what the other has.
//!
//! The hints come from ordinary reads with the user's permissions. A read that fails or is slow gives no hint.

use std::time::Duration;

use palisade_client::views::{KeyView, Role};
use palisade_client::{Class, Client};
use palisade_types::pool::place_of;
use palisade_types::{Diagnostic, Explain};

use super::reads::before;
use crate::args::{Global, variable};
use crate::output::{last_argument, remark, word};
use crate::process;

const PATIENCE_MAX: Duration = Duration::from_secs(10);
/// A list of locks can begin with a few keys that come before the prefix.
const LOCKS_READ: u32 = 16;
/// A key that ends with one of these was probably meant as a prefix.
const PREFIX_ENDS: [char; 4] = ['/', ':', '.', '*'];

/// What the user tried to do with a value.
#[derive(Clone, Copy, PartialEq)]
enum Attempt {
    Get,
    Delete,
}

pub(super) struct Lookalikes<'a> {
    client: &'a Client,
    patience: Duration,
}

impl<'a> Lookalikes<'a> {
    pub(super) fn new(global: &Global, client: &'a Client) -> Lookalikes<'a> {
        Lookalikes { client, patience: (global.timeout / 5).min(PATIENCE_MAX) }
    }

    async fn briefly<T>(&self, reading: impl Future<Output = Option<T>>) -> Option<T> {
        tokio::time::timeout(self.patience, reading).await.ok().flatten()
    }

    /// What a key is, after `get` has found no value.
    pub(super) async fn of_value(&self, key: &str) -> Option<Diagnostic> {
        self.briefly(self.lock_or_prefix(key, Attempt::Get)).await
    }

    /// Warnings for a write that is about to delete these keys. Its reply does not say which keys existed.
    ///
    /// # Errors
    /// When a key was meant as a prefix. A lock may share its name with a value, whose second deletion is no mistake.
    pub(super) async fn of_deleted(
        &self,
        keys: impl Iterator<Item = &str>,
    ) -> Result<Vec<Diagnostic>, Diagnostic> {
        let mut warnings = Vec::new();
        let reading = async {
            for key in keys {
                if self.client.get(key).await.ok()?.value.is_none() {
                    let found = self.lock_or_prefix(key, Attempt::Delete).await;
                    if found.is_some() && key.ends_with(PREFIX_ENDS) {
                        return found;
                    }
                    // Scripts delete keys that may not exist, and cron mails whatever they print.
                    let absent =
                        || process::shows_stderr().then(|| format!("{} did not exist", word(key)).into());
                    warnings.extend(found.or_else(absent));
                }
            }
            None
        };
        self.briefly(reading).await.map_or(Ok(warnings), |why| Err(why.context("nothing was changed")))
    }

    async fn lock_or_prefix(&self, key: &str, attempt: Attempt) -> Option<Diagnostic> {
        let (kind, steps) = match self.as_lock(key, attempt).await {
            Some(lock) => lock,
            None => self.as_prefix(key, attempt).await?,
        };
        let result = if attempt == Attempt::Delete { ", and was not deleted" } else { "" };
        Some(format!("{} is {kind}, not a key with a value{result}", word(key)).with_hints(steps))
    }

    /// The kind of lock that has this key, and the commands for it.
    async fn as_lock(&self, key: &str, attempt: Attempt) -> Option<(&'static str, Vec<String>)> {
        // A command that runs under a lock may keep a value under the same name.
        if variable("PALISADE_KEY").as_deref() == Some(key) {
            return None;
        }
        let lock = self.client.describe(key).await.ok()?.value;
        let (class, role) = (lock.class?, KeyView::read(self.client, &lock, 1).await.ok()?.role());
        let kind = match role {
            Role::Job => "a job",
            Role::Pool => "a pool",
            Role::Lock if class == Class::Election => "an election",
            Role::Lock if lock.holding > 0 => "a held lock",
            Role::Lock => "a free lock",
        };
        // The place of a pool cannot be retired alone.
        let (can_retire, key) = (place_of(key).is_none(), last_argument(key));
        let describe = format!("run `palisade describe {key}` to see its state and its holders");
        let steps = match (attempt, role, &lock.holders[..]) {
            (Attempt::Delete, Role::Lock | Role::Job, [holder]) => vec![
                describe,
                format!(
                    "to take the lock away, run `palisade force-release --epoch {} --reason TEXT {key}`. \
                     The old holder may keep running",
                    holder.epoch
                ),
            ],
            (Attempt::Delete, Role::Job, []) => {
                vec![
                    format!("to prevent new runs, run `palisade job pause --reason TEXT {key}`"),
                    format!(
                        "to delete its record, run `palisade retire {key}`. Completed \
                         slots can then run again"
                    ),
                ]
            }
            (Attempt::Delete, _, []) if can_retire => {
                vec![format!("to delete its record, run `palisade retire {key}`")]
            }
            _ => vec![describe],
        };
        Some((kind, steps))
    }

    async fn as_prefix(&self, key: &str, attempt: Attempt) -> Option<(&'static str, Vec<String>)> {
        // A list asks every shard, so a script does not pay for one whenever an ordinary key is missing.
        let prefix = match key.ends_with(PREFIX_ENDS) {
            true => key.trim_end_matches('*').to_owned(),
            false => process::shows_stderr().then(|| format!("{key}/"))?,
        };
        let step = match self.values_under(&prefix).await {
            Some(list) if attempt == Attempt::Delete => {
                format!("{list}, and pass their full names to `delete`")
            }
            Some(list) => list,
            None => self.locks_under(&prefix).await?,
        };
        Some(("a key prefix", vec![step]))
    }

    /// How to list the values with a prefix, if there are any.
    pub(super) async fn values_under(&self, prefix: &str) -> Option<String> {
        self.briefly(async { self.client.values(prefix, None, 1).await.ok()?.rows.pop() }).await?;
        Some(format!("run `palisade ls {}` to list the keys with values", last_argument(prefix)))
    }

    /// How to list the locks with a prefix, if there are any.
    pub(super) async fn locks_under(&self, prefix: &str) -> Option<String> {
        let reading = async { self.client.locks(before(prefix).as_deref(), LOCKS_READ).await.ok() };
        self.briefly(reading).await?.rows.iter().find(|row| row.key.starts_with(prefix))?;
        Some(format!(
            "run `palisade locks {}` to list the locks, elections, jobs and pools",
            last_argument(prefix)
        ))
    }

    /// What a key is, if it has a value and is not a lock.
    pub(super) async fn of_lock(&self, key: &str) -> Option<Diagnostic> {
        let reading = async {
            let row = self.client.get(key).await.ok()?.value?;
            self.client.describe(key).await.ok()?.value.class.is_none().then_some(row)
        };
        let (row, name, key) = (self.briefly(reading).await?, word(key), last_argument(key));
        let (kind, end) = match row.is_lasting() {
            true => ("a lasting", format!(", or `palisade delete {key}` to delete the key")),
            false => ("an ephemeral", format!(". The key is deleted when session {} ends", row.session)),
        };
        Some(
            format!("{name} is {kind} key with a value, not a lock")
                .hint(format!("run `palisade get {key}` to read the value{end}")),
        )
    }

    pub(super) async fn say_if_value(&self, key: &str) {
        if let Some(text) = self.of_lock(key).await {
            remark(&text);
        }
    }
}
