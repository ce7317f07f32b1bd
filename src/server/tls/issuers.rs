//! Counts the connected clients by the issuer of their certificates, so that an operator sees when an old authority
//! can be taken out.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use palisade_types::Name;

use super::lock;

/// Issuers that have had a connection, each with one reference more than it has now.
#[derive(Debug, Default)]
pub(crate) struct Issuers(Mutex<BTreeMap<Option<Name>, Arc<()>>>);

/// One connection, until it is dropped.
#[derive(Debug)]
pub(super) struct Counted {
    _reference: Arc<()>,
}

impl Issuers {
    pub(super) fn count(&self, issuer: Option<Name>) -> Counted {
        let mut all = lock(&self.0);
        if !all.contains_key(&issuer) {
            all.retain(|_, one| Arc::strong_count(one) > 1);
        }
        Counted { _reference: Arc::clone(all.entry(issuer).or_default()) }
    }

    /// Those that have connections, and how many.
    pub(crate) fn in_use(&self) -> Vec<(Option<Name>, usize)> {
        let all = lock(&self.0);
        let counts = all.iter().map(|(issuer, one)| (issuer.clone(), Arc::strong_count(one) - 1));
        counts.filter(|(_, count)| *count > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_listed_while_it_has_connections_and_then_forgotten() {
        let (issuers, [old, new]) = (Issuers::default(), ["cn:a", "cn:b"].map(|name| Name::new(name).ok()));
        let of_old = [issuers.count(old.clone()), issuers.count(old.clone())];
        let _of_new = issuers.count(new.clone());
        assert_eq!(issuers.in_use(), [(old.clone(), 2), (new.clone(), 1)]);
        drop(of_old);
        assert_eq!(issuers.in_use(), [(new, 1)]);
        let _nameless = issuers.count(None);
        assert!(!lock(&issuers.0).contains_key(&old));
    }
}
