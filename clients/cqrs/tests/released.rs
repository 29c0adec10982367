//! Checks that programs written against released versions of this crate still compile. `released`
//! has a directory for each release; its files never change.

// The frozen files cannot follow new lints.
#![allow(dead_code, unused_macros, clippy::all, clippy::pedantic)]

#[macro_use]
#[path = "../../rust/tests/released/checks.rs"]
mod checks;

// Its examples are the same as those of `df33928`.
#[rustfmt::skip]
#[path = "released/efd938e"]
mod efd938e {
    mod api;
}

#[rustfmt::skip]
#[path = "released/df33928"]
mod df33928 {
    mod api;
    mod orders;
}
