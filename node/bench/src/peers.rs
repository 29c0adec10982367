//! Starts the other servers that some workloads compare Kontiki with.

pub mod children;
mod config;
pub mod rabbitmq;
