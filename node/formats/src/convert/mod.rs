//! Converters between versions of JSON messages: chains of JSON Patches (RFC 6902).

mod number;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use json_patch::PatchOperation;
use json_patch::jsonptr::Pointer;
use serde_json::{Number, Value};

use crate::error::{SchemaError, truncate};
use crate::limits::{DEPTH_MAX, PATCH_BYTES_MAX, VALUE_DEPTH_MAX};
use crate::text;
use crate::value::JsonValue;

/// The version of a message that declares none.
pub const DEFAULT_VERSION: &str = "1.0";

/// A conversion may move this many times its size limit to deeper levels. Each such move has to
/// measure the value's depth.
const MOVED_SIZES_MAX: usize = 16;

/// A JSON Patch.
#[derive(Debug, Clone)]
pub struct Patch(json_patch::Patch);

impl Patch {
    /// Parses a JSON array of operations, which may start with a byte-order mark.
    ///
    /// # Errors
    ///
    /// The text is not a JSON Patch, exceeds [`PATCH_BYTES_MAX`] or [`DEPTH_MAX`], or has a number
    /// that cannot be represented exactly.
    pub fn parse(text: &str) -> Result<Self, SchemaError> {
        let invalid =
            |reason: String| SchemaError(truncate(format!("invalid JSON Patch: {reason}")));
        let text = text::without_bom(text);
        if text.len() > PATCH_BYTES_MAX {
            let size = text.len();
            return Err(invalid(format!("it has {size} bytes; the limit is {PATCH_BYTES_MAX}")));
        }
        text::compact(text, DEPTH_MAX).map_err(|error| invalid(error.0))?;
        number::check_exact(text).map_err(invalid)?;
        serde_json::from_str(text).map(Self).map_err(|error| invalid(error.to_string()))
    }
}

/// The reason why a message cannot be converted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConvertError(pub String);

/// The converters of one subject.
#[derive(Debug, Clone, Default)]
pub struct Converters {
    /// For each source version, the target versions and their patches, oldest first.
    by_source: BTreeMap<String, Vec<(String, Patch)>>,
}

/// A converter's source version, target version and patch.
type Step<'a> = (&'a str, &'a str, &'a Patch);

impl Converters {
    /// Takes each converter's source version, target version and patch.
    pub fn new(oldest_first: Vec<(String, String, Patch)>) -> Self {
        let mut converters = Self::default();
        for (from, to, patch) in oldest_first {
            converters.by_source.entry(from).or_default().push((to, patch));
        }
        converters
    }

    /// Applies the shortest chain of converters; in a tie, the chain that starts with the older
    /// ones. After each, a top-level member `version` is set to its target version. The result has
    /// its members sorted by name. If `from` equals `to`, the result is the unchanged message.
    ///
    /// # Errors
    ///
    /// There is no chain, an operation fails, a number would change, or the result would exceed
    /// `bytes_max` or [`VALUE_DEPTH_MAX`].
    pub fn convert(
        &self,
        value: JsonValue,
        from: &str,
        to: &str,
        bytes_max: usize,
    ) -> Result<Vec<u8>, ConvertError> {
        if from == to {
            return Ok(value.into_text().into_bytes());
        }
        let error = |problem: &str, from: &str, to: &str, detail: &str| {
            let (from, to) = (from.escape_debug(), to.escape_debug());
            ConvertError(truncate(format!("{problem} from {from} to {to}{detail}")))
        };
        let failed = |from, to, why: String| error("Cannot convert", from, to, &format!(": {why}"));
        let chain =
            self.chain(from, to).ok_or_else(|| error("No converter found", from, to, ""))?;
        number::check_exact(value.text()).map_err(|why| failed(from, to, why))?;
        let mut conversion = Conversion { tree: value.tree(0), bytes_max, added: 0, moved: 0 };
        for (from, to, patch) in chain {
            for (index, operation) in patch.0.iter().enumerate() {
                conversion.apply(operation).map_err(|why| {
                    let path = operation.path().as_str();
                    failed(from, to, format!("operation {} at {path:?}: {why}", index + 1))
                })?;
            }
            conversion.set_version(to);
        }
        let text = conversion.tree.to_string();
        if text.len() > bytes_max {
            return Err(failed(from, to, too_large(bytes_max)));
        }
        Ok(text.into_bytes())
    }

    /// Breadth-first search, which visits each version once.
    fn chain<'a>(&'a self, from: &'a str, to: &'a str) -> Option<Vec<Step<'a>>> {
        let mut arrivals: BTreeMap<&str, Step<'a>> = BTreeMap::new();
        let mut pending = VecDeque::from([from]);
        while !arrivals.contains_key(to) {
            let source = pending.pop_front()?;
            for (target, patch) in self.by_source.get(source).into_iter().flatten() {
                if target != from && !arrivals.contains_key(target.as_str()) {
                    arrivals.insert(target, (source, target, patch));
                    pending.push_back(target);
                }
            }
        }
        let backwards = std::iter::successors(arrivals.get(to), |step| arrivals.get(step.0));
        let mut chain: Vec<_> = backwards.copied().collect();
        chain.reverse();
        Some(chain)
    }
}

/// A message during its conversion.
struct Conversion {
    tree: Value,
    bytes_max: usize,
    /// Bytes added or copied so far. Removals are not subtracted, so this bounds the time too.
    added: usize,
    /// Bytes moved to a deeper level so far.
    moved: usize,
}

impl Conversion {
    /// Checks the limits first, so that an operation that exceeds them allocates nothing.
    fn apply(&mut self, operation: &PatchOperation) -> Result<(), String> {
        let source = |from: &Pointer| self.tree.pointer(from.as_str());
        let (value, total) = match operation {
            PatchOperation::Add(add) => (Some(&add.value), &mut self.added),
            PatchOperation::Replace(replace) => (Some(&replace.value), &mut self.added),
            PatchOperation::Copy(copy) => (source(&copy.from), &mut self.added),
            PatchOperation::Move(to) if to.path.count() > to.from.count() => {
                (source(&to.from), &mut self.moved)
            }
            PatchOperation::Move(_) | PatchOperation::Remove(_) | PatchOperation::Test(_) => {
                (None, &mut self.moved)
            }
        };
        if let Some(value) = value {
            if operation.path().count() + measure(value, total) > VALUE_DEPTH_MAX {
                return Err(format!("the result is nested deeper than {VALUE_DEPTH_MAX} levels"));
            }
            if self.added > self.bytes_max || self.moved / MOVED_SIZES_MAX > self.bytes_max {
                return Err(too_large(self.bytes_max));
            }
        }
        // "Unsafe" means only that a failed patch is not undone; the tree is dropped then.
        json_patch::patch_unsafe(&mut self.tree, std::slice::from_ref(operation))
            .map_err(|error| error.kind.to_string())
    }

    /// A numeric version stays a number if that keeps its spelling.
    fn set_version(&mut self, to: &str) {
        let Some(version) = self.tree.get_mut("version") else { return };
        *version = match to.parse::<Number>() {
            Ok(number) if version.is_number() && number.to_string().as_str() == to => number.into(),
            Ok(_) | Err(_) => to.into(),
        };
    }
}

/// Returns the depth of a value, and adds a lower bound of its size as text to `bytes`.
fn measure(value: &Value, bytes: &mut usize) -> usize {
    *bytes += 1;
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        Value::String(string) => {
            *bytes += string.len();
            0
        }
        Value::Array(items) => {
            *bytes += items.len();
            1 + items.iter().map(|item| measure(item, bytes)).max().unwrap_or(0)
        }
        Value::Object(members) => {
            *bytes += members.keys().map(|name| name.len() + 4).sum::<usize>();
            1 + members.values().map(|value| measure(value, bytes)).max().unwrap_or(0)
        }
    }
}

fn too_large(bytes_max: usize) -> String {
    format!("the conversion exceeds the limit of {bytes_max} bytes")
}
