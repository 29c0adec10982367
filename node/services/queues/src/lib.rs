//! The messaging service: queues, exchanges that route to them, and request/reply.
//!
//! A queue is a topic with one partition and additional settings. Its state machine, in
//! `kontiki_state::queue`, decides delivery order and leases; this crate handles client requests.
//!
//! | module | purpose |
//! |---|---|
//! | `writing` | sends and settlements |
//! | `delivery` | leases messages to consumers |
//! | `consumers` | attaches and detaches consumers |
//! | `transfer` | moves messages to other queues: dead letters and redrives |
//! | `administration`, `lookup` | create, alter, describe, purge, list and find queues |
//! | [`counts`] | the counts of a queue's messages, for listings, statistics and metrics |
//! | `statistics` | metrics, message rates and the progress of consumers |
//! | [`exchanges`], [`requests`] | publish and bind; request/reply |
//! | [`messages`], [`inspection`] | ids, receipts and broker headers; scans and summaries |
//! | `state` | a node's in-memory queue state, and events from its replicas |
//! | `serve`, `background` | request handling and background tasks on the leader |

#![recursion_limit = "256"]

mod administration;
mod background;
mod consumers;
pub mod counts;
mod delivery;
pub mod exchanges;
pub mod inspection;
mod limits;
mod lookup;
pub mod messages;
pub mod requests;
mod serve;
mod state;
mod statistics;
mod transfer;
mod writing;

pub use kontiki_records::Header;
pub use kontiki_state::queue::{
    AttemptCounter, Backoff, Deduplication, LengthCounted, LimitScope, Overflow, PriorityOrder,
    PurgeScope, QueueSettings, Scope,
};

pub use self::administration::admin::{Create, Description, Totals, check_settings};
pub use self::administration::cleanup::CONSUMED_LABEL;
pub use self::administration::info::QueueInfo;
pub use self::administration::list::{MessageBytes, QueueListing};
pub use self::consumers::BreakerState;
pub use self::consumers::attachment::Attachment;
pub use self::consumers::change::DeleteIf;
pub use self::consumers::gateway::Departure;
pub use self::consumers::leader::polling_key;
pub use self::counts::Counts;
pub use self::delivery::peek::{DeliveryState, PeekPage};
pub use self::delivery::receive::{Message, Receive};
pub use self::delivery::recipient::Recipient;
pub use self::limits::{CONSUMER_BYTES_MAX, ID_BYTES_MAX, MESSAGES_MAX, WAIT_MS_MAX};
pub use self::lookup::queue_error;
pub use self::messages::deaths::{Death, DeathRoute, death_summary, deaths, first_death};
pub use self::messages::message::{DeduplicationNamespace, GatewayId, NewMessage, SendOutcome};
pub use self::messages::origin::origin;
pub use self::messages::receipt::{offset_of, sequence_of};
pub use self::serve::QueueRequest;
pub use self::state::{Events, Queues};
pub use self::statistics::measurement::Measurement;
pub use self::statistics::outcomes::{Holder, Outcomes};
pub use self::statistics::trend::{Series, Trend};
pub use self::transfer::outbox::rules::{
    AT_LEAST_ONCE_LABEL, EMPTY_KEY_LABEL, STRICT_CYCLES_LABEL,
};
pub use self::transfer::redrive::{Language, Progress, Redrive, RedriveHandle, Status, Task};
pub use self::transfer::redrive_step::evaluate_filter;
pub use self::writing::send::Send;
pub use self::writing::settle::{Action, FailureReason, Settle, SettlementResult};
pub use self::writing::staging;
