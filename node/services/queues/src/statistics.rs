//! Metrics and message rates, and whether a queue's consumers make progress (`outcomes`, `marks`).

pub(crate) mod gauges;
pub(crate) mod marks;
pub(crate) mod measurement;
pub(crate) mod metrics;
pub(crate) mod outcomes;
pub(crate) mod traffic;
pub(crate) mod trend;
