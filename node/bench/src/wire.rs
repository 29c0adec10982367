//! Minimal clients of the AMQP and Kafka protocols. They are part of every build, and use little of
//! the CPU that they share with the nodes. They have no TLS, retries or reconnection.

pub mod amqp;
pub mod kafka;
