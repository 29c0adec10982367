//! AMQP clients for the production gateway: publishers with and without confirms, and consumers
//! that requeue messages or disconnect without acknowledging them.

mod channel;
pub(super) mod connected;
mod consume;
mod publish;

pub use self::channel::{Channel, QUEUE};
pub(super) use self::consume::{consume, drain};
pub(super) use self::publish::{publish, read_copies};
