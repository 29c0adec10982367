//! The messaging service: queues, exchanges that route to them, and request/reply.
//!
//! A queue is a topic with one partition and additional settings. Its state machine, in
//! `kontiki_state::queue`, decides delivery order and leases; this crate handles client requests.
//!
//! | module | purpose |
//! |---|---|
//! | `state` | a node's in-memory queue state, and events from its replicas |
//! | `send`, `rates` | encode messages as a record batch with delivery attributes |
//! | `calls`, `pending_calls`, `batcher` | coalesce sends and settlements into shared commands |
//! | `writer`, `attempt` | retry sends and publishes without duplicates |
//! | `receive`, `settle`, `peek` | lease and settle messages, or read without a lease |
//! | `leased` | releases leases that a receive did not deliver |
//! | `admin`, `info`, `list`, `lookup` | create, alter, describe, purge, list and find queues |
//! | `waiter`, `dispatcher`, `prepared` | coalesce a queue's receives into shared commands |
//! | `pacing` | gives deliveries priority over sends |
//! | `consumers`, `cleanup` | attach and detach consumers, and delete unused queues |
//! | `timers`, `ticks` | schedule and run time-based work |
//! | `outbox`, `transfers` | transfer messages to other queues |
//! | `redrive`, `redrive_runner`, `redrive_step` | move messages at an operator's request |
//! | `redrive_wait`, `origins` | redrives with a full target; the default targets of a redrive |
//! | [`exchanges`], [`requests`] | publish and bind; request/reply |
//! | [`staging`] | the steps of sends and settlements, for transactions that propose them |
//! | [`messages`], [`inspection`] | ids, receipts and broker headers; scans and summaries |
//! | `aliases`, `recipient` | the ids and consumers that a tracked queue records |
//! | `serve`, `background` | request handling and background tasks on the leader |
//! | `outcomes`, `marks` | whether a queue's consumers make progress |
//! | `gauges`, `metrics`, `traffic`, `trend` | metrics and message rates |

#![recursion_limit = "256"]

mod admin;
mod aliases;
mod attempt;
mod background;
mod batcher;
mod calls;
mod cleanup;
mod consumers;
mod dispatcher;
pub mod exchanges;
mod gauges;
mod info;
pub mod inspection;
mod leased;
mod limits;
mod list;
mod lookup;
mod marks;
pub mod messages;
mod metrics;
mod origins;
mod outbox;
mod outcomes;
mod pacing;
mod peek;
mod pending_calls;
mod prepared;
mod rates;
mod receive;
mod recipient;
mod redrive;
mod redrive_runner;
mod redrive_step;
mod redrive_wait;
pub mod requests;
mod send;
mod serve;
mod settle;
pub mod staging;
mod state;
mod ticks;
mod timers;
mod traffic;
mod transfers;
mod trend;
mod waiter;
mod writer;

pub use kontiki_records::Header;
pub use kontiki_state::queue::{
    AttemptCounter, Backoff, Deduplication, LengthCounted, LimitScope, Overflow, PriorityOrder,
    PurgeScope, QueueSettings, Scope,
};

pub use self::admin::{Create, Description, Totals, check_settings};
pub use self::cleanup::CONSUMED_LABEL;
pub use self::consumers::BreakerState;
pub use self::consumers::attachment::Attachment;
pub use self::consumers::change::DeleteIf;
pub use self::consumers::gateway::Departure;
pub use self::consumers::leader::polling_key;
pub use self::info::QueueInfo;
pub use self::limits::{CONSUMER_BYTES_MAX, ID_BYTES_MAX, MESSAGES_MAX, WAIT_MS_MAX};
pub use self::list::{Counts, List, MessageBytes, QueueListing};
pub use self::lookup::queue_error;
pub use self::messages::deaths::{Death, DeathRoute, death_summary, deaths, first_death};
pub use self::messages::message::{DeduplicationNamespace, GatewayId, NewMessage, SendOutcome};
pub use self::messages::origin::origin;
pub use self::messages::receipt::{offset_of, sequence_of};
pub use self::outbox::rules::{AT_LEAST_ONCE_LABEL, EMPTY_KEY_LABEL, STRICT_CYCLES_LABEL};
pub use self::outcomes::{Holder, Outcomes};
pub use self::peek::{DeliveryState, PeekPage};
pub use self::receive::{Message, Receive};
pub use self::recipient::Recipient;
pub use self::redrive::{Language, Progress, Redrive, RedriveHandle, Status, Task};
pub use self::redrive_step::evaluate_filter;
pub use self::send::Send;
pub use self::serve::QueueRequest;
pub use self::settle::{Action, FailureReason, Settle, SettlementResult};
pub use self::state::{Events, Queues};
pub use self::trend::{Series, Trend};
