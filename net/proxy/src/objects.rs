//! How the objects of responses, and the requests for lists, are declared.

/// Declares structs that are serialized and have a schema, each with a `new` that takes the arguments after its name.
///
/// A field is written once, as `name: Type = value`. An `Option` is left out if it is `None`. A field that begins with
/// `..` is replaced by its own fields.
macro_rules! objects {
    (@ $head:tt [$($fields:tt)*] [$($values:tt)*]
        $(#[$about:meta])* ..$field:ident: $kind:ty = $value:expr, $($rest:tt)*
    ) => {
        objects!(@ $head [$($fields)* $(#[$about])* #[serde(flatten)] $field: $kind,] [$($values)* $field: $value,] $($rest)*);
    };
    (@ $head:tt [$($fields:tt)*] [$($values:tt)*]
        $(#[$about:meta])* $field:ident: Option<$kind:ty> = $value:expr, $($rest:tt)*
    ) => {
        objects!(@ $head
            [$($fields)* $(#[$about])* #[serde(skip_serializing_if = "Option::is_none")] $field: Option<$kind>,]
            [$($values)* $field: $value,] $($rest)*);
    };
    (@ $head:tt [$($fields:tt)*] [$($values:tt)*]
        $(#[$about:meta])* $field:ident: $kind:ty = $value:expr, $($rest:tt)*
    ) => {
        objects!(@ $head [$($fields)* $(#[$about])* $field: $kind,] [$($values)* $field: $value,] $($rest)*);
    };
    (@ [$(#[$about:meta])* $visibility:vis $name:ident $arguments:tt] [$($fields:tt)*] [$($values:tt)*]) => {
        #[derive(serde::Serialize, schemars::JsonSchema)]
        $(#[$about])*
        $visibility struct $name { $($fields)* }

        impl $name {
            #[allow(clippy::redundant_field_names, reason = "a value may be the argument of the same name")]
            #[doc = "Fills in the fields."]
            $visibility fn new $arguments -> $name {
                $name { $($values)* }
            }
        }
    };
    ($($(#[$about:meta])* $visibility:vis struct $name:ident $arguments:tt { $($body:tt)* })*) => {
        $(objects!(@ [$(#[$about])* $visibility $name $arguments] [] [] $($body)*);)*
    };
}
pub(crate) use objects;

/// Declares requests for lists. Each gets the fields that choose the shards, the length and the consistency level.
macro_rules! list_requests {
    ($($(#[$about:meta])* $visibility:vis struct $name:ident { $($fields:tt)* })*) => {$(
        #[derive(serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        $(#[$about])*
        $visibility struct $name {
            $($fields)*
            /// Read only these shards. By default, all shards are read, and the request fails if any shard does not
            /// respond.
            shards: Option<Vec<crate::fields::Shard>>,
            /// The maximum number of items to return. The default is 100.
            limit: Option<crate::fields::Limit>,
            consistency: Option<crate::fields::Consistency>,
        }

        impl $name {
            /// The reader for this request, and the most rows.
            fn scope(&self, reader: crate::reader::Reader) -> (crate::reader::Reader, u32) {
                (reader.at(self.consistency).within(self.shards.clone()), crate::fields::rows(self.limit))
            }
        }
    )*};
}
pub(crate) use list_requests;
