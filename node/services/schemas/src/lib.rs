//! The schema registry: subjects, compatibility checks and converters.
//!
//! The catalog stores the registry, and never parses a schema. The node that receives a change
//! checks it against its own copy of the catalog, and proposes it on the condition that the subject
//! is unchanged.
//!
//! * `request`: requests and results; `read`: lookups and lists; `context`: ids in contexts
//! * `register`: registers, checks and finds schemas; `compatibility`: compares them
//! * `source`: the state that a comparison reads
//! * `matching`: finds the version that has a schema; [`contract`]: metadata and rule sets
//! * `change`: deletions, settings and converters; `proposal`: conditional proposals
//! * `compile`: parses schemas; `view`: subjects for the data path; `cache`: keeps both
//! * `validation`: checks written values; [`reading`]: converts and decodes values for readers
//! * `enforcement`: keeps schemas that cannot be enforced out of validated subjects
//! * `identity`: the version of a value, for both of these
//! * [`scanning`]: decodes values for filters; [`writing`]: encodes JSON for a destination
//! * `metrics`: the registry's size

mod cache;
mod change;
mod compatibility;
mod compile;
mod context;
pub mod contract;
mod enforcement;
mod identity;
mod matching;
mod metrics;
mod proposal;
mod read;
pub mod reading;
mod register;
mod request;
pub mod scanning;
mod source;
mod validation;
mod view;
pub mod writing;

use std::sync::Arc;

pub use kontiki_formats::{self as formats, Format};
use kontiki_shards::Node;
use kontiki_state::catalog::schemas::Guid;
pub use kontiki_state::catalog::schemas::{
    Compatibility, Config, Configs, Converter, Mode, Reference, Selector, context_prefix,
};
use tokio::sync::Semaphore;

use self::cache::Cache;
pub use self::compile::compile_in;
pub use self::register::check_in;
pub use self::request::{
    ConfigChange, Definition, Registration, SchemaInfo, SchemaKey, Scope, SubjectSummary, Subjects,
    Version,
};
pub(crate) use self::view::SubjectView;

/// Maximum number of requests on a node that parse or compare schemas at the same time.
const WORKERS_MAX: usize = 2;
/// The estimated memory of the parsed schemas that a node keeps, in bytes. The largest schema
/// leaves room for others.
const COMPILED_BYTES_MAX: usize = 2 * formats::limits::PARSED_BYTES_MAX;
/// The estimated memory of the definitions that a node keeps, and also of its views, in bytes.
const COPIES_BYTES_MAX: usize = 16 << 20;

/// The schema registry of a cluster, as seen from one node.
pub struct Schemas {
    pub(crate) node: Arc<Node>,
    workers: Arc<Semaphore>,
    compiled: Cache<Guid, formats::Schema>,
    definitions: Cache<Guid, Definition>,
    views: Cache<String, SubjectView>,
}

impl Schemas {
    /// Creates the schema service of a node.
    pub fn new(node: &Arc<Node>) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            workers: Arc::new(Semaphore::new(WORKERS_MAX)),
            compiled: Cache::new(COMPILED_BYTES_MAX),
            definitions: Cache::new(COPIES_BYTES_MAX),
            views: Cache::new(COPIES_BYTES_MAX),
        })
    }
}
