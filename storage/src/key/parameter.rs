//! Keys of the catalog's parameters: virtual hosts and their permissions, policies and limits.

use bytes::{BufMut as _, Bytes};

use super::{PARAMETER, Space, state_key};
use crate::engine::KeyRange;

/// Key of a virtual host, or of one of its permissions, policies or limits. A zero byte separates
/// `host` from `name`.
pub fn one(space: Space, component: u8, host: &str, name: &str) -> Bytes {
    let mut key = state_key(space, PARAMETER, 2 + host.len() + name.len());
    key.put_u8(component);
    key.put_slice(host.as_bytes());
    key.put_u8(0);
    key.put_slice(name.as_bytes());
    key.freeze()
}

/// Key range of all virtual hosts and their permissions, policies and limits.
pub fn all(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PARAMETER, 0))
}
