//! Keys of the schema registry's rows in the catalog. Names contain no zero byte, so one separates
//! them.
//!
//! ```text
//! 14 schema   0 ids        []
//!             1 definition [id u32]
//!             2 retired    [id u32] the id of a permanently deleted schema
//!             Outside the default context, [0][context] follows these ids.
//! 15 subject  0 settings   [name]
//!             1 version    [name][0][version u32]
//!             2 converter  [name][0][from][0][to]
//! ```

use bytes::{BufMut as _, Bytes};

use super::{SCHEMA, SUBJECT, Space, state_key};
use crate::engine::KeyRange;

fn build(space: Space, kind: u8, sub_kind: u8, parts: &[&[u8]]) -> Bytes {
    let suffix = parts.join(&0_u8);
    let mut key = state_key(space, kind, 1 + suffix.len());
    key.put_u8(sub_kind);
    key.put_slice(&suffix);
    key.freeze()
}

/// Key of the row from which schema ids are assigned.
pub fn ids(space: Space) -> Bytes {
    build(space, SCHEMA, 0, &[])
}

fn build_with_id(space: Space, sub_kind: u8, id: u32, context: Option<&str>) -> Bytes {
    match context {
        None => build(space, SCHEMA, sub_kind, &[&id.to_be_bytes()]),
        Some(context) => build(space, SCHEMA, sub_kind, &[&id.to_be_bytes(), context.as_bytes()]),
    }
}

/// Key of a schema's definition.
pub fn definition(space: Space, id: u32, context: Option<&str>) -> Bytes {
    build_with_id(space, 1, id, context)
}

/// Key of the row that reserves the id of a permanently deleted schema.
pub fn retired(space: Space, id: u32, context: Option<&str>) -> Bytes {
    build_with_id(space, 2, id, context)
}

/// Key of a subject's settings. The empty name stands for the registry.
pub fn subject(space: Space, name: &str) -> Bytes {
    build(space, SUBJECT, 0, &[name.as_bytes()])
}

/// Key of one version of a subject.
pub fn version(space: Space, subject: &str, version: u32) -> Bytes {
    build(space, SUBJECT, 1, &[subject.as_bytes(), &version.to_be_bytes()])
}

/// Key of a subject's converter between two labels.
pub fn converter(space: Space, subject: &str, from: &str, to: &str) -> Bytes {
    build(space, SUBJECT, 2, &[subject.as_bytes(), from.as_bytes(), to.as_bytes()])
}

/// Key range of all rows of the registry.
pub fn all(space: Space) -> KeyRange {
    let end = KeyRange::prefix(&state_key(space, SUBJECT, 0)).end;
    KeyRange { end, ..KeyRange::prefix(&state_key(space, SCHEMA, 0)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ShardId;
    use crate::key::{is_backed_up, parameter, strip_space};

    #[test]
    fn keys_are_frozen_and_backed_up() {
        let space = Space::first(ShardId::CATALOG);
        let keys: [(Bytes, &[u8]); 8] = [
            (ids(space), b"\x0e\0"),
            (definition(space, 258, None), b"\x0e\x01\0\0\x01\x02"),
            (retired(space, 7, None), b"\x0e\x02\0\0\0\x07"),
            (definition(space, 7, Some(":.c:")), b"\x0e\x01\0\0\0\x07\0:.c:"),
            (retired(space, 7, Some(":.c:")), b"\x0e\x02\0\0\0\x07\0:.c:"),
            (subject(space, "s"), b"\x0f\0s"),
            (version(space, "s", 3), b"\x0f\x01s\0\0\0\0\x03"),
            (converter(space, "s", "x", "y"), b"\x0f\x02s\0x\0y"),
        ];
        for (key, frozen) in keys {
            assert_eq!(strip_space(&key), frozen);
            assert!(is_backed_up(frozen) && all(space).contains(&key));
        }
        assert!(!all(space).contains(&parameter::one(space, 6, "/", "a")));
    }
}
