//! Types shared by the state machines of the catalog and of data shards. The crate is pure: no
//! clock, randomness, threads or I/O, except reading rows through a
//! [`View`](kontiki_storage::View).
//!
//! * [`apply`], [`stamp`], [`effect`]: applying one command, its log index and time, and its
//!   notifications to the node
//! * [`overlay`], [`merged`]: reads that include the changes of an unwritten batch
//! * [`level`]: feature levels
//! * [`settings`], [`queue_settings`]: topic and queue settings
//! * [`name`]: validation of names
//! * [`filter`]: content filters and patterns in source form
//! * [`header`]: record batch metadata
//! * [`rejection`]: committed rejections with stable codes
//! * [`restore`]: commands and progress of restoring a backup
//! * [`era`]: keeps ids unique across restores
//! * [`codec`]: the binary encoding of these types
//! * [`mutant`]: deliberate bugs, for the simulation
//! * [`hash`]: state hashes for comparing replicas

pub mod apply;
pub mod codec;
pub mod effect;
pub mod era;
pub mod event_filter;
pub mod filter;
pub mod hash;
pub mod header;
pub mod level;
pub mod merged;
pub mod mutant;
pub mod name;
pub mod overlay;
pub mod queue_settings;
pub mod rejection;
pub mod restore;
pub mod settings;
pub mod stamp;
pub mod transaction;
