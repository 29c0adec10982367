//! Clients with a protocol or state of their own, which the [workloads](crate::workload) start.

pub mod events;
pub mod kafka;
pub mod schemas;
