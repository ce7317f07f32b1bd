//! The connected clients by the issuer of their certificates, so that an operator sees when an old authority can be
//! taken out, and who still uses it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use palisade_types::{Caller, Name};

use super::lock;

/// So many clients of an issuer are named in the log.
const NAMED_MAX: usize = 10;

/// Only issuers with connections are kept.
#[derive(Clone, Debug, Default)]
pub(crate) struct Issuers(Arc<Mutex<Connected>>);

#[derive(Debug, Default)]
struct Connected {
    by_issuer: BTreeMap<Option<Name>, BTreeMap<u64, Arc<Caller>>>,
    entered: u64,
}

/// A connection is listed until this is dropped.
#[derive(Debug)]
pub(super) struct Listed {
    list: Issuers,
    issuer: Option<Name>,
    number: u64,
}

/// An issuer that has connections.
#[derive(Debug)]
pub(crate) struct InUse {
    pub(crate) issuer: String,
    pub(crate) connections: usize,
    /// The clients of the oldest of them.
    oldest: Vec<Arc<Caller>>,
}

impl Issuers {
    pub(super) fn list(&self, issuer: Option<Name>, caller: &Arc<Caller>) -> Listed {
        let mut all = lock(&self.0);
        all.entered += 1;
        let number = all.entered;
        all.by_issuer.entry(issuer.clone()).or_default().insert(number, Arc::clone(caller));
        Listed { list: self.clone(), issuer, number }
    }

    pub(crate) fn in_use(&self) -> Vec<InUse> {
        let one = |(issuer, callers): (&Option<Name>, &BTreeMap<u64, Arc<Caller>>)| InUse {
            issuer: issuer.as_ref().map_or("no name", Name::as_str).to_owned(),
            connections: callers.len(),
            oldest: callers.values().take(NAMED_MAX).cloned().collect(),
        };
        lock(&self.0).by_issuer.iter().map(one).collect()
    }

    /// Writes a line for each issuer.
    pub(super) fn log(&self) {
        let named = |caller: &Arc<Caller>| {
            format!("{} at {}", caller.name(), caller.address().map_or("?", Name::as_str))
        };
        for InUse { issuer, connections, oldest } in self.in_use() {
            let oldest = oldest.iter().map(named).collect::<Vec<_>>().join(", ");
            tracing::info!(issuer, connections, oldest, "clients use this issuer");
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let by_issuer = &mut lock(&self.list.0).by_issuer;
        let Some(callers) = by_issuer.get_mut(&self.issuer) else { return };
        callers.remove(&self.number);
        if callers.is_empty() {
            by_issuer.remove(&self.issuer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_listed_with_its_oldest_clients_while_it_has_any() {
        let issuers = Issuers::default();
        let list = |issuer: &str, n: usize| {
            let caller = Caller::new(vec![Name::new(&format!("cn:{n}")).unwrap()], None).unwrap();
            issuers.list(Name::new(issuer).ok(), &Arc::new(caller))
        };
        let seen = || -> Vec<String> {
            let line = |one: InUse| {
                format!("{} {} {} {}", one.issuer, one.connections, one.oldest.len(), one.oldest[0].name())
            };
            issuers.in_use().into_iter().map(line).collect()
        };
        let mut of_old: Vec<Listed> = (0..13).map(|n| list("cn:old", n)).collect();
        let _nameless = list("", 13);
        of_old.remove(0);
        assert_eq!(seen(), ["no name 1 1 cn:13", "cn:old 12 10 cn:1"]);
        drop(of_old);
        assert_eq!(seen(), ["no name 1 1 cn:13"]);
    }
}
