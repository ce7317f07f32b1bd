//! Divides all names into ranges, and finds the range of a name.
//!
//! Every new key searches here, and the ranges change only once in hundreds of keys. So they are a sorted array, and each
//! has the start of its bound in place: a search mostly compares a few numbers and follows no pointer.

use alloc::boxed::Box;
use alloc::vec::Vec;

/// The bound of the last range. It is above every name, because UTF-8 never has this byte.
pub(crate) const TOP: &[u8] = &[0xff];

/// The first bytes of a name, filled up with zeros. Two heads that differ are in the order of their names.
type Head = (u128, u128);

#[inline]
fn head_of(name: &[u8]) -> Head {
    let mut bytes = [[0; 16]; 2];
    let len = name.len().min(size_of::<Head>());
    bytes.as_flattened_mut()[..len].copy_from_slice(&name[..len]);
    bytes.map(u128::from_be_bytes).into()
}

pub(crate) struct Range {
    head: Head,
    /// No name in the range is above this, and all are above the bound of the range before.
    pub(crate) bound: Box<[u8]>,
    pub(crate) bucket: u32,
}

#[derive(Default)]
pub(crate) struct Ranges(Vec<Range>);

impl Ranges {
    #[inline]
    fn position(&self, name: &[u8]) -> usize {
        let head = head_of(name);
        self.0.partition_point(
            |range| if range.head == head { *range.bound < *name } else { range.head < head },
        )
    }

    /// The range of this name, and all that follow.
    #[inline]
    pub(crate) fn starting_at(&self, name: &[u8]) -> &[Range] {
        &self.0[self.position(name)..]
    }

    pub(crate) fn insert(&mut self, bound: &[u8], bucket: u32) {
        self.0.insert(self.position(bound), Range { head: head_of(bound), bound: bound.into(), bucket });
    }

    pub(crate) fn remove(&mut self, bound: &[u8]) {
        self.0.remove(self.position(bound));
    }

    pub(crate) fn into_vec(self) -> Vec<Range> {
        self.0
    }
}
