//! Derives the borrowed and the owned form of commands, and the conversions between them, from one declaration.

use alloc::vec::Vec;

use palisade_types::write::{Write, WriteRef};
use palisade_types::{ActRef, DecodeError, Name, OperatorAct, Value};

macro_rules! commands {
    ($(
        $(#[$doc:meta])*
        $variant:ident { $($(#[$field_doc:meta])* $field:ident: $owned:ty $(as $borrowed:ty)?),* $(,)? },
    )*) => {
        /// What a replica is told to do. No command (zero bytes) is also one: the first of a leadership.
        ///
        /// This form owns its names. Tests and the model use it, while the leader and the replicas use [`CommandRef`].
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Command {
            $($(#[$doc])* $variant { $($(#[$field_doc])* $field: $owned,)* },)*
        }

        /// A [`Command`] whose names are borrowed from its bytes. Those of an acquire are not yet checked.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum CommandRef<'a> {
            $($(#[$doc])* $variant { $($(#[$field_doc])* $field: commands!(@type $owned $(as $borrowed)?),)* },)*
        }

        impl Command {
            /// The same command with borrowed names.
            pub fn as_ref(&self) -> CommandRef<'_> {
                match self {
                    $(Command::$variant { $($field),* } => CommandRef::$variant {
                        $($field: commands!(@lend $field $(as $borrowed)?),)*
                    },)*
                }
            }
        }

        impl CommandRef<'_> {
            /// The same command with names of its own.
            ///
            /// # Errors
            /// When a name is invalid.
            pub fn to_command(self) -> Result<Command, DecodeError> {
                Ok(match self {
                    $(CommandRef::$variant { $($field),* } => Command::$variant {
                        $($field: commands!(@own $field $(as $borrowed)?),)*
                    },)*
                })
            }
        }
    };
    (@type $owned:ty) => { $owned };
    (@type $owned:ty as $borrowed:ty) => { $borrowed };
    (@lend $field:ident) => { *$field };
    (@lend $field:ident as $borrowed:ty) => { Lend::lend($field) };
    (@own $field:ident) => { $field };
    (@own $field:ident as $borrowed:ty) => { Lend::own($field)? };
}

pub(super) use commands;

/// A field of a `Command` that a `CommandRef` has as a `B`.
pub(super) trait Lend<'a, B>: Sized {
    fn lend(&'a self) -> B;

    /// Copies the field, and checks what the decoder has left unchecked.
    fn own(borrowed: B) -> Result<Self, DecodeError>;
}

/// Each line has the two types, and the expressions of `lend` and `own`.
macro_rules! lend {
    (|$it:ident| $($owned:ty as $borrowed:ty: $lend:expr, $own:expr;)*) => {$(
        impl<'a> Lend<'a, $borrowed> for $owned {
            fn lend(&'a self) -> $borrowed {
                let $it = self;
                $lend
            }

            fn own($it: $borrowed) -> Result<Self, DecodeError> {
                Ok($own)
            }
        }
    )*};
}

lend! { |it|
    Name as &'a str: it, Name::new(it)?;
    Name as &'a [u8]: it.as_bytes(), Name::from_bytes(it)?;
    Option<Name> as Option<&'a str>: it.as_deref(), it.map(Name::new).transpose()?;
    Option<Name> as Option<&'a [u8]>: it.as_deref().map(str::as_bytes), it.map(Name::from_bytes).transpose()?;
    Value as &'a [u8]: it, Value::from(it);
    OperatorAct as ActRef<'a>: it.as_ref(), it.to_act()?;
    Write as WriteRef<'a>: it.as_ref(), it.to_write();
    Vec<[u8; 8]> as &'a [[u8; 8]]: it, it.to_vec();
    Vec<[u8; 16]> as &'a [[u8; 16]]: it, it.to_vec();
    // Only `Command::Named` has plain bytes.
    Vec<u8> as &'a [u8]: it, crate::Named::decode(it)?.to_bytes();
}
