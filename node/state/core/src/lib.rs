//! Types shared by the state machines of the catalog and of data shards. All of it is pure: there
//! is no clock, no randomness, no thread and no I/O here beyond reading rows through a
//! [`View`](kontiki_storage::View).
//!
//! * [`apply`], [`stamp`], [`effect`]: input and output of one command
//! * [`overlay`], [`merged`]: reads that include the changes of an unwritten batch
//! * [`level`]: feature levels
//! * [`settings`], [`queue_settings`]: what can be chosen for a topic and a queue
//! * [`name`]: validation of names
//! * [`filter`]: content filters and patterns, as texts
//! * [`header`]: what is known of a record batch without opening it
//! * [`rejection`]: committed refusals with stable codes
//! * [`restore`]: a backup on its way into the shards of a new cluster
//! * [`era`]: how ids stay unique across restores
//! * [`codec`]: how all of it becomes bytes
//! * [`mutant`]: deliberate bugs, for the simulation
//! * [`hash`]: one number for a whole state, to compare replicas

pub mod apply;
pub mod codec;
pub mod effect;
pub mod era;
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
