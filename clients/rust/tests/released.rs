//! Checks that programs written against released versions of the client still compile. `released`
//! has a directory for each release; its files never change.
//!
//! A compile error here means that a change breaks users' programs. CONTRIBUTING.md explains how to
//! extend the API without that.

// The frozen files cannot follow new lints.
#![allow(dead_code, clippy::all, clippy::pedantic)]

#[macro_use]
#[path = "released/checks.rs"]
mod checks;

// The examples of the next two are the same as those of `df33928`.
#[rustfmt::skip]
#[path = "released/61ffe77"]
mod v0_2_0 {
    mod client;
    mod codes;
    mod latest;
    mod messages;
}

#[rustfmt::skip]
#[path = "released/efd938e"]
mod efd938e {
    mod client;
    mod codes;
    mod latest;
    mod messages;
}

#[rustfmt::skip]
#[path = "released/df33928"]
mod df33928 {
    mod client;
    mod consume;
    mod events;
    mod messages;
    mod produce;
    mod transactions;
    mod worker;
}

#[path = "released/e62d41a/consume.rs"]
mod consume;
#[rustfmt::skip]
#[path = "released/2a7ad36/messages.rs"]
mod messages;
#[path = "released/e62d41a/produce.rs"]
mod produce;
#[rustfmt::skip]
#[path = "released/2a7ad36/types.rs"]
mod types;
#[path = "released/e62d41a/worker.rs"]
mod worker;
