//! A short list whose items take each step together, so that their loads overlap (see `handlers/prefetch.rs`).

use core::hint::black_box;

/// How many commands are looked at together: enough to wait in common, and what they fetch stays in the
/// first cache until it is used.
pub(crate) const AHEAD: usize = 32;

/// At most one item for each command.
pub(crate) struct Few<T> {
    items: [T; AHEAD],
    len: usize,
}

impl<T: Copy + Default> Few<T> {
    pub(crate) fn new() -> Few<T> {
        Few { items: [T::default(); AHEAD], len: 0 }
    }

    #[inline]
    pub(crate) fn push(&mut self, item: T) {
        self.items[self.len] = item;
        self.len += 1;
    }

    /// One step for each item.
    #[inline]
    pub(crate) fn pass<U: Copy + Default>(&self, step: impl Fn(T) -> U) -> Few<U> {
        let mut items = [U::default(); AHEAD];
        items.iter_mut().zip(&self.items[..self.len]).for_each(|(to, &item)| *to = step(item));
        Few { items, len: self.len }
    }

    /// A last step, which only reads.
    #[inline]
    pub(crate) fn touch(&self, read: impl Fn(T) -> Option<u64>) {
        black_box(self.items[..self.len].iter().fold(0, |sum, &item| sum ^ read(item).unwrap_or(0)));
    }

    #[inline]
    pub(crate) fn items(&self) -> &[T] {
        &self.items[..self.len]
    }
}

impl<T: Copy + Default> FromIterator<T> for Few<T> {
    #[inline]
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Few<T> {
        let mut few = Few::new();
        items.into_iter().for_each(|item| few.push(item));
        few
    }
}
