//! Attaches and detaches the consumers of queues. The queue's state machine stores them and decides
//! between them; see `docs/design/queues.md`.
//!
//! | module | runs on | purpose |
//! |---|---|---|
//! | `attachment` | the consumer's node | the state of one connected consumer |
//! | `gateway` | the consumer's node | its requests to the leader, and the node's heartbeats |
//! | `leader` | the queue's leader | serves those requests, and attaches polling consumers |
//! | `liveness` | the queue's leader | detaches the consumers of failed nodes, and idle ones |
//! | `change` | both | proposes changes, and deletes closed queues |

pub(crate) mod attachment;
pub(crate) mod change;
pub(crate) mod gateway;
pub(crate) mod leader;
pub(crate) mod liveness;
