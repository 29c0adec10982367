//! A day of rates, queue depths and lag in bounded memory, for the console. It has no clock
//! and no I/O: `activity` takes the samples.
//!
//! Each object has one series, in two resolutions: slots of 10 s for an hour, and of 3 min for a
//! day. A slot holds the highest sample of each metric. Consecutive slots with the same values are
//! stored once, so an idle object costs about 350 bytes, and one that always changes about 35 KiB.
//!
//! | module | contents |
//! |---|---|
//! | `metrics` | the kinds of objects, and their metrics |
//! | `track` | the slots of one resolution |
//! | `series` | the tracks of one object |
//! | `store` | recording, and the memory limit |
//! | `query` | values for charts, and the highest peaks |
//! | `transfer` | copying history between nodes |

mod metrics;
mod query;
mod series;
mod store;
mod track;
mod transfer;

#[cfg(test)]
mod tests;

pub use self::metrics::{Kind, UNKNOWN, Values, values};
pub use self::query::{Columns, Peak};
pub use self::store::{BYTES_MIN, Store};
pub use self::transfer::EncodedSeries;
