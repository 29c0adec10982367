//! Checks that programs written against the previous release of this crate still compile.

// The frozen files cannot follow new lints.
#![allow(dead_code, unused_macros, clippy::all, clippy::pedantic, clippy::print_stdout)]

#[macro_use]
#[path = "../../rust/tests/released/checks.rs"]
mod checks;

#[rustfmt::skip]
#[path = "released/af276c0a"]
mod af276c0a {
    mod api;
    mod orders;
}
