//! The macros that turn rows into code.

/// Implements [`Field`](crate::layout::Field) for types of the calling crate. The [module](mod@crate::layout) explains
/// rows.
///
/// | Declaration | Bytes |
/// |---|---|
/// | `struct Type { row }` | The fields |
/// | `enum Type: u8, "name" { 1 => Variant { row }, … }` | The tag, which errors call `name`, and then the fields |
/// | `handwritten Type, …;` | Those of the type's own `encode` and `decode` |
///
/// With `pub` before `struct` or `enum`, the type also gets public `encode` and `decode` methods.
///
/// A variant can have several rows, of which all but the last end with `if CONDITION`. The encoder uses the first row
/// that fits. `except Variant, …;` after the table names the variants that the caller must encode itself.
#[macro_export]
macro_rules! layout {
    () => {};
    (struct $type:ident $row:tt $($rest:tt)*) => {
        impl $crate::layout::Field<'_> for $type {
            fn put(&self, w: &mut $crate::Writer<'_>) {
                let $crate::row!(pattern $type $row) = self;
                $crate::row!(put w $row);
            }

            fn take(r: &mut $crate::Reader<'_>, _: &'static str) -> Result<Self, $crate::DecodeError> {
                Ok($crate::row!(take r $type $row))
            }
        }
        $crate::layout!($($rest)*);
    };
    (enum $type:ident $(<$life:lifetime>)?: $tag_type:ty, $what:literal $rows:tt except $($skip:ident),+; $($rest:tt)*) => {
        $crate::layout!(@enum $type [$($life)?] $tag_type, $what $rows $($skip)+);
        $crate::layout!($($rest)*);
    };
    (enum $type:ident $(<$life:lifetime>)?: $tag_type:ty, $what:literal $rows:tt $($rest:tt)*) => {
        $crate::layout!(@enum $type [$($life)?] $tag_type, $what $rows);
        $crate::layout!($($rest)*);
    };
    (pub $keyword:ident $type:ident $($rest:tt)*) => {
        impl $type {
            /// Appends the bytes of the value.
            #[inline]
            pub fn encode(&self, w: &mut $crate::Writer<'_>) {
                $crate::layout::Field::put(self, w);
            }

            /// Reads what [`Self::encode`] wrote.
            ///
            /// # Errors
            /// Fails if the bytes do not start with a valid encoding.
            #[inline]
            pub fn decode(r: &mut $crate::Reader<'_>) -> Result<$type, $crate::DecodeError> {
                $crate::layout::Field::take(r, stringify!($type))
            }
        }
        $crate::layout!($keyword $type $($rest)*);
    };
    (handwritten $($type:ty),+; $($rest:tt)*) => {
        $(impl<'a> $crate::layout::Field<'a> for $type {
            #[inline]
            fn put(&self, w: &mut $crate::Writer<'_>) {
                self.encode(w);
            }

            #[inline]
            fn take(r: &mut $crate::Reader<'a>, _: &'static str) -> Result<Self, $crate::DecodeError> {
                Self::decode(r)
            }
        })+
        $crate::layout!($($rest)*);
    };
    (@enum $type:ident [$($life:lifetime)?] $tag_type:ty, $what:literal {$(
        $tag:tt => $variant:ident $({ $($named:tt)* })? $(( $($unnamed:tt)* ))? $(if $guard:expr)?,
    )*} $($skip:ident)*) => {
        #[allow(clippy::needless_borrow, reason = "a layout borrows an earlier field, which only the decoder owns")]
        impl<'a> $crate::layout::Field<'a> for $type $(<$life>)? {
            #[inline]
            fn put(&self, w: &mut $crate::Writer<'_>) {
                match self {
                    $($crate::row!(pattern $type::$variant $({ $($named)* })? $(( $($unnamed)* ))?) $(if $guard)? => {
                        <$tag_type as $crate::layout::Field>::put(&$tag, w);
                        $crate::row!(put w $({ $($named)* })? $(( $($unnamed)* ))?);
                    })*
                    $($type::$skip { .. } => unreachable!("{} has no row", stringify!($skip)),)*
                }
            }

            #[inline]
            fn take(r: &mut $crate::Reader<'a>, _: &'static str) -> Result<Self, $crate::DecodeError> {
                Ok(match <$tag_type as $crate::layout::Field>::take(r, $what)? {
                    $($tag => $crate::row!(take r $type::$variant $({ $($named)* })? $(( $($unnamed)* ))?),)*
                    #[allow(unreachable_patterns, reason = "two rows cover a `bool`")]
                    other => return Err($crate::DecodeError::Unknown { what: $what, value: other.into() }),
                })
            }
        }
    };
}

/// Implements [`Variants`](crate::layout::Variants) for a struct of the caller. The rows are those of an enum in
/// [`layout!`](crate::layout!).
#[macro_export]
macro_rules! variants {
    (
        impl $table:ident for $type:ident: $tag_type:ty, $what:literal {$(
            $tag:tt $(:: $kind:ident)? => $variant:ident $({ $($named:tt)* })? $(( $($unnamed:tt)* ))? $(if $guard:expr)?,
        )*}
        $(except $($skip:ident),+;)?
    ) => {
        #[allow(unused_variables, reason = "only a condition needs the fields")]
        impl $crate::layout::Variants<$type> for $table {
            type Tag = $tag_type;

            #[inline]
            fn tag(self, value: &$type) -> $tag_type {
                match value {
                    $($crate::row!(pattern $type::$variant $({ $($named)* })? $(( $($unnamed)* ))?) $(if $guard)? => {
                        $tag $(:: $kind)?
                    })*
                    $($($type::$skip { .. } => unreachable!("{} has no row", stringify!($skip)),)+)?
                }
            }

            #[inline]
            fn put_fields(self, w: &mut $crate::Writer<'_>, value: &$type) {
                match value {
                    $($crate::row!(pattern $type::$variant $({ $($named)* })? $(( $($unnamed)* ))?) $(if $guard)? => {
                        // The optimizer takes each arm of a long match for cold, and would inline nothing there. It
                        // optimizes a closure by itself first.
                        let put = |w: &mut $crate::Writer<'_>| {
                            $crate::row!(put w $({ $($named)* })? $(( $($unnamed)* ))?);
                        };
                        put(w);
                    })*
                    $($($type::$skip { .. } => unreachable!("{} has no row", stringify!($skip)),)+)?
                }
            }

            // Out of line, each row stores its fields directly. Inlined, all rows would share one set of registers.
            #[inline(never)]
            fn take_fields(self, tag: $tag_type, r: &mut $crate::Reader<'_>) -> Result<$type, $crate::DecodeError> {
                match tag {
                    $($tag $(:: $kind)? => {
                        Ok($crate::row!(take r $type::$variant $({ $($named)* })? $(( $($unnamed)* ))?))
                    })*
                    other => Err($crate::DecodeError::Unknown { what: $what, value: other as u64 }),
                }
            }
        }
    };
}

/// Turns one row into a `pattern` that binds its fields, into statements that `put` those fields, or into an expression
/// that `take`s them and builds the value. A row has one of four forms: nothing, `{ fields }`, `(fields)`, or
/// `(Struct { fields })` for a variant that wraps a struct.
#[macro_export]
macro_rules! row {
    (pattern $($path:ident)::+) => { $($path)::+ };
    (pattern $($path:ident)::+ { $($($field:ident)|+ $(as $layout:expr)?),* $(,)? }) => {
        $($path)::+ { $($($field,)+)* }
    };
    (pattern $($path:ident)::+ ($inner:ident { $($row:tt)* })) => {
        $($path)::+($crate::row!(pattern $inner { $($row)* }))
    };
    (pattern $($path:ident)::+ ($($field:ident $(as $layout:expr)?),*)) => { $($path)::+($($field),*) };

    (put $w:ident) => {};
    (put $w:ident { $($($field:ident)|+ $(as $layout:expr)?),* $(,)? }) => {
        $($crate::row!(@put $w $($field)|+ $(as $layout)?);)*
    };
    (put $w:ident ($inner:ident { $($row:tt)* })) => { $crate::row!(put $w { $($row)* }) };
    (put $w:ident ($($row:tt)*)) => { $crate::row!(put $w { $($row)* }) };

    (take $r:ident $($path:ident)::+) => { $($path)::+ };
    (take $r:ident $($path:ident)::+ { $($($field:ident)|+ $(as $layout:expr)?),* $(,)? }) => {{
        $($crate::row!(@take $r $($field)|+ $(as $layout)?);)*
        $($path)::+ { $($($field,)+)* }
    }};
    (take $r:ident $($path:ident)::+ ($inner:ident { $($row:tt)* })) => {
        $($path)::+($crate::row!(take $r $inner { $($row)* }))
    };
    (take $r:ident $($path:ident)::+ ($($field:ident $(as $layout:expr)?),*)) => {{
        $($crate::row!(@take $r $field $(as $layout)?);)*
        $($path)::+($($field),*)
    }};

    (@put $w:ident $field:ident) => { $crate::layout::Field::put($field, $w) };
    (@put $w:ident $field:ident as $layout:expr) => { $crate::layout::Layout::put($layout, $w, $field) };
    (@put $w:ident $($field:ident)|+ as $layout:expr) => { $crate::layout::Layout::put($layout, $w, &($(*$field),+)) };

    (@take $r:ident $field:ident) => { let $field = $crate::layout::Field::take($r, stringify!($field))?; };
    (@take $r:ident $field:ident as $layout:expr) => { let $field = $crate::layout::Layout::take($layout, $r)?; };
    (@take $r:ident $($field:ident)|+ as $layout:expr) => {
        let ($($field),+) = $crate::layout::Layout::take($layout, $r)?;
    };
}
