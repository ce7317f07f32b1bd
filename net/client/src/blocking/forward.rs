//! Macros for the methods that only pass a call on to the async API. Each type here has the fields `inner` and `thread`.
//!
//! A table begins with the async type that documents its methods. A row is a signature, whose first type is that of
//! `self`.

/// Makes a method for each row. `$body` gets the receiver as `$this`, and the async method's result as `$result`.
macro_rules! methods {
    ($of:ident, |$this:ident, $result:ident| $body:expr;
        $($(#[$doc:meta])* fn $name:ident($receiver:ty $(, $argument:ident: $type:ty)*) -> $output:ty;)*) => {$(
        #[doc = concat!("Blocking version of [`crate::", stringify!($of), "::", stringify!($name), "`].\n")]
        $(#[$doc])*
        pub fn $name($this: $receiver $(, $argument: $type)*) -> $output {
            let $result = $this.inner.$name($($argument),*);
            $body
        }
    )*};
}

/// Methods that block until the async method has completed.
macro_rules! calls {
    ($of:ident: $($rows:tt)*) => {
        methods!($of, |self, future| self.thread.block_on(future); $($rows)*);
    };
}

/// Methods that return what the async type's method returns.
macro_rules! getters {
    ($of:ident: $($rows:tt)*) => {
        methods!($of, |self, value| value; $($rows)*);
    };
}

/// Methods that set an option of a builder.
macro_rules! setters {
    ($of:ident: $($(#[$doc:meta])* fn $name:ident($($argument:ident: $type:ty),*);)*) => {
        methods!($of, |self, inner| Self { inner, ..self };
            $($(#[$doc])* fn $name(Self $(, $argument: $type)*) -> Self;)*);
    };
}

/// Methods that return another type of this module.
macro_rules! builders {
    ($of:ident: $(fn $name:ident($($parameters:tt)*) -> $output:ident;)*) => {$(
        methods!($of, |self, inner| $output { inner, thread: self.thread.clone() };
            fn $name($($parameters)*) -> $output;);
    )*};
}
