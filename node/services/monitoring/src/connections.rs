//! The client connections of all protocols, on all nodes.
//!
//! * `registry`: the open connections of this node, which its listeners register
//! * `query`: filters, sorts and counts them
//! * `cluster`: combines the results of all nodes

mod cluster;
mod query;
mod registry;

pub use kontiki_proto::node::{ClientConnection, ConnectionOrder, ConnectionQuery};

pub use self::cluster::ConnectionList;
pub use self::query::ROWS_MAX;
pub use self::registry::{ConnectionRecord, ConnectionRegistry, Registration};
