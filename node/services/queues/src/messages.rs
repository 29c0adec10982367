//! The form of queue messages, without I/O: their ids, receipts and the headers that the broker
//! adds.

pub mod address;
pub mod deaths;
pub mod envelope;
pub mod keys;
pub mod message;
pub mod origin;
pub mod path;
pub mod receipt;
pub(crate) mod records;
pub mod webhook;
