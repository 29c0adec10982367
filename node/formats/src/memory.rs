//! Estimates the memory of a `serde_json::Value`, which can be over 100 times that of its text.

use serde_json::Value;

use crate::value::JsonValue;

/// A value or a member's name, without its contents.
pub(crate) const VALUE_BYTES: usize = size_of::<Value>();
/// A node of a `BTreeMap`, which is allocated whole for the first entry.
pub(crate) const MAP_NODE_BYTES: usize = 640;

/// A node has room for 11 entries, and is at least half full unless it is the only one.
fn map_bytes(entries: usize) -> usize {
    entries.div_ceil(6) * MAP_NODE_BYTES
}

/// The memory of a tree.
pub(crate) fn of_tree(value: &Value) -> usize {
    let contents = match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        Value::String(string) => string.len(),
        Value::Array(items) => items.iter().map(of_tree).sum(),
        Value::Object(members) => {
            let sizes =
                members.iter().map(|(name, value)| VALUE_BYTES + name.len() + of_tree(value));
            map_bytes(members.len()) + sizes.sum::<usize>()
        }
    };
    VALUE_BYTES + contents
}

/// The memory that the tree of a message would have.
pub(crate) fn of_message(value: &JsonValue) -> usize {
    let contents = |at| value.string(at).map_or(0, str::len) + map_bytes(value.members(at).count());
    (0..value.end(0)).map(|at| VALUE_BYTES + contents(at)).sum()
}
