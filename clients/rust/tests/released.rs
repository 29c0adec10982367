//! Checks that programs written against the previous release of the client still compile.
//!
//! A compile error here means that a change breaks users' programs. CONTRIBUTING.md explains how to
//! extend the API without that.

// The frozen files cannot follow new lints.
#![allow(dead_code, clippy::all, clippy::pedantic, clippy::print_stdout)]

#[macro_use]
#[path = "released/checks.rs"]
mod checks;

#[rustfmt::skip]
#[path = "released/af276c0a"]
mod af276c0a {
    mod client;
    mod codes;
    mod consume;
    mod events;
    mod latest;
    mod messages;
    mod produce;
    mod transactions;
    mod types;
    mod worker;
}
