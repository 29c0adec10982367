//! Clients of AMQP, against the gateway that is shipped: publishers with confirms, and consumers
//! that requeue messages and vanish with them.

mod channel;
mod consume;
mod publish;

pub(super) use self::consume::{consume, drain};
pub(super) use self::publish::publish;
