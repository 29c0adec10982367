//! Writes JSON in Avro's binary encoding; the reverse of `decode`.

use super::decimal::{Decimals, Digits, from_base64};
use super::types::{Id, Primitive, Record, Type, Types, Union};
use crate::binary::{deeper, violation, within, write_zigzag};
use crate::decimal;
use crate::error::Violation;
use crate::source::{BYTES_MAX, Item, Source};
use crate::value::Token;

/// Nested unions and defaults can need exponential time, so the input's size does not bound it.
const STEPS_BASE: usize = 100_000;
const STEPS_PER_BYTE: usize = 16;
const STEPS_MAX: usize = 8_000_000;

pub(super) fn write(
    types: &Types,
    decimals: &Decimals,
    root: Id,
    source: &Source,
) -> Result<Vec<u8>, Violation> {
    let steps_left = steps_for(source.size());
    let mut encoder = Encoder { types, decimals, bytes: Vec::new(), steps_left, is_default: false };
    encoder.value(root, source.root(), 0)?;
    Ok(encoder.bytes)
}

fn steps_for(json_bytes: usize) -> usize {
    STEPS_MAX.min(STEPS_BASE + STEPS_PER_BYTE * json_bytes)
}

/// Tests the values of unions in one decoded value against the encoder.
pub(super) struct Probe<'a> {
    types: &'a Types,
    decimals: &'a Decimals,
    steps_used: usize,
}

impl<'a> Probe<'a> {
    pub(super) fn new(types: &'a Types, decimals: &'a Decimals) -> Self {
        Self { types, decimals, steps_used: 0 }
    }

    /// Whether the value of `branch`, which is `json` from `start` on, needs the name of its branch
    /// to be encoded as the same value. At a limit the result is true, since a name is always safe.
    pub(super) fn is_ambiguous(
        &mut self,
        union: &Union,
        branch: Id,
        json: &[u8],
        start: usize,
    ) -> bool {
        let value = &json[start..];
        let kinds = union.branches.len() - usize::from(union.by_label.contains_key("null"));
        // This spares optional fields, which are the most common unions, from being parsed.
        if value == b"null" || (kinds == 1 && !starts_with_label(union, value)) {
            return false;
        }
        let steps = steps_for(json.len()).saturating_sub(self.steps_used);
        let (types, decimals, bytes) = (self.types, self.decimals, Vec::new());
        let mut encoder = Encoder { types, decimals, bytes, steps_left: steps, is_default: false };
        let is_ambiguous = encoder.prefers_another(union, branch, value).unwrap_or(true);
        self.steps_used += steps - encoder.steps_left;
        is_ambiguous
    }
}

/// Whether JSON is an object whose first member has the name of a branch.
fn starts_with_label(union: &Union, json: &[u8]) -> bool {
    let name = json.strip_prefix(b"{\"").and_then(|rest| rest.split(|byte| *byte == b'"').next());
    name.and_then(|name| str::from_utf8(name).ok())
        .is_some_and(|it| union.by_label.contains_key(it))
}

/// One way to write a value as a union.
struct Attempt<'a> {
    index: usize,
    item: Item<'a>,
    /// Whether `item` was the content of `{"TYPE": value}`.
    is_named: bool,
}

struct Encoder<'a> {
    types: &'a Types,
    decimals: &'a Decimals,
    bytes: Vec<u8>,
    steps_left: usize,
    /// Whether the value is a field's default, in which each character of a string is one byte.
    is_default: bool,
}

impl Encoder<'_> {
    fn charge(&mut self, steps: usize) -> Result<(), Violation> {
        self.steps_left = self.steps_left.saturating_sub(steps);
        if self.steps_left == 0 || self.bytes.len() > BYTES_MAX {
            return Err(violation(
                "the value is too large or complex: encode it with an Avro library",
            ));
        }
        Ok(())
    }

    fn count(&mut self, count: usize) {
        write_zigzag(&mut self.bytes, count as i64);
    }

    fn with_length(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.bytes.extend_from_slice(bytes);
    }

    fn value(&mut self, id: Id, item: Item<'_>, depth: usize) -> Result<(), Violation> {
        self.charge(item.cost())?;
        match &self.types[id] {
            Type::Primitive(primitive) => self.primitive(id, *primitive, item)?,
            Type::Array(inner) => {
                let items = item.items()?;
                self.count(items.len());
                for (index, item) in items.iter().enumerate() {
                    self.value(*inner, *item, deeper(depth)?).map_err(|it| within(index, it))?;
                }
                self.bytes.extend((!items.is_empty()).then_some(0));
            }
            Type::Map(inner) => {
                let members = item.members()?;
                self.count(members.len());
                for (name, item) in &members {
                    self.with_length(name.as_bytes());
                    self.value(*inner, *item, deeper(depth)?).map_err(|it| within(name, it))?;
                }
                self.bytes.extend((!members.is_empty()).then_some(0));
            }
            Type::Union(union) => self.union(union, item, depth)?,
            Type::Record(_, record) => self.record(record, item, deeper(depth)?)?,
            Type::Enum(_, body) => {
                self.charge(body.symbols.len() / 16)?;
                let symbol = item.string()?;
                let unknown =
                    || violation(format_args!("expected one of {}", body.symbols.join(", ")));
                self.count(body.symbols.iter().position(|it| it == symbol).ok_or_else(unknown)?);
            }
            Type::Fixed(_, size) => {
                let size = usize::try_from(*size).unwrap_or(usize::MAX);
                let bytes = self.binary(id, item, size.min(decimal::BYTES_MAX))?;
                if bytes.len() != size {
                    return Err(violation(format_args!(
                        "expected {size} bytes, found {}",
                        bytes.len()
                    )));
                }
                self.bytes.extend(bytes);
            }
        }
        Ok(())
    }

    fn primitive(&mut self, id: Id, primitive: Primitive, item: Item<'_>) -> Result<(), Violation> {
        match primitive {
            Primitive::Null if item.is_null() => {}
            Primitive::Null => return Err(item.mismatch("null")),
            Primitive::Boolean => self.bytes.push(item.boolean()?.into()),
            Primitive::Int => write_zigzag(&mut self.bytes, item.integer::<i32>()?.into()),
            Primitive::Long => write_zigzag(&mut self.bytes, item.integer()?),
            Primitive::Float => self.bytes.extend(item.float::<f32>()?.to_le_bytes()),
            Primitive::Double => self.bytes.extend(item.float::<f64>()?.to_le_bytes()),
            Primitive::Bytes => self.with_length(&self.binary(id, item, 0)?),
            Primitive::String => self.with_length(item.string()?.as_bytes()),
        }
        Ok(())
    }

    /// Returns the content of a bytes or fixed value. A decimal is extended to `size`.
    fn binary(&self, id: Id, item: Item<'_>, size: usize) -> Result<Vec<u8>, Violation> {
        if self.is_default {
            let bytes: Result<_, _> = item.string()?.chars().map(u8::try_from).collect();
            return bytes.map_err(|_| violation("expected characters up to U+00FF"));
        }
        let Some(Digits { precision, scale }) = self.decimals.get(&id) else { return item.bytes() };
        let raw = item.string().ok().and_then(|text| from_base64(text, size));
        let number = match &raw {
            Some(bytes) => decimal::Decimal::parse(&decimal::text(bytes, 0)?)?,
            None => item.decimal(Some(*scale))?,
        };
        if number.precision() as u64 > *precision {
            let whole = precision - scale;
            return Err(violation(format_args!(
                "expected at most {whole} digits before the point"
            )));
        }
        Ok(raw.unwrap_or_else(|| number.bytes(size)))
    }

    fn record(&mut self, record: &Record, item: Item<'_>, depth: usize) -> Result<(), Violation> {
        let members = item.members()?;
        let unknown = members.keys().find(|name| !record.positions.contains_key(**name));
        if let Some(name) = unknown.filter(|_| !self.is_default) {
            return Err(within(name, violation("the schema has no such field")));
        }
        for field in &record.fields {
            match (members.get(field.name.as_str()), &field.default) {
                (Some(member), _) => self.value(field.id, *member, depth),
                (None, Some(default)) => self.default(field.id, default, depth),
                (None, None) => Err(violation("the field is missing, and has no default")),
            }
            .map_err(|inner| within(&field.name, inner))?;
        }
        Ok(())
    }

    fn default(&mut self, id: Id, text: &str, depth: usize) -> Result<(), Violation> {
        self.charge(text.len() / 4)?;
        let source = Source::parse(text.as_bytes())?;
        let outer = std::mem::replace(&mut self.is_default, true);
        let result = self.value(id, source.root(), depth);
        self.is_default = outer;
        result
    }

    /// Returns the branch that `{"TYPE": value}` names, as in Avro's JSON encoding, and then those
    /// that may accept the whole value, best first.
    fn attempts<'s>(
        &mut self,
        union: &Union,
        item: Item<'s>,
    ) -> Result<Vec<Attempt<'s>>, Violation> {
        self.charge(union.branches.len())?;
        let branches = || union.branches.iter().copied().enumerate();
        let ranked = |(index, id)| {
            Some((Some(self.rank(id, item)?), Attempt { index, item, is_named: false }))
        };
        let mut attempts: Vec<_> = branches().filter_map(ranked).collect();
        let members = item.is_object().then(|| item.members()).transpose()?;
        if let Some((name, inner)) =
            members.filter(|all| all.len() == 1).and_then(|mut all| all.pop_first())
        {
            let named = branches().find(|(_, id)| self.types[*id].label() == name);
            let named = named.map(|(index, _)| Attempt { index, item: inner, is_named: true });
            attempts.extend(named.map(|attempt| (None, attempt)));
        }
        // A default belongs to the first branch that accepts it.
        if !self.is_default {
            attempts.sort_by_key(|(rank, _)| *rank);
        }
        Ok(attempts.into_iter().map(|(_, attempt)| attempt).collect())
    }

    /// Whether an attempt succeeds before the one that writes all of `json` as `branch`.
    fn prefers_another(
        &mut self,
        union: &Union,
        branch: Id,
        json: &[u8],
    ) -> Result<bool, Violation> {
        self.charge(json.len() / 4)?;
        let source = Source::parse(json)?;
        for Attempt { index, item, is_named } in self.attempts(union, source.root())? {
            if union.branches[index] == branch && !is_named {
                break;
            }
            if self.value(union.branches[index], item, 0).is_ok() {
                return Ok(true);
            }
            self.charge(1)?;
            self.bytes.clear();
        }
        Ok(false)
    }

    /// Writes the first of the `attempts` that succeeds.
    fn union(&mut self, union: &Union, item: Item<'_>, depth: usize) -> Result<(), Violation> {
        let (start, mut closest) = (self.bytes.len(), None::<((usize, bool), Violation)>);
        for Attempt { index, item, is_named } in self.attempts(union, item)? {
            self.count(index);
            let Err(failure) = self.value(union.branches[index], item, depth) else {
                return Ok(());
            };
            self.charge(1)?;
            self.bytes.truncate(start);
            let closeness = (failure.path.matches('/').count(), is_named);
            closest = closest.filter(|(best, _)| *best > closeness).or(Some((closeness, failure)));
        }
        if let Some((_, failure)) = closest {
            return Err(failure);
        }
        let labels: Vec<_> = union.branches.iter().map(|id| self.types[*id].label()).collect();
        Err(item.mismatch(&labels.join(" or ")))
    }

    /// Orders the branches that may accept a value: those that keep it unchanged come first.
    fn rank(&self, id: Id, item: Item<'_>) -> Option<u8> {
        use Primitive::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
        match (item.token(), &self.types[id]) {
            (Token::Number(_), _) if self.decimals.contains_key(&id) => Some(1),
            (Token::Null, Type::Primitive(Null))
            | (Token::Bool(_), Type::Primitive(Boolean))
            | (Token::Number(_), Type::Primitive(Int | Long))
            | (Token::String { .. }, Type::Primitive(String) | Type::Enum(..))
            | (Token::Array { .. }, Type::Array(_))
            | (Token::Object { .. }, Type::Record(..) | Type::Map(_)) => Some(0),
            (Token::String { .. }, Type::Primitive(Bytes | Int | Long) | Type::Fixed(..)) => {
                Some(1)
            }
            (Token::Number(_) | Token::String { .. }, Type::Primitive(Double)) => Some(2),
            (Token::Number(_) | Token::String { .. }, Type::Primitive(Float)) => Some(3),
            _ => None,
        }
    }
}
