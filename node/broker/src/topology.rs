//! Bounded views of the graph of exchanges and bindings, with only the objects that a client may
//! describe. They come from this node's copy of the catalog.
//!
//! * `graph`: the exchanges and bindings around one exchange; `scan`: selects its bindings
//! * `path`: the path that a message would take

mod graph;
mod path;
mod scan;
mod target;

pub use self::graph::Graph;
pub use self::path::{Path, PathStep};
pub use self::scan::Edge;
