//! Sends and settlements, from a client's call to their Raft command.
//!
//! | module | purpose |
//! |---|---|
//! | `send`, `rates`, `aliases` | encode messages as a record batch with delivery attributes |
//! | `settle` | acknowledges, releases and extends leases |
//! | `calls` | pass sends and settlements to the [batcher](kontiki_shards::batcher) |
//! | `writer`, `attempt` | retry sends and publishes without duplicates |
//! | [`staging`] | the steps of sends and settlements, for transactions that propose them |

pub(crate) mod aliases;
pub(crate) mod attempt;
pub(crate) mod calls;
pub(crate) mod rates;
pub(crate) mod send;
pub(crate) mod settle;
pub mod staging;
pub(crate) mod writer;
