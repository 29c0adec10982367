//! Outgoing connections to other nodes, and transport security.

mod dial;
mod guards;
mod resolve;

pub use self::dial::Peers;
pub use self::guards::Guards;
