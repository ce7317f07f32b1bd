use alloc::vec;
use alloc::vec::Vec;
use core::fmt::Debug;

use super::{Bounded, Custom, Field, Implied, Layout, Present, Usual, Variants, ZeroIsNone};
use crate::{DecodeError, Epoch, Name, NodeId, Reader, Writer, layout, variants};

#[derive(Clone, Debug, PartialEq)]
struct Record {
    is_open: bool,
    is_new: bool,
    number: u16,
}

#[derive(Clone, Debug, PartialEq)]
enum Shape {
    Unit,
    Pair(u8, u16),
    Wrapped(Record),
    Flags { low: bool, high: bool },
    Maybe { number: Option<u8> },
}

const BITS: Custom<(bool, bool)> = Custom(
    |w, &(low, high)| w.u8(u8::from(low) | u8::from(high) << 1),
    |r| r.u8().map(|bits| (bits & 1 != 0, bits & 2 != 0)),
);
const FEW: Bounded = Bounded { what: "few", max: 2, item_bytes: 2 };

layout! {
    struct Record { number, is_open, is_new as Usual("novelty") }
    enum Shape: u8, "shape" {
        1 => Unit,
        2 => Pair(first, second),
        3 => Wrapped(Record { is_new, is_open, number }),
        4 => Flags { low | high as BITS },
        5 => Maybe { number as Present } if number.is_some(),
        6 => Maybe { number as Implied(None) },
    }
}

struct Pairs;

variants! {
    impl Pairs for Shape: u16, "pair" {
        20 => Pair(first, second) if *second != 0,
        10 => Pair(first, second as Implied(0)),
    }
    except Unit, Wrapped, Flags, Maybe;
}

fn take<T: for<'a> Field<'a>>(bytes: &[u8]) -> Result<T, DecodeError> {
    T::take(&mut Reader::new(bytes), "field")
}

#[track_caller]
fn has_bytes<T: for<'a> Field<'a> + Debug + PartialEq>(value: T, expected: &[u8]) {
    let mut bytes = Vec::new();
    value.put(&mut Writer(&mut bytes));
    assert_eq!(bytes, expected);
    assert_eq!(take(&bytes), Ok(value));
    for len in 0..bytes.len() {
        assert_eq!(take::<T>(&bytes[..len]), Err(DecodeError::Short));
    }
}

#[test]
fn fields_have_the_order_of_their_row() {
    let record = Record { is_open: true, is_new: false, number: 0x0102 };
    has_bytes(record.clone(), &[2, 1, 1, 0]);
    has_bytes(Shape::Wrapped(record), &[3, 0, 1, 2, 1]);
    has_bytes(Shape::Unit, &[1]);
    has_bytes(Shape::Pair(7, 8), &[2, 7, 8, 0]);
    has_bytes(Shape::Flags { low: false, high: true }, &[4, 2]);
}

#[test]
fn the_first_row_that_fits_decides_the_tag() {
    has_bytes(Shape::Maybe { number: Some(9) }, &[5, 9]);
    has_bytes(Shape::Maybe { number: None }, &[6]);
    for (tag, expected, second) in [(10, &[7][..], 0), (20, &[7, 8, 0], 8)] {
        let mut bytes = Vec::new();
        Pairs.put_fields(&mut Writer(&mut bytes), &Shape::Pair(7, second));
        assert_eq!((Pairs.tag(&Shape::Pair(7, second)), &bytes[..]), (tag, expected));
        assert_eq!(Pairs.take_fields(tag, &mut Reader::new(&bytes)), Ok(Shape::Pair(7, second)));
    }
}

#[test]
fn an_error_names_the_first_invalid_field() {
    let unknown = |what, value| DecodeError::Unknown { what, value };
    assert_eq!(take::<Record>(&[0, 0, 2, 3]), Err(unknown("is_open", 2)));
    assert_eq!(take::<Record>(&[0, 0, 1, 3]), Err(unknown("novelty", 3)));
    assert_eq!(take::<Option<u8>>(&[2, 0]), Err(unknown("presence", 2)));
    assert_eq!(take::<Shape>(&[7]), Err(unknown("shape", 7)));
    assert_eq!(Pairs.take_fields(3, &mut Reader::new(&[])), Err(unknown("pair", 3)));
}

#[test]
fn only_types_without_a_spare_value_spend_a_byte_on_an_option() {
    has_bytes(Some(5_u8), &[1, 5]);
    has_bytes(None::<u8>, &[0]);
    has_bytes(Some(NodeId(5)), &[5, 0, 0, 0]);
    has_bytes(None::<NodeId>, &[0; 4]);
    has_bytes(Name::new("a").ok(), &[1, 0, b'a']);
    has_bytes(None::<Name>, &[0; 2]);
    assert_eq!(ZeroIsNone.take(&mut Reader::new(&[0; 8])), Ok(None::<Epoch>));
}

#[test]
fn a_list_does_not_trust_its_count() {
    has_bytes(vec![1_u8, 2], &[2, 0, 0, 0, 1, 2]);
    assert_eq!(take::<Vec<u128>>(&[0xff; 4]), Err(DecodeError::Short));
    let few = |bytes| -> Result<Vec<u16>, _> { FEW.take(&mut Reader::new(bytes)) };
    assert_eq!(few(&[2, 0, 0, 0, 1, 0, 2, 0]), Ok(vec![1, 2]));
    assert_eq!(few(&[3, 0, 0, 0]), Err(DecodeError::TooLong { what: "few", max: 2 }));
}

#[test]
#[should_panic(expected = "few has 3 items")]
fn a_list_that_exceeds_its_bound_is_not_encoded() {
    FEW.put(&mut Writer(&mut Vec::new()), &vec![0_u16; 3]);
}
