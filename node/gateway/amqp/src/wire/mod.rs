//! Bytes on the wire.
//!
//! Methods are coded by `amq-protocol`. Frames and the properties of messages are read in place
//! here: the library recurses into tables without a limit, sorts them, and refuses a correlation
//! id that isn't UTF-8.

pub(crate) mod encode;
pub(crate) mod fields;
pub(crate) mod frame;
pub(crate) mod method;
pub(crate) mod properties;
