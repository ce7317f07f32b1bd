//! Palisade by HTTP and JSON. docs/http.md is the contract.
