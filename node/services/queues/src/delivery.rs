//! Leases messages to consumers.
//!
//! | module | purpose |
//! |---|---|
//! | `receive`, `recipient`, `peek` | lease messages, or read them without a lease |
//! | `waiter`, `dispatcher`, `prepared` | coalesce a queue's receives into shared commands |
//! | `leased` | releases leases that a receive did not deliver |
//! | `timers`, `ticks` | schedule and run time-based work |

pub(crate) mod dispatcher;
pub(crate) mod leased;
pub(crate) mod peek;
pub(crate) mod prepared;
pub(crate) mod receive;
pub(crate) mod recipient;
pub(crate) mod ticks;
pub(crate) mod timers;
pub(crate) mod waiter;
