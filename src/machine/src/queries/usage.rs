//! The replicated part of the accounts, as rows for readers.

use alloc::boxed::Box;

use palisade_types::usage::{Account, AccountKind, UsageRow};

use crate::containers::prefix::with_prefix;
use crate::machine::Machine;
use crate::records::tally::{Usage, Use};

fn row(kind: AccountKind, name: &str, usage: &Usage, counted: [Use; 4]) -> UsageRow {
    let mut row = UsageRow::new(Account::new(kind, name));
    for what in counted {
        row.used[what.quota()] = Some(usage[what as usize].cast_unsigned());
    }
    row
}

impl Machine {
    /// The accounts of one kind whose names begin with `prefix`, in order. The rows have no quotas.
    pub fn usage<'a>(
        &'a self,
        kind: AccountKind,
        prefix: &'a str,
        after: Option<&str>,
    ) -> Box<dyn Iterator<Item = UsageRow> + 'a> {
        match (kind, &self.access.tally) {
            (AccountKind::Name | AccountKind::Owner, _) => {
                Box::new(self.access.accounts.list(kind, prefix, after).map(move |(name, usage, caller)| {
                    let mut row = row(kind, name, usage, [Use::Session, Use::Key, Use::Waiter, Use::Bytes]);
                    row.other_names = caller.names()[1..].into();
                    row
                }))
            }
            (AccountKind::Prefix, Some(tally)) => {
                let counted = [Use::Key, Use::Waiter, Use::Kept, Use::Bytes];
                let rows = with_prefix(&tally.by_prefix, prefix, after);
                Box::new(rows.map(move |(prefix, usage)| row(kind, prefix, usage, counted)))
            }
            _ => Box::new(core::iter::empty()),
        }
    }
}
