//! Parses the Query protocol: `Attribute.1.Name=DelaySeconds` becomes a path in a tree.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use percent_encoding::percent_decode;

use super::{VALUES_MAX, Value};
use crate::fault::{Code, Fault, truncated};

/// Maximum number of dot-separated segments in a name. Real parameters have at most 8.
const DEPTH_MAX: usize = 12;

/// Parses the query string and the body. Returns the parameters and the number of values.
pub(crate) fn parse(query: &str, body: &Bytes) -> Result<(Value, usize), Fault> {
    let query = Bytes::copy_from_slice(query.as_bytes());
    let mut root = Value::Map(BTreeMap::new());
    let mut count = 0;
    for (name, value) in pairs(&query).chain(pairs(body)) {
        let malformed = |reason: &str| {
            let name = String::from_utf8_lossy(&name);
            Code::MalformedQueryString.with(format!("The parameter {} {reason}.", truncated(&name)))
        };
        if str::from_utf8(&name).and(str::from_utf8(&value)).is_err() {
            return Err(malformed("is not valid UTF-8"));
        }
        count += insert(&mut root, &name, value).map_err(malformed)?;
        if count > VALUES_MAX {
            return Err(malformed(&format!("exceeds the limit of {VALUES_MAX} values")));
        }
    }
    Ok((root, count))
}

/// Decodes names and values to bytes, so that invalid UTF-8 can be rejected instead of replaced.
pub(crate) fn pairs(form: &Bytes) -> impl Iterator<Item = (Bytes, Bytes)> {
    let decode = |text: &[u8]| {
        if !text.contains(&b'%') && !text.contains(&b'+') {
            return form.slice_ref(text);
        }
        let mut decoded = Vec::with_capacity(text.len());
        for word in text.split(|byte| *byte == b'+') {
            decoded.extend(percent_decode(word));
            decoded.push(b' ');
        }
        decoded.pop();
        decoded.into()
    };
    form.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()).map(move |pair| {
        let at = pair.iter().position(|byte| *byte == b'=').unwrap_or(pair.len());
        (decode(&pair[..at]), decode(pair.get(at + 1..).unwrap_or_default()))
    })
}

/// Inserts a dot-separated parameter into the tree of request parameters. Returns the number of
/// tree nodes added.
fn insert(mut node: &mut Value, name: &Bytes, value: Bytes) -> Result<usize, &'static str> {
    let mut added = 0;
    for (depth, part) in name.split(|byte| *byte == b'.').enumerate() {
        if depth == DEPTH_MAX {
            return Err("has too many name segments");
        }
        let Value::Map(map) = node else { return Err("is specified more than once") };
        let entry = map.entry(name.slice_ref(part));
        added += usize::from(matches!(entry, Entry::Vacant(_)));
        node = entry.or_insert_with(|| Value::Map(BTreeMap::new()));
    }
    if added == 0 {
        return Err("is specified more than once");
    }
    *node = Value::Text(value);
    Ok(added)
}
