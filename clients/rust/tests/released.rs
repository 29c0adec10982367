//! Checks that programs written against released versions of the client still compile. `released`
//! has a directory for each release; its files never change.
//!
//! A compile error here means that a change breaks users' programs. CONTRIBUTING.md explains how to
//! extend the API without that.

#![allow(dead_code)]

/// Checks at compile time that a struct can be constructed from exactly these fields, with these
/// types.
macro_rules! literal {
    ($($path:ident)::+ { $($field:ident: $type:ty),* $(,)? }) => {
        const _: fn($($type),*) -> $($path)::+ = |$($field),*| $($path)::+ { $($field),* };
    };
}

/// Checks at compile time that an enum has exactly these variants, with these value types.
macro_rules! exhaustive {
    ($type:ty { $($variant:ident $(($value:ty))?),* $(,)? }) => {
        const _: fn($type) = |value| {
            type Enum = $type;
            match value {
                $(Enum::$variant { .. } => { $(let _: fn($value) -> Enum = Enum::$variant;)? })*
            }
        };
    };
}

/// Checks at compile time that a struct has these public fields, with these types.
macro_rules! fields {
    ($struct:ty { $($field:ident: $type:ty),* $(,)? }) => {
        $(const _: fn($struct) -> $type = |value| value.$field;)*
    };
}

/// Checks at compile time that a `#[non_exhaustive]` enum has at least these variants, with these
/// value types.
macro_rules! variants {
    ($type:ident { $($variant:ident($value:ty)),* $(,)? }) => {
        $(const _: fn($value) -> $type = $type::$variant;)*
    };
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
