//! The gateway for clients of AMQP 0-9-1.
