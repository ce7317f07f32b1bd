//! Layouts that are declared once, and from which both the encoder and the decoder are derived.
//!
//! A *row* lists the fields of a struct or variant in the order of their bytes:
//!
//! ```
//! use palisade_types::layout::{Blob, Field};
//! use palisade_types::{Key, Reader, Writer, layout};
//!
//! #[derive(Debug, PartialEq)]
//! enum Order {
//!     Stop,
//!     Store { key: Key, data: Vec<u8>, sync: bool },
//! }
//!
//! layout! {
//!     enum Order: u8, "order" {
//!         1 => Stop,
//!         2 => Store { sync, key, data as Blob("data", 1024) },
//!     }
//! }
//!
//! let order = Order::Store { key: Key::new("k").unwrap(), data: vec![7], sync: true };
//! let mut bytes = Vec::new();
//! order.put(&mut Writer(&mut bytes));
//! assert_eq!(bytes, [2, 1, 1, 0, b'k', 1, 0, 0, 0, 7]);
//! assert_eq!(Order::take(&mut Reader::new(&bytes), "order"), Ok(order));
//! ```
//!
//! | In a row | Bytes |
//! |---|---|
//! | `field` | Those of the field's type, which is a [`Field`] |
//! | `field as LAYOUT` | Those of a [`Layout`]. The expression can borrow the fields before this one |
//! | `a \| b as LAYOUT` | Those of a layout of the tuple `(a, b)`, for fields that share a byte of flags |
//!
//! A row that omits a field does not compile, and neither does a table that omits a variant.

mod fields;
mod macros;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::base::codec::{DecodeError, Reader, Writer};

pub use fields::{TEXT_BYTES_MAX, put_text, take_text};

/// A type that has a usual layout. Use [`layout!`](crate::layout!) to implement this trait.
pub trait Field<'a>: Sized {
    /// Appends the value.
    fn put(&self, w: &mut Writer<'_>);

    /// Reads a value. `what` names the field in an error, unless the type has a name for itself.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    fn take(r: &mut Reader<'a>, what: &'static str) -> Result<Self, DecodeError>;

    /// Appends a byte that says whether a value follows, and then the value. Names and node IDs override this method,
    /// because the empty name and node 0 can stand for `None`.
    #[inline]
    fn put_option(value: Option<&Self>, w: &mut Writer<'_>) {
        w.bool(value.is_some());
        if let Some(value) = value {
            value.put(w);
        }
    }

    /// Reads what [`Field::put_option`] wrote.
    ///
    /// # Errors
    /// As [`Field::take`].
    #[inline]
    fn take_option(r: &mut Reader<'a>, what: &'static str) -> Result<Option<Self>, DecodeError> {
        Ok(if r.bool("presence")? { Some(Self::take(r, what)?) } else { None })
    }
}

/// A layout of `T` other than the usual one. A row names it after `as`.
pub trait Layout<'a, T> {
    /// Appends the value.
    fn put(self, w: &mut Writer<'_>, value: &T);

    /// Reads a value.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    fn take(self, r: &mut Reader<'a>) -> Result<T, DecodeError>;
}

/// The layouts of an enum whose tag is stored apart from the fields, or that belongs to another crate. Use
/// [`variants!`](crate::variants!) to implement this trait.
pub trait Variants<T> {
    /// What tells the variants apart.
    type Tag;

    /// The tag of the first row that fits the value.
    fn tag(self, value: &T) -> Self::Tag;

    /// Appends the fields of that row.
    fn put_fields(self, w: &mut Writer<'_>, value: &T);

    /// Reads the fields of the row with this tag.
    ///
    /// # Errors
    /// Fails if no row has the tag, or if the bytes do not start with the row's fields.
    fn take_fields(self, tag: Self::Tag, r: &mut Reader<'_>) -> Result<T, DecodeError>;
}

/// The usual layout, where errors call the field by this name.
#[derive(Clone, Copy)]
pub struct Usual(pub &'static str);

impl<'a, T: Field<'a>> Layout<'a, T> for Usual {
    #[inline]
    fn put(self, w: &mut Writer<'_>, value: &T) {
        value.put(w);
    }

    #[inline]
    fn take(self, r: &mut Reader<'a>) -> Result<T, DecodeError> {
        T::take(r, self.0)
    }
}

/// A handwritten encoder and its decoder.
pub struct Custom<T>(pub fn(&mut Writer<'_>, &T), pub fn(&mut Reader<'_>) -> Result<T, DecodeError>);

impl<T> Layout<'_, T> for Custom<T> {
    #[inline]
    fn put(self, w: &mut Writer<'_>, value: &T) {
        self.0(w, value);
    }

    #[inline]
    fn take(self, r: &mut Reader<'_>) -> Result<T, DecodeError> {
        self.1(r)
    }
}

// A derived implementation would require `T: Copy`.
impl<T> Copy for Custom<T> {}

impl<T> Clone for Custom<T> {
    fn clone(&self) -> Self {
        *self
    }
}

/// No bytes. The decoder fills in this value.
pub struct Implied<T>(pub T);

impl<T> Layout<'_, T> for Implied<T> {
    fn put(self, _: &mut Writer<'_>, _: &T) {}

    fn take(self, _: &mut Reader<'_>) -> Result<T, DecodeError> {
        Ok(self.0)
    }
}

/// An option without its first byte, in a row whose tag already says that the value is present.
pub struct Present;

impl<'a, T: Field<'a>> Layout<'a, Option<T>> for Present {
    fn put(self, w: &mut Writer<'_>, value: &Option<T>) {
        if let Some(value) = value {
            value.put(w);
        }
    }

    fn take(self, r: &mut Reader<'a>) -> Result<Option<T>, DecodeError> {
        T::take(r, "value").map(Some)
    }
}

/// An option of a type that counts from 1, so that zeros can stand for `None`.
pub struct ZeroIsNone;

impl<'a, T: Field<'a> + Copy + Default + PartialEq> Layout<'a, Option<T>> for ZeroIsNone {
    fn put(self, w: &mut Writer<'_>, value: &Option<T>) {
        value.unwrap_or_default().put(w);
    }

    fn take(self, r: &mut Reader<'a>) -> Result<Option<T>, DecodeError> {
        Ok(Some(T::take(r, "number")?).filter(|value| *value != T::default()))
    }
}

/// A byte string with its name in errors and its maximum length. The length takes four bytes.
pub struct Blob(pub &'static str, pub usize);

impl<'a, T: AsRef<[u8]> + From<&'a [u8]>> Layout<'a, T> for Blob {
    fn put(self, w: &mut Writer<'_>, value: &T) {
        w.bytes(value.as_ref());
    }

    fn take(self, r: &mut Reader<'a>) -> Result<T, DecodeError> {
        r.bytes(self.0, self.1).map(T::from)
    }
}

/// A boxed value in the given layout.
pub struct Boxed<L>(pub L);

impl<'a, T, L: Layout<'a, T>> Layout<'a, Box<T>> for Boxed<L> {
    fn put(self, w: &mut Writer<'_>, value: &Box<T>) {
        self.0.put(w, value);
    }

    fn take(self, r: &mut Reader<'a>) -> Result<Box<T>, DecodeError> {
        self.0.take(r).map(Box::new)
    }
}

/// A count in four bytes, and then the items in the given layout. Memory grows with the items that the decoder has
/// read, whatever the count claims.
pub struct List<L>(pub L);

impl<'a, T, L: Layout<'a, T> + Copy> Layout<'a, Vec<T>> for List<L> {
    fn put(self, w: &mut Writer<'_>, items: &Vec<T>) {
        w.u32(items.len() as u32);
        for item in items {
            self.0.put(w, item);
        }
    }

    fn take(self, r: &mut Reader<'a>) -> Result<Vec<T>, DecodeError> {
        let mut items = Vec::new();
        for _ in 0..r.u32()? {
            items.push(self.0.take(r)?);
        }
        Ok(items)
    }
}

/// Like [`List`], for a limited number of items of one size. Encoding a longer list is a bug and panics.
pub struct Bounded {
    /// The name of the list in errors.
    pub what: &'static str,
    /// The maximum number of items.
    pub max: usize,
    /// The size of an encoded item. The decoder allocates once, for the items that the remaining bytes can hold.
    pub item_bytes: usize,
}

impl<'a, T: Field<'a>> Layout<'a, Vec<T>> for Bounded {
    #[inline]
    fn put(self, w: &mut Writer<'_>, items: &Vec<T>) {
        assert!(items.len() <= self.max, "{} has {} items", self.what, items.len());
        items.put(w);
    }

    #[inline]
    fn take(self, r: &mut Reader<'a>) -> Result<Vec<T>, DecodeError> {
        let count = r.u32()? as usize;
        if count > self.max {
            return Err(DecodeError::TooLong { what: self.what, max: self.max });
        }
        let mut items = Vec::with_capacity(count.min(r.remaining() / self.item_bytes));
        for _ in 0..count {
            items.push(T::take(r, self.what)?);
        }
        Ok(items)
    }
}
