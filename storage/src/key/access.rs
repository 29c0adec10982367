//! Keys of the catalog's users, roles, rules and client quotas.

use bytes::{BufMut as _, Bytes};

use super::{CLIENT_QUOTA, ROLE, RULE, Space, USER, state_key};
use crate::engine::KeyRange;

/// Key of a user.
pub fn user(space: Space, name: &str) -> Bytes {
    named(space, USER, name)
}

/// Key range of all users.
pub fn users(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, USER, 0))
}

/// Key of a role.
pub fn role(space: Space, name: &str) -> Bytes {
    named(space, ROLE, name)
}

/// Key range of all roles.
pub fn roles(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, ROLE, 0))
}

/// Key of a rule.
pub fn rule(space: Space, rule: u64) -> Bytes {
    let mut key = state_key(space, RULE, 8);
    key.put_u64(rule);
    key.freeze()
}

/// Key range of all rules.
pub fn rules(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, RULE, 0))
}

/// Key of a client quota. `entity` is the encoding of the clients that it applies to.
pub fn client_quota(space: Space, entity: &[u8]) -> Bytes {
    let mut key = state_key(space, CLIENT_QUOTA, entity.len());
    key.put_slice(entity);
    key.freeze()
}

/// Key range of all client quotas.
pub fn client_quotas(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, CLIENT_QUOTA, 0))
}

fn named(space: Space, kind: u8, name: &str) -> Bytes {
    let mut key = state_key(space, kind, name.len());
    key.put_slice(name.as_bytes());
    key.freeze()
}

#[cfg(test)]
mod tests {
    use super::super::{is_backed_up, strip_space};
    use super::*;
    use crate::id::ShardId;

    /// Changing these bytes breaks compatibility with stored data.
    #[test]
    fn keys_are_frozen() {
        let space = Space::first(ShardId::CATALOG);
        assert_eq!(&user(space, "ann")[..], b"\0\0\0\0\0\0\0\x01\x09ann");
        assert_eq!(&role(space, "crew")[..], b"\0\0\0\0\0\0\0\x01\x0acrew");
        assert_eq!(&rule(space, 258)[..], b"\0\0\0\0\0\0\0\x01\x0b\0\0\0\0\0\0\x01\x02");
        assert_eq!(&client_quota(space, b"ann")[..], b"\0\0\0\0\0\0\0\x01\x1eann");
    }

    #[test]
    fn backups_include_users_roles_and_rules() {
        let space = Space::first(ShardId::CATALOG);
        for key in [user(space, "ann"), role(space, "reader"), rule(space, 7)] {
            assert!(is_backed_up(strip_space(&key)), "{key:?}");
        }
    }
}
