//! Moves messages to other queues.
//!
//! | module | purpose |
//! |---|---|
//! | `outbox`, `routing`, `transfers` | transfer dead letters |
//! | `redrive`, `redrive_runner`, `redrive_step` | move messages at an operator's request |
//! | `redrive_wait`, `origins` | redrives with a full target; the default targets of a redrive |

pub(crate) mod origins;
pub(crate) mod outbox;
pub(crate) mod redrive;
pub(crate) mod redrive_runner;
pub(crate) mod redrive_step;
pub(crate) mod redrive_wait;
mod routing;
pub(crate) mod transfers;
