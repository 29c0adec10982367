//! The state that consumers keep on a node between their requests.

pub(crate) mod fetch;
pub(crate) mod redirections;
pub(crate) mod share;
