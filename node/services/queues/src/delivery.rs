//! Leases messages to consumers.
//!
//! | module | purpose |
//! |---|---|
//! | `receive`, `recipient`, `peek` | lease messages, or read them without a lease |
//! | `scheduler` | decides which receive gets which messages, without I/O |
//! | `dispatcher` | runs a queue's scheduler on its leader |
//! | `leased` | releases leases that a receive did not deliver |
//! | `timers`, `ticks` | schedule and run time-based work |

pub(crate) mod dispatcher;
pub(crate) mod leased;
pub(crate) mod peek;
pub(crate) mod receive;
pub(crate) mod recipient;
pub(crate) mod scheduler;
pub(crate) mod ticks;
pub(crate) mod timers;
