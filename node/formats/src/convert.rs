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
use crate::memory::{self, VALUE_BYTES};
use crate::text;
use crate::value::JsonValue;

/// The version of a message that declares none.
pub const DEFAULT_VERSION: &str = "1.0";

/// Whether a member `version` is an integer. Such a member is often the message's own data, such
/// as the revision of an entity.
pub fn is_counter(version: &str) -> bool {
    let digits = version.strip_prefix('-').unwrap_or(version);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

// The cost of a conversion is the memory that it allocates, in bytes. Other work is converted to
// that unit.

/// Maximum cost of a conversion, including the tree of the message.
const COST_MAX: usize = 128 << 20;
/// A conversion may cost this many copies of the message.
const COPIES_MAX: usize = 8;
/// Maximum cost of a patch, and the most that the patches of a chain add to the limit on its cost.
const PATCH_COST_MAX: usize = 1 << 20;
/// The cost of an operation, and of each segment of its paths.
const OPERATION_COST: usize = 128;
const SEGMENT_COST: usize = 64;
/// Shifting or measuring values costs this many times less than copying them.
const SCANS_PER_COPY: usize = 8;

/// A JSON Patch.
#[derive(Debug, Clone)]
pub struct Patch {
    operations: Vec<PatchOperation>,
    cost: usize,
}

impl Patch {
    /// Parses a JSON array of operations, which may start with a byte-order mark.
    ///
    /// # Errors
    ///
    /// The text is not a JSON Patch, exceeds [`PATCH_BYTES_MAX`] or [`DEPTH_MAX`], needs too much
    /// memory, or has a number that cannot be represented exactly.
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
        let operations: Vec<PatchOperation> =
            serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
        let cost = operations.iter().map(fixed_cost).sum();
        if cost > PATCH_COST_MAX {
            return Err(invalid(format!(
                "it needs more than the limit of {PATCH_COST_MAX} bytes of memory; simplify it"
            )));
        }
        Ok(Self { operations, cost })
    }

    /// The estimated memory of the patch.
    pub fn bytes(&self) -> usize {
        self.cost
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
    /// ones. After each, a top-level member `version` is set to its target version, unless it is a
    /// [counter](is_counter) other than its source version. The result has its members sorted by
    /// name. If `from` equals `to`, the result is the unchanged message.
    ///
    /// # Errors
    ///
    /// There is no chain, an operation fails, a number would change, the work is out of proportion
    /// to the message, or the result would exceed `bytes_max` or [`VALUE_DEPTH_MAX`].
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
        let floats = number::LongFloats::find(value.text()).map_err(|why| failed(from, to, why))?;
        let patches = chain.iter().map(|(_, _, patch)| patch.cost).sum();
        let mut conversion =
            Conversion::new(&value, patches).map_err(|why| failed(from, to, why))?;
        for (from, to, patch) in chain {
            for (index, operation) in patch.operations.iter().enumerate() {
                conversion.apply(operation).map_err(|why| {
                    let path = operation.path().as_str();
                    failed(from, to, format!("operation {} at {path:?}: {why}", index + 1))
                })?;
            }
            conversion.set_version(from, to);
        }
        let text = floats.restore(conversion.tree.to_string());
        if text.len() > bytes_max {
            return Err(failed(
                from,
                to,
                format!("the result exceeds the limit of {bytes_max} bytes"),
            ));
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
    /// The cost so far. Removals are not subtracted, so this bounds the time too.
    cost: usize,
    limit: usize,
}

impl Conversion {
    /// `patches` is the sum of the costs of the patches.
    fn new(value: &JsonValue, patches: usize) -> Result<Self, String> {
        let message = memory::of_message(value);
        let limit = ((1 + COPIES_MAX) * message + (2 * patches).min(PATCH_COST_MAX)).min(COST_MAX);
        let mut conversion = Self { tree: Value::Null, cost: 0, limit };
        conversion.spend(message)?;
        conversion.tree = value.tree(0);
        Ok(conversion)
    }

    fn spend(&mut self, cost: usize) -> Result<(), String> {
        self.cost += cost;
        if self.cost > self.limit {
            return Err(format!(
                "it needs more than the limit of {} bytes of working memory for this message; \
                 use fewer operations or smaller messages",
                self.limit
            ));
        }
        Ok(())
    }

    /// Checks the limits first, so that an operation that exceeds them allocates nothing.
    fn apply(&mut self, operation: &PatchOperation) -> Result<(), String> {
        let source = |from: &Pointer| self.tree.pointer(from.as_str());
        let (placed, cost) = match operation {
            PatchOperation::Add(add) => (Some(&add.value), 0),
            PatchOperation::Replace(replace) => (Some(&replace.value), 0),
            PatchOperation::Copy(copy) => {
                let value = source(&copy.from);
                (value, value.map_or(0, memory::of_tree))
            }
            PatchOperation::Move(to) => {
                let deeper = source(&to.from).filter(|_| to.path.count() > to.from.count());
                let measuring = deeper.map_or(0, memory::of_tree) / SCANS_PER_COPY;
                (deeper, measuring + self.shift_cost(&to.from))
            }
            PatchOperation::Remove(remove) => (None, self.shift_cost(&remove.path)),
            PatchOperation::Test(_) => (None, 0),
        };
        if placed.is_some_and(|value| operation.path().count() + depth(value) > VALUE_DEPTH_MAX) {
            return Err(format!("the result is nested deeper than {VALUE_DEPTH_MAX} levels"));
        }
        self.spend(cost + fixed_cost(operation))?;
        // "Unsafe" means only that a failed patch is not undone; the tree is dropped then.
        json_patch::patch_unsafe(&mut self.tree, std::slice::from_ref(operation))
            .map_err(|error| error.kind.to_string())?;
        // The removal in a move can change the array that the path names, so this comes last.
        match operation {
            PatchOperation::Add(_) | PatchOperation::Copy(_) | PatchOperation::Move(_) => {
                self.spend(self.shift_cost(operation.path()))
            }
            PatchOperation::Remove(_) | PatchOperation::Replace(_) | PatchOperation::Test(_) => {
                Ok(())
            }
        }
    }

    /// The cost of shifting the items after `path`, if it names an item of an array.
    fn shift_cost(&self, path: &Pointer) -> usize {
        let items = path.split_back().and_then(|(parent, last)| {
            let index = last.encoded().parse().ok()?;
            self.tree.pointer(parent.as_str())?.as_array()?.len().checked_sub(index)
        });
        items.unwrap_or(0) * VALUE_BYTES / SCANS_PER_COPY
    }

    /// A numeric version stays a number if that keeps its spelling.
    fn set_version(&mut self, from: &str, to: &str) {
        let Some(version) = self.tree.get_mut("version") else { return };
        let is_label = |text: &str| text == from || !is_counter(text);
        let is_declaration = match &*version {
            Value::Null => true,
            Value::String(text) => is_label(text),
            Value::Number(number) => is_label(&number.to_string()),
            Value::Bool(_) | Value::Array(_) | Value::Object(_) => false,
        };
        if !is_declaration {
            return;
        }
        *version = match to.parse::<Number>() {
            Ok(number) if version.is_number() && number.to_string().as_str() == to => number.into(),
            Ok(_) | Err(_) => to.into(),
        };
    }
}

/// The part of an operation's cost that does not depend on the message.
fn fixed_cost(operation: &PatchOperation) -> usize {
    let path = |path: &Pointer| path.as_str().len() + path.count() * SEGMENT_COST;
    let argument = match operation {
        PatchOperation::Add(add) => memory::of_tree(&add.value),
        PatchOperation::Replace(replace) => memory::of_tree(&replace.value),
        PatchOperation::Test(test) => memory::of_tree(&test.value),
        PatchOperation::Copy(copy) => path(&copy.from),
        PatchOperation::Move(to) => path(&to.from),
        PatchOperation::Remove(_) => 0,
    };
    OPERATION_COST + path(operation.path()) + argument
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
    }
}
