//! Messages: queues, the exchanges that lead to them, and requests that are answered.
//!
//! A queue is a topic with one partition and settings of its own. What its state machine decides
//! (which message comes next, who has it) is in `kontiki_state::queue`; here are the ways to it.
//!
//! | module | what it holds |
//! |---|---|
//! | `state` | what a node knows of queues, and what its replicas tell of them |
//! | `message`, `send`, `rates` | messages become a record batch and what they ask for beside it |
//! | `calls`, `pool`, `pooling` | sends, and settlements, of several calls share commands |
//! | `receive`, `settle`, `receipt` | leases, by receipts; `peek`: without |
//! | `leased` | what a receive doesn't hand on is given back |
//! | `admin`, `info`, `list`, `lookup` | create, change, look at, purge; names and counts |
//! | `waiting`, `dispatcher`, `prepared` | receivers of one queue share commands |
//! | `consumers`, `attend`, `unused` | who they are, whose turn it is, and queues that go with them |
//! | `breaker` | whether a queue delivers |
//! | `dues`, `ticks` | when which queue has something to do, and who does it |
//! | `outbox`, `moves`, `envelope`, `path`, `deaths` | messages on their way to other queues |
//! | `redrive`, `redrives`, `sift` | messages move because an operator wants so |
//! | [`exchanges`], [`requests`] | publish and bind; ask and reply |
//! | `serve`, `background` | what leaders answer, and what they do by themselves |
//! | `gauges`, `metrics`, `traffic` | figures |

#![recursion_limit = "256"]

mod admin;
mod attend;
mod background;
mod breaker;
mod calls;
mod consumers;
mod deaths;
mod dispatcher;
mod dues;
mod envelope;
pub mod exchanges;
mod gauges;
mod info;
mod leased;
mod limits;
mod list;
mod lookup;
mod message;
mod metrics;
mod moves;
mod origins;
mod outbox;
mod path;
mod peek;
mod pool;
mod pooling;
mod prepared;
mod rates;
mod receipt;
mod receive;
mod redrive;
mod redrives;
pub mod requests;
mod send;
mod serve;
mod settle;
mod sift;
mod state;
mod ticks;
mod traffic;
mod unused;
mod waiting;

pub use kontiki_records::Header;
pub use kontiki_state::queue::{
    Backoff, Counter, Deduplication, LengthCounted, LimitScope, Overflow, PriorityOrder,
    PurgeScope, QueueSettings, Scope,
};

pub use self::admin::{Create, Description, Totals};
pub use self::breaker::BreakerState;
pub use self::deaths::{Death, deaths};
pub use self::info::QueueInfo;
pub use self::limits::{CONSUMER_BYTES_MAX, ID_BYTES_MAX, MESSAGES_MAX, WAIT_MS_MAX};
pub use self::list::{Counts, List, Listed};
pub use self::message::{Outgoing, Sent};
pub use self::peek::{Peeked, Standing};
pub use self::receipt::{offset_of, sequence_of};
pub use self::receive::{Message, Receive};
pub use self::redrive::{Language, Progress, Redrive, Redriving, Status, Task};
pub use self::send::Send;
pub use self::serve::QueueRequest;
pub use self::settle::{Action, Said, Settle, Settled};
pub use self::state::{Events, Queues};
pub use self::unused::CONSUMED_LABEL;
