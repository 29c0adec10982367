//! Bytes on the wire.
//!
//! Methods are coded by `amq-protocol`. Frames and the properties of messages are read in place
//! here: the library recurses into tables without a limit, sorts them, and refuses a correlation
//! id that isn't UTF-8. It also takes three times the instructions to read a message of 1 KiB, and
//! four times with ten headers.

pub(crate) mod encode;
pub(crate) mod fields;
pub(crate) mod frame;
pub(crate) mod method;
pub(crate) mod properties;
