//! Outgoing connections to other nodes, and transport security.

mod dial;
mod resolve;
mod security;

pub use self::dial::PeerDialer;
pub use self::security::TransportSecurity;
