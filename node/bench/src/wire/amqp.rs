//! An AMQP 0-9-1 client with one channel on a blocking socket.
//!
//! A delivery and its acknowledgement cost one read, one write and no thread switch. Frames that
//! occur once per message are handled in place; `amq-protocol` encodes and decodes the others.

mod connection;
mod consumer;
mod frames;
mod publisher;

pub use self::connection::Connection;
pub use self::consumer::Consumer;
pub use self::publisher::Publisher;
