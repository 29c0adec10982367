//! The AMQP wire format.
//!
//! Methods are encoded and decoded by `amq-protocol`. Frames and message properties are parsed in
//! place here, because the library recurses into tables without a depth limit, sorts them, and
//! rejects a correlation id that is not UTF-8. It also needs three times as many instructions to
//! parse a 1 KiB message, and four times as many with ten headers.

pub(crate) mod encode;
pub(crate) mod fields;
pub(crate) mod frame;
pub(crate) mod method;
pub(crate) mod properties;
