//! The error messages of [`Rejection`](super::Rejection), by subject.

/// Defines one formatting function for each `#[error(fmt = ...)]`. The parameters are the variant's
/// fields, in declaration order.
macro_rules! messages {
    ($($name:ident($($field:ident),*) = $text:literal;)+) => {$(
        pub fn $name(
            $($field: &(impl std::fmt::Display + std::fmt::Debug),)*
            f: &mut std::fmt::Formatter<'_>,
        ) -> std::fmt::Result {
            write!(f, $text)
        }
    )+};
}

pub(super) mod catalog;
pub(super) mod command;
pub(super) mod group;
pub(super) mod partition;
