//! A page of packed records. Its bytes never change once the page is sealed, so a copy of the page shares them.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::Epoch;

use super::{By, bytes};
use crate::containers::runs::sorted;

/// Unit tests use tiny pages, so that the comparisons with the model fill, thin out and merge them.
pub(super) const ROWS_MAX: usize = if cfg!(test) { 4 } else { 1_024 };

/// All that is needed to forget a record, which therefore reads none of the record's bytes.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    /// Rises from the oldest record to the newest. It is not replicated.
    pub(super) number: u64,
    pub(crate) epoch: Epoch,
    /// The bytes of the key and the resource.
    pub(crate) name_bytes: u32,
    /// Where the record's bytes begin.
    pub(super) start: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Gone,
    Plain,
    /// The record is also the claim of its key to its resource.
    Registered,
}

#[derive(Clone, Default)]
struct Body {
    rows: Vec<Row>,
    bytes: Vec<u8>,
    /// In a sealed page: the rows in the order of each name.
    orders: Option<[Vec<u16>; 2]>,
}

#[derive(Clone, Default)]
pub(super) struct Page {
    body: Arc<Body>,
    pub(super) states: Vec<State>,
    /// The first row that is not gone, and how many such rows there are.
    pub(super) first: usize,
    pub(super) live: usize,
}

impl Page {
    /// An empty page with room for about as much as this one has.
    pub(super) fn alike(&self) -> Page {
        let bytes = Vec::with_capacity((self.body.bytes.len() * 33 / 32).next_multiple_of(4_096));
        let body = Arc::new(Body { rows: Vec::with_capacity(ROWS_MAX), bytes, orders: None });
        Page { body, states: Vec::with_capacity(ROWS_MAX), first: 0, live: 0 }
    }

    /// A sealed page with what is left of these pages.
    pub(super) fn merge(pages: impl Iterator<Item = Page>) -> Page {
        let mut merged = Page::default();
        for page in pages {
            for at in page.positions(By::Key) {
                merged.push(page.rows()[at], page.states[at], |out| out.extend_from_slice(page.record(at)));
            }
        }
        merged.seal();
        merged
    }

    #[inline]
    pub(super) fn rows(&self) -> &[Row] {
        &self.body.rows
    }

    pub(super) fn record(&self, at: usize) -> &[u8] {
        let end = self.rows().get(at + 1).map_or(self.body.bytes.len(), |next| next.start as usize);
        &self.body.bytes[self.rows()[at].start as usize..end]
    }

    #[inline]
    pub(super) fn name(&self, at: usize, by: By) -> &[u8] {
        bytes::name(&self.body.bytes[self.rows()[at].start as usize..], by)
    }

    /// Whether a row can be found by this name.
    #[inline]
    pub(super) fn has(&self, at: usize, by: By) -> bool {
        matches!((self.states[at], by), (State::Registered, _) | (State::Plain, By::Key))
    }

    pub(super) fn positions(&self, by: By) -> impl Iterator<Item = usize> {
        (self.first..self.states.len()).filter(move |&at| self.has(at, by))
    }

    #[inline]
    pub(super) fn push(&mut self, row: Row, state: State, write: impl FnOnce(&mut Vec<u8>)) {
        let body = Arc::make_mut(&mut self.body);
        body.rows.push(Row { start: body.bytes.len() as u32, ..row });
        write(&mut body.bytes);
        self.states.push(state);
        self.live += 1;
    }

    /// Returns the state that the row had.
    #[inline]
    pub(super) fn remove(&mut self, at: usize) -> State {
        let before = core::mem::replace(&mut self.states[at], State::Gone);
        self.first += self.states[self.first..].iter().take_while(|state| **state == State::Gone).count();
        self.live -= 1;
        before
    }

    pub(super) fn is_sealed(&self) -> bool {
        self.body.orders.is_some()
    }

    /// Sorts the names while they are still in the CPU's caches.
    pub(super) fn seal(&mut self) {
        let by_key = self.sort(By::Key);
        // Resources are usually named after their keys. A walk skips the rows that are not registered.
        let is_like_key = |at| core::ptr::eq(self.name(at, By::Key), self.name(at, By::Resource));
        let by_resource =
            if self.positions(By::Key).all(is_like_key) { by_key.clone() } else { self.sort(By::Resource) };
        Arc::make_mut(&mut self.body).orders = Some([by_key, by_resource]);
    }

    fn sort(&self, by: By) -> Vec<u16> {
        sorted(self.positions(by).map(|at| at as u16), |at| self.name(at.into(), by))
    }

    /// The names that have this prefix and are above `after`, in order, each with its row.
    pub(super) fn walk<'a>(
        &'a self,
        by: By,
        prefix: &[u8],
        after: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], usize)> {
        let sealed = self.body.orders.as_ref().map(|orders| Cow::from(&orders[by as usize]));
        let order = sealed.unwrap_or_else(|| self.sort(by).into());
        let from = order.partition_point(|&at| {
            let name = self.name(at.into(), by);
            name < prefix || name <= after
        });
        let rows = (from..order.len()).map(move |nth| usize::from(order[nth]));
        let names = rows.filter(move |&at| self.has(at, by)).map(move |at| (self.name(at, by), at));
        names.take_while(move |(name, _)| name.starts_with(prefix))
    }
}
