//! The kinds of fields in requests and answers. Each is checked as it is read, and its schema states the same rule.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;
use std::marker::PhantomData;
use std::num::NonZeroU64;

use palisade_types::history::HistoryPosition;
use palisade_types::limits::VALUE_BYTES_MAX;
use palisade_types::name::NAME_BYTES_MAX;
use palisade_types::{
    Cause, Diagnostic, Explain, FenceError, SHARDS_MAX, SessionId, SessionToken, Value, usage,
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) use crate::handle::{PART_BYTES_MAX, Session};
use crate::handle::{digits, session, session_id, token};
use crate::problem::Problem;

/// The characters of names, as `palisade_types::name::check` has them.
const NAME_PATTERN: &str = r"^[^\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]*$";
/// The highest number that every language reads exactly.
const EXACT_MAX: u64 = (1 << 53) - 1;

/// A field that is a string: how it is read, and its schema.
macro_rules! text_field {
    ($name:ident, $parse:expr, $schema:tt) => {
        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<$name, D::Error> {
                from.deserialize_str(Parser($parse)).map($name)
            }
        }

        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                let mut schema = json_schema!($schema);
                schema.insert("type".to_owned(), "string".into());
                schema
            }
        }
    };
}

thread_local! {
    /// Why the last field was rejected. An error of serde carries only a message, which may quote the request.
    static REJECTED: Cell<Option<Diagnostic>> = const { Cell::new(None) };
}

/// A message of serde, with hints if it is the rejection of a text field.
pub(crate) fn with_hints_of_field(message: &str) -> Diagnostic {
    REJECTED.take().filter(|why| why.message() == message).unwrap_or_else(|| message.into())
}

struct Parser<T>(fn(&str) -> Result<T, Diagnostic>);

impl<T> Visitor<'_> for Parser<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        self.0(text).map_err(|why| {
            let error = E::custom(why.message());
            REJECTED.set(Some(why));
            error
        })
    }
}

/// Writes what prints as a string, without making one.
pub(crate) fn as_text<S: Serializer>(what: &impl fmt::Display, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(what)
}

#[derive(Clone, Debug)]
pub(crate) struct Name(pub(crate) palisade_types::Name);

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.0.as_str())
    }
}

text_field!(Name, name, {
    "description": "A key, resource name, slot or tag. It must be 1 to 512 bytes of UTF-8, without control characters.",
    "minLength": 1, "maxLength": NAME_BYTES_MAX, "pattern": NAME_PATTERN, "examples": ["reports/daily"],
});

fn name(text: &str) -> Result<palisade_types::Name, Diagnostic> {
    palisade_types::Name::new(text).map_err(|error| error.to_string().into())
}

#[derive(Clone, Debug)]
pub(crate) struct Prefix(pub(crate) Option<palisade_types::Name>);

text_field!(Prefix, |text| (!text.is_empty()).then(|| name(text)).transpose(), {
    "description": "A key prefix. The empty string matches all keys.",
    "maxLength": NAME_BYTES_MAX, "pattern": NAME_PATTERN, "examples": ["reports/"],
});

#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Digits(#[serde(serialize_with = "as_text")] pub(crate) u64);

text_field!(Digits, |text| digits(text, 19).ok_or_else(|| "expected up to 19 digits, such as \"7\"".into()), {
    "description": "An epoch, barrier or revision, as a string of digits. The value is a string because it \
                    can exceed 2^53.",
    "pattern": "^[0-9]{1,19}$",
});

#[derive(Clone, Copy, Debug)]
pub(crate) struct Registration(pub(crate) NonZeroU64);

text_field!(Registration, registration, {
    "description": "A random number above 0, as a string of digits. Draw it once for each registration.",
    "pattern": "^[1-9][0-9]{0,18}$",
});

fn registration(text: &str) -> Result<NonZeroU64, Diagnostic> {
    let number = digits(text, 19).filter(|_| !text.starts_with('0')).and_then(NonZeroU64::new);
    number.ok_or_else(|| "expected up to 19 digits that do not begin with 0, such as \"7\"".into())
}

#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct SessionName(#[serde(serialize_with = "as_text")] pub(crate) SessionId);

text_field!(SessionName, |text| session_id(text).ok_or_else(|| "expected a `session_id`, such as \"0-17\"".into()), {
    "description": "The public ID of a session.",
    "pattern": "^[0-9]{1,9}-[0-9]{1,19}$",
});

#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Position(#[serde(serialize_with = "as_text")] pub(crate) HistoryPosition);

text_field!(Position, |text| text.parse().map_err(Diagnostic::from), {
    "description": "The position at which a history page starts. Treat it as opaque.",
    "pattern": "^([0-9]{1,19}|18446744073709551615)-[0-9]{1,19}$",
});

#[derive(Clone, Copy)]
pub(crate) struct Secret(pub(crate) SessionToken);

text_field!(Secret, |text| token(text).ok_or_else(|| "expected 32 random hexadecimal digits".into()), {
    "description": "32 random hexadecimal digits. Generate a new secret for each session. With a secret, \
                    the request that opens the session is safe to retry.",
    "pattern": "^[0-9a-fA-F]{32}$",
});

text_field!(Session, session, {
    "description": "The secret handle of a session. Anyone who has the handle can act for the session. The \
                    handle of a whole session covers its parts in all shards. Treat the handle as opaque.",
    "pattern": r"^([0-9]{1,9}-[0-9]{1,19}|0(-[0-9]{1,19}){2,64})\.[0-9a-fA-F]{32}$",
});

impl Serialize for Session {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&self.text())
    }
}

pub(crate) struct Fence(pub(crate) palisade_types::Fence);

text_field!(Fence, fence, {
    "description": "A fencing token, as returned in the `fence` field of a grant.",
    "pattern": "^.+(@|%40)[0-9]{1,19}/[0-9]{1,19}$", "examples": ["report@5/5"],
});

fn fence(text: &str) -> Result<palisade_types::Fence, Diagnostic> {
    text.parse().map_err(|error: FenceError| error.to_string().hint("send the `fence` field of a grant"))
}

pub(crate) struct Text(pub(crate) Value);

text_field!(Text, |text| value(text.as_bytes()), {
    "description": "A value as text. It can be at most 16,384 bytes.",
    "maxLength": VALUE_BYTES_MAX,
});

pub(crate) struct Hex(pub(crate) Value);

text_field!(Hex, |text| value(&unhex(text).ok_or("expected two hexadecimal digits for each byte")?), {
    "description": "A binary value, as two hexadecimal digits per byte. It can be at most 16,384 bytes.",
    "maxLength": 2 * VALUE_BYTES_MAX, "pattern": "^([0-9a-fA-F]{2})*$",
});

fn value(bytes: &[u8]) -> Result<Value, Diagnostic> {
    match bytes.len() {
        ..=VALUE_BYTES_MAX => Ok(bytes.into()),
        length => {
            Err(format!("a value can be at most {VALUE_BYTES_MAX} bytes, and this value is {length} bytes")
                .into())
        }
    }
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
    pairs.iter().map(|&[high, low]| Some(digit(high)? << 4 | digit(low)?)).collect()
}

/// The value that a request gives in `value` or in `value_hex`, if it gives one.
pub(crate) fn given(text: Option<Text>, hex: Option<Hex>) -> Result<Option<Value>, Problem> {
    match (text, hex) {
        (Some(_), Some(_)) => {
            Err(Problem::bad_field("value_hex", "send either `value` or `value_hex`, not both"))
        }
        (Some(Text(value)), None) | (None, Some(Hex(value))) => Ok(Some(value)),
        (None, None) => Ok(None),
    }
}

/// A value in an answer. Flattened, it is the field `value` if it is UTF-8, and otherwise `value_hex`.
#[derive(Clone, Debug)]
pub(crate) struct Shown(pub(crate) Value);

impl Serialize for Shown {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut fields = to.serialize_map(Some(1))?;
        match str::from_utf8(&self.0) {
            Ok(text) => fields.serialize_entry("value", text)?,
            Err(_) => {
                let hex = fmt::from_fn(|f| self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}")));
                fields.serialize_entry("value_hex", &format_args!("{hex}"))?;
            }
        }
        fields.end()
    }
}

impl JsonSchema for Shown {
    fn schema_name() -> Cow<'static, str> {
        "Shown".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let (text, hex) = (generator.subschema_for::<Text>(), generator.subschema_for::<Hex>());
        json_schema!({"type": "object", "properties": {"value": text, "value_hex": hex}})
    }
}

/// A whole number within bounds. `3.0` is one too, as in JSON Schema.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Whole<const MIN: u64, const MAX: u64>(pub(crate) u64);

pub(crate) type Ticket = Whole<1, EXACT_MAX>;
/// Milliseconds since 1970.
pub(crate) type Date = Whole<0, EXACT_MAX>;
pub(crate) type Limit = Whole<1, { palisade_types::limits::PAGE_ROWS_MAX as u64 }>;
pub(crate) type Shard = Whole<0, { SHARDS_MAX as u64 - 1 }>;

/// The rows that a request asks for.
pub(crate) fn rows<const MAX: u64>(limit: Option<Whole<1, MAX>>) -> u32 {
    limit.map_or(100, |limit| limit.0 as u32)
}

impl<'de, const MIN: u64, const MAX: u64> Deserialize<'de> for Whole<MIN, MAX> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_u64(Between(MIN, MAX)).map(Whole)
    }
}

struct Between(u64, u64);

impl Visitor<'_> for Between {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a whole number from {} to {}", self.0, self.1)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<u64, E> {
        let fits = (self.0..=self.1).contains(&number);
        if fits { Ok(number) } else { Err(E::invalid_value(Unexpected::Unsigned(number), &self)) }
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<u64, E> {
        let is_whole = number >= 0.0 && number.fract() == 0.0;
        if is_whole {
            self.visit_u64(number as u64)
        } else {
            Err(E::invalid_value(Unexpected::Float(number), &self))
        }
    }
}

impl<const MIN: u64, const MAX: u64> JsonSchema for Whole<MIN, MAX> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Whole{MIN}To{MAX}").into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "integer", "minimum": MIN, "maximum": MAX})
    }
}

/// A value that must be a JSON object. An array of its fields is rejected.
#[derive(JsonSchema)]
#[schemars(transparent)]
pub(crate) struct Object<T>(pub(crate) T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Fields(PhantomData)).map(Object)
    }
}

struct Fields<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Fields<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(fields))
    }
}

#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Consistency(
    #[serde(serialize_with = "as_text")] pub(crate) palisade_types::reply::Consistency,
);

text_field!(Consistency, consistency, {
    "description": "The consistency level of a read. The default is `linearizable`.",
    "enum": ["linearizable", "lease", "stale"],
});

fn consistency(text: &str) -> Result<palisade_types::reply::Consistency, Diagnostic> {
    use palisade_types::reply::Consistency::{Lease, Linearizable, Stale};
    match text {
        "linearizable" => Ok(Linearizable),
        "lease" => Ok(Lease),
        "stale" => Ok(Stale),
        _ => Err("expected `linearizable`, `lease` or `stale`".into()),
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Quota(pub(crate) usage::Quota);

fn quota_words() -> Vec<&'static str> {
    usage::Quota::ALL.iter().map(|quota| quota.word()).collect()
}

text_field!(Quota, quota, {"description": "Something that is counted for each account.", "enum": quota_words()});

fn quota(text: &str) -> Result<usage::Quota, Diagnostic> {
    usage::Quota::named(text).ok_or_else(|| format!("expected one of {}", quota_words().join(", ")).into())
}

/// Why a session has ended.
pub(crate) fn cause_word(cause: Cause) -> &'static str {
    match cause {
        Cause::Closed => "closed",
        Cause::Expired { .. } => "expired",
        Cause::ReportedDead { .. } => "reported_dead",
        Cause::Evicted { .. } => "evicted",
        Cause::Forgotten => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;

    #[test]
    fn a_handle_comes_back_as_it_went_out_and_nothing_shorter_is_one() {
        for ids in ["0-17", "3-17", "0-17-9-12"] {
            let text = format!("{ids}.{:032x}", 0xabc);
            assert_eq!(to_value(from_value::<Session>(json!(text)).unwrap()).unwrap(), json!(text));
            for end in 0..text.len() {
                assert!(from_value::<Session>(json!(text[..end])).is_err(), "{end}");
            }
            assert!(from_value::<Session>(json!(text.replacen(".0", ".+", 1))).is_err());
        }
        for ids in ["1-17-9", "0-17-", "0-17--9", "0-17-+9", &format!("0{}", "-1".repeat(65))] {
            assert!(from_value::<Session>(json!(format!("{ids}.{:032x}", 1))).is_err(), "{ids}");
        }
    }

    #[test]
    fn a_secret_has_exactly_32_hexadecimal_digits_of_either_case() {
        for (digit, zeros) in ('\0'..='ÿ').flat_map(|digit| [29, 30, 31].map(|zeros| (digit, zeros))) {
            let text = format!("f{digit}{}", "0".repeat(zeros));
            let expected = u128::from_str_radix(&text, 16).ok().filter(|_| zeros == 30);
            assert_eq!(token(&text).map(|token| token.0), expected, "{text}");
        }
    }

    #[test]
    fn any_bytes_come_back_as_they_were_given() {
        let mut random = palisade_types::Rng::new(1);
        for length in (0..500).map(|n| n % 5) {
            let bytes: Value = (0..length).map(|_| random.next_u64() as u8).collect();
            let shown = to_value(Shown(bytes.clone())).unwrap();
            let (text, hex) = (from_value(shown["value"].clone()), from_value(shown["value_hex"].clone()));
            assert_eq!(given(text.unwrap(), hex.unwrap()).unwrap(), Some(bytes));
        }
        for bad in ["0", "0g", "+1", "ää", &"00".repeat(VALUE_BYTES_MAX + 1)] {
            assert!(from_value::<Hex>(json!(bad)).is_err());
        }
    }
}
