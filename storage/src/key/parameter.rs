//! Rows of the catalog that describe virtual hosts.

use bytes::{BufMut as _, Bytes};

use super::{PARAMETER, Space, state_key};
use crate::engine::KeyRange;

/// One parameter. The name of a virtual host has no zero byte.
#[must_use]
pub fn one(space: Space, component: u8, host: &str, name: &str) -> Bytes {
    let mut key = state_key(space, PARAMETER, 2 + host.len() + name.len());
    key.put_u8(component);
    key.put_slice(host.as_bytes());
    key.put_u8(0);
    key.put_slice(name.as_bytes());
    key.freeze()
}

/// All parameters.
#[must_use]
pub fn all(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PARAMETER, 0))
}
