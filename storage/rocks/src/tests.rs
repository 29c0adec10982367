//! Tests of the whole engine.

mod cold;
mod corruption;
pub(crate) mod engine;
mod erase;
pub(crate) mod power_cut;
mod space;
