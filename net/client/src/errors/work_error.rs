//! What the errors that carry an error of the application's work have in common.

/// Adds `boxed` to an error type that has the variant `Failed(E)` and these other variants.
///
/// `source()` cannot return an `E`, because `E` need not be an error type: `anyhow::Error`, `Box<dyn Error>` and `String`
/// are not.
macro_rules! boxed_method {
    ($name:ident: $($variant:ident),*) => {
        impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> $name<E> {
            /// Converts this error into a boxed error. An error of the work is passed on as it is, so it keeps its
            /// chain of sources.
            pub fn boxed(self) -> Box<dyn std::error::Error + Send + Sync> {
                match self {
                    $name::Failed(error) => error.into(),
                    $($name::$variant(it) => Box::new($name::<std::convert::Infallible>::$variant(it)),)*
                }
            }
        }
    };
}
pub(crate) use boxed_method;
