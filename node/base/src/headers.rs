//! The headers that have a meaning in more than one protocol. `docs/reference/headers.md` lists
//! them.
//!
//! * [`reserved`]: the treatment of `kontiki.*` headers that a client sends
//! * [`properties`]: the names of a message's content type, correlation id and message id

pub mod properties;
pub mod reserved;
