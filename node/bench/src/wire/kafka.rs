//! A Kafka producer and consumer for partition 0 of the benchmark's topic.

mod connection;
mod consumer;
mod producer;

pub use self::consumer::Consumer;
pub use self::producer::{Mode, Producer, Route};
