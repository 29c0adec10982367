//! Kafka's share groups (KIP-932). Each partition of a group has a feed and a queue, and the queues
//! of one topic have one dead-letter queue. `docs/internals/share-groups.md` has the reasons.
//!
//! * `names`: the names of these objects; `settings`: a group's configs
//! * `admin`: creates, resets, describes and deletes the partitions of groups
//! * `cleanup`: follows the deletion of topics and records; `demand`: limits the copying
//! * `consumer`: leases records for one member; `records`: restores records from their copies

mod admin;
mod cleanup;
mod consumer;
mod demand;
mod names;
mod records;
mod settings;

pub(super) use self::admin::CREATING_MAX;
pub use self::admin::Progress;
pub(super) use self::cleanup::run as clean_up;
pub use self::consumer::{Acknowledgement, Consumer, Fetch, Outcome, Partitions};
pub(super) use self::demand::{Demands, run as count_backlogs};
pub use self::names::QueueNames;
pub use self::records::{Acquired, AcquiredRange};
pub use self::settings::{OffsetReset, Settings};
