//! The scenarios of docs/clients/contract.md, which all libraries run. tests/CONTRACT.md explains them.

/// Makes a test of each function of a [`row::Row`] for each flavour.
///
/// - `a, b`: for all seven.
/// - `http; a, b`: for those that use the HTTP API.
/// - `[node Node, go Go]; a, b`: for these.
macro_rules! rows {
    ($($row:ident),+ $(,)?) => {
        rows!([python_sync PythonSync, python_aio PythonAio, node Node, go Go, java Java,
            rust_async RustAsync, rust_blocking RustBlocking]; $($row),+);
    };
    (http; $($row:ident),+ $(,)?) => {
        rows!([python_sync PythonSync, python_aio PythonAio, node Node, go Go, java Java]; $($row),+);
    };
    ($flavours:tt; $($row:ident),+ $(,)?) => {
        $(rows!(@module $row $flavours);)+
    };
    (@module $row:ident [$($name:ident $flavour:ident),+]) => {
        mod $row {$(
            #[test]
            fn $name() {
                crate::clients::contract::row::Flavour::$flavour.play(super::$row);
            }
        )+}
    };
}

mod relay;
mod row;

mod cancels;
mod candidates;
mod closing;
mod closing_scenes;
mod crowds;
mod deadlocks;
mod drops;
mod fields;
mod gateways;
mod holds;
mod mistakes;
mod model;
mod outages;
mod page;
mod quarantine;
mod reads;
mod reentry;
mod registrations;
mod timeouts;
mod writes;
