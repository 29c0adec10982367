//! How other nodes are connected to, and what protects connections.

mod dial;
mod guards;
mod resolve;

pub use self::dial::Peers;
pub use self::guards::Guards;
