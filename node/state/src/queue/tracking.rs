//! The recorded history of each message in a queue with the setting `track_ms`.
//!
//! Consecutive offsets form buckets of 64. A command writes one new row (a page) for each bucket
//! that it touches, and reads none. A page lists each distinct step once, with a bit for every
//! message that it applies to. After a message's first few steps, its deliveries overwrite a fixed
//! number of rows instead, which bounds its history. An alias, such as the sender's own id for a
//! message, has an index row.
//!
//! A command that removes messages also lists their buckets by time. `track_ms` later, the queue's
//! timer deletes those messages from the bucket's pages, together with their aliases.

mod alias;
pub(crate) mod page;
mod read;
mod step;

pub use self::alias::{Alias, Aliases, alias_of, native_alias, sqs_alias};
pub use self::read::{Bucket, aliases, find_alias, track};
pub use self::step::{Step, StepKind, Track};
