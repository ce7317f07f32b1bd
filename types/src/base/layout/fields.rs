//! The usual layouts of numbers, IDs, names and containers.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::num::{NonZeroU16, NonZeroU64};

use super::{Field, Layout, List, Usual};
use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::diagnostic::Diagnostic;
use crate::base::ids::{
    ClusterId, Epoch, Incarnation, LogIndex, NodeId, Revision, SessionId, SessionToken, ShardId, Term, Ticket,
};
use crate::base::name::{Name, NameError};
use crate::base::value::Value;
use crate::capacity::limits::VALUE_BYTES_MAX;
use crate::changes::watch::ClusterIdentity;
use crate::cluster::version::ClusterVersion;
use crate::locks::waits::SessionGroup;

/// The maximum length of a text for people, in bytes.
pub const TEXT_BYTES_MAX: usize = 512;

/// Appends a text for people: its length in two bytes, then UTF-8. A text that is too long is cut at a character.
pub fn put_text(w: &mut Writer<'_>, text: &str) {
    w.name(&text[..text.floor_char_boundary(TEXT_BYTES_MAX)]);
}

/// Reads a length in two bytes, and then UTF-8 that need not follow the rules for names.
///
/// # Errors
/// Fails if the text is longer than `max`, is incomplete, or is not UTF-8.
pub fn take_text(r: &mut Reader<'_>, what: &'static str, max: usize) -> Result<String, DecodeError> {
    let len = usize::from(r.u16()?);
    if len > max {
        return Err(DecodeError::TooLong { what, max });
    }
    Ok(str::from_utf8(r.take(len)?).map_err(|_| NameError::NotUtf8)?.into())
}

/// Each line has a type, its encoder and its decoder. Two more expressions replace the layout of the type's option.
macro_rules! primitives {
    (|$value:ident, $w:ident, $r:ident, $what:ident| $(
        $type:ty: $put:expr, $take:expr $(, option: $put_option:expr, $take_option:expr)?;
    )*) => {$(
        #[allow(unused_variables, reason = "few types need the name of the field")]
        impl<'a> Field<'a> for $type {
            #[inline]
            fn put(&self, $w: &mut Writer<'_>) {
                let $value = self;
                $put;
            }

            #[inline]
            fn take($r: &mut Reader<'a>, $what: &'static str) -> Result<Self, DecodeError> {
                $take
            }

            $(
                #[inline]
                fn put_option($value: Option<&Self>, $w: &mut Writer<'_>) {
                    $put_option;
                }

                #[inline]
                fn take_option($r: &mut Reader<'a>, _: &'static str) -> Result<Option<Self>, DecodeError> {
                    $take_option
                }
            )?
        }
    )*};
}

primitives! { |it, w, r, what|
    bool: w.bool(*it), r.bool(what);
    u8: w.u8(*it), r.u8();
    u16: w.u16(*it), r.u16();
    u32: w.u32(*it), r.u32();
    u64: w.u64(*it), r.u64();
    u128: w.u128(*it), r.u128();
    i64: w.u64(it.cast_unsigned()), r.u64().map(u64::cast_signed);
    NonZeroU16: w.u16(it.get()), r.non_zero_u16(what);
    NonZeroU64: w.u64(it.get()), NonZeroU64::new(r.u64()?).ok_or(DecodeError::Unknown { what, value: 0 });

    ClusterVersion: w.u16(it.0), r.u16().map(Self);
    NodeId: w.u32(it.0), r.u32().map(Self), option: w.opt_node(it.copied()), r.opt_node();
    ShardId: w.u32(it.0), r.u32().map(Self);
    ClusterIdentity: w.u64(it.0), r.u64().map(Self);
    Epoch: w.u64(it.0), r.u64().map(Self);
    LogIndex: w.u64(it.0), r.u64().map(Self);
    Revision: w.u64(it.0), r.u64().map(Self);
    SessionGroup: w.u64(it.0), r.u64().map(Self);
    Term: w.u64(it.0), r.u64().map(Self);
    Ticket: w.u64(it.0), r.u64().map(Self);
    ClusterId: w.u128(it.0), r.u128().map(Self);
    Incarnation: w.u128(it.0), r.u128().map(Self);
    SessionToken: w.u128(it.0), r.u128().map(Self);
    SessionId: w.session(*it), r.session();

    Name: w.name(it), r.name(), option: w.opt_name(it.map(Name::as_str)), r.opt_name();
    &'a str: w.name(it), r.name_str(), option: w.opt_name(it.copied()), r.opt_name_str();
    String: put_text(w, it), take_text(r, "text", TEXT_BYTES_MAX);
    Diagnostic: put_text(w, &it.to_string()), String::take(r, what).map(|line| Diagnostic::from_line(&line));
    Value: w.bytes(it), r.bytes("value", VALUE_BYTES_MAX).map(Value::from);
    &'a [u8]: w.bytes(it), r.bytes("value", VALUE_BYTES_MAX);
}

/// Like `primitives!`, for types that contain a field of type `T`.
macro_rules! containers {
    (|$value:ident, $w:ident, $r:ident, $what:ident| $($type:ty $(where $more:ident)?: $put:expr, $take:expr;)*) => {$(
        impl<'a, T: Field<'a> $(, $more: Field<'a>)?> Field<'a> for $type {
            #[inline]
            fn put(&self, $w: &mut Writer<'_>) {
                let $value = self;
                $put;
            }

            #[inline]
            fn take($r: &mut Reader<'a>, $what: &'static str) -> Result<Self, DecodeError> {
                $take
            }
        }
    )*};
}

containers! { |it, w, r, what|
    Option<T>: T::put_option(it.as_ref(), w), T::take_option(r, what);
    Box<T>: T::put(it, w), T::take(r, what).map(Box::new);
    Arc<T>: T::put(it, w), T::take(r, what).map(Arc::new);
    Vec<T>: List(Usual("item")).put(w, it), List(Usual(what)).take(r);
    [T; 2]: { it[0].put(w); it[1].put(w) }, Ok([T::take(r, what)?, T::take(r, what)?]);
    (T, U) where U: { it.0.put(w); it.1.put(w) }, Ok((T::take(r, what)?, U::take(r, what)?));
}
