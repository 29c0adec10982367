//! Reads Avro's binary encoding, to validate it or to write it as JSON.
//!
//! Validation of valid data does not allocate. In the JSON, bytes are base64. So are decimals, in
//! the standard form. A union is the value of its branch, or `{"TYPE": value}` if the encoder would
//! assign that value to another branch.

use super::decimal::{Decimals, to_base64};
use super::encode::Probe;
use super::types::{Id, Primitive, Type, Types, Union};
use crate::binary::{Input, Output, deeper, utf8, violation, within};
use crate::decimal;
use crate::error::Violation;

/// Nulls and empty records take no bytes, so the data's size alone does not bound the work.
const VALUES_BASE: usize = 4096;
const VALUES_PER_BYTE: usize = 32;

pub(super) fn read(
    types: &Types,
    root: Id,
    payload: &[u8],
    output: Option<&mut Output>,
    decimals: &Decimals,
) -> Result<(), Violation> {
    let values_left = payload.len().saturating_mul(VALUES_PER_BYTE).saturating_add(VALUES_BASE);
    let (input, probe) = (Input(payload), Probe::new(types, decimals));
    let mut decoder = Decoder { types, input, output, decimals, probe, values_left };
    decoder.value(root, 0)?;
    match decoder.input.0.len() {
        0 => Ok(()),
        extra => Err(violation(format_args!("trailing data after the value ({extra} bytes)"))),
    }
}

struct Decoder<'a> {
    types: &'a Types,
    input: Input<'a>,
    output: Option<&'a mut Output>,
    decimals: &'a Decimals,
    probe: Probe<'a>,
    values_left: usize,
}

impl<'a> Decoder<'a> {
    fn write(&mut self, write: impl FnOnce(&mut Output)) -> Result<(), Violation> {
        let Some(output) = &mut self.output else { return Ok(()) };
        write(output);
        output.check_size()
    }

    fn value(&mut self, id: Id, depth: usize) -> Result<(), Violation> {
        self.values_left = self.values_left.checked_sub(1).ok_or_else(|| {
            violation(format_args!(
                "too many values; the limit is {VALUES_BASE} plus {VALUES_PER_BYTE} per byte"
            ))
        })?;
        match &self.types[id] {
            Type::Primitive(primitive) => self.primitive(id, *primitive),
            Type::Array(item) => {
                self.write(|json| json.raw('['))?;
                self.blocks(*item, false, deeper(depth)?)?;
                self.write(|json| json.raw(']'))
            }
            Type::Map(item) => {
                self.write(|json| json.raw('{'))?;
                self.blocks(*item, true, deeper(depth)?)?;
                self.write(|json| json.raw('}'))
            }
            Type::Union(union) => self.union(union, depth),
            Type::Record(_, record) => {
                let depth = deeper(depth)?;
                self.write(|json| json.raw('{'))?;
                for field in &record.fields {
                    self.write(|json| json.key(&field.name))?;
                    self.value(field.id, depth).map_err(|inner| within(&field.name, inner))?;
                }
                self.write(|json| json.raw('}'))
            }
            Type::Enum(_, body) => {
                let symbol = self.choice(&body.symbols, "a symbol of the enum")?;
                self.write(|json| json.string(symbol))
            }
            Type::Fixed(_, size) => {
                let bytes = self.input.take(*size)?;
                self.binary(id, bytes)
            }
        }
    }

    fn union(&mut self, union: &'a Union, depth: usize) -> Result<(), Violation> {
        let branch = *self.choice(&union.branches, "a branch of the union")?;
        let start = self.output.as_ref().map_or(0, |output| output.text().len());
        self.value(branch, depth)?;
        let Some(output) = &mut self.output else { return Ok(()) };
        if output.form.names_types() && self.probe.is_ambiguous(union, branch, output.text(), start)
        {
            output.wrap(start, self.types[branch].label());
        }
        output.check_size()
    }

    fn binary(&mut self, id: Id, bytes: &[u8]) -> Result<(), Violation> {
        let Some(form) = self.output.as_ref().map(|output| output.form) else { return Ok(()) };
        let Some(digits) = self.decimals.get(&id) else {
            return self.write(|json| json.bytes(bytes));
        };
        if !form.writes_decimals() {
            return self.write(|json| json.string(&to_base64(bytes)));
        }
        let text = decimal::text(bytes, digits.scale)?;
        self.write(|json| json.exact_number(&text))
    }

    fn primitive(&mut self, id: Id, primitive: Primitive) -> Result<(), Violation> {
        match primitive {
            Primitive::Null => self.write(|json| json.raw("null")),
            Primitive::Boolean => match self.input.array()? {
                [byte @ (0 | 1)] => self.write(|json| json.raw(byte == 1)),
                _ => Err(violation("a boolean must be 0 or 1")),
            },
            Primitive::Int => {
                let number = i32::try_from(self.input.zigzag()?)
                    .map_err(|_| violation("the int has more than 32 bits"))?;
                self.write(|json| json.raw(number))
            }
            Primitive::Long => {
                let number = self.input.zigzag()?;
                self.write(|json| json.raw(number))
            }
            Primitive::Float => {
                let number = f32::from_le_bytes(self.input.array()?);
                self.write(|json| json.float(number))
            }
            Primitive::Double => {
                let number = f64::from_le_bytes(self.input.array()?);
                self.write(|json| json.float(number))
            }
            Primitive::Bytes => {
                let bytes = self.bytes()?;
                self.binary(id, bytes)
            }
            Primitive::String => {
                let text = utf8(self.bytes()?)?;
                self.write(|json| json.string(text))
            }
        }
    }

    fn length(&mut self) -> Result<u64, Violation> {
        u64::try_from(self.input.zigzag()?).map_err(|_| violation("the length is negative"))
    }

    fn bytes(&mut self) -> Result<&'a [u8], Violation> {
        let length = self.length()?;
        self.input.take(length)
    }

    fn choice<T>(&mut self, choices: &'a [T], what: &str) -> Result<&'a T, Violation> {
        let index = usize::try_from(self.input.zigzag()?).ok();
        let choice = index.and_then(|index| choices.get(index));
        choice.ok_or_else(|| violation(format_args!("the index does not name {what}")))
    }

    /// Reads the items of an array or map. Paths have positions, since map keys are data.
    fn blocks(&mut self, item: Id, has_keys: bool, depth: usize) -> Result<(), Violation> {
        let mut index = 0_u64;
        loop {
            let count = self.input.zigzag()?;
            if count == 0 {
                return Ok(());
            }
            let size = if count < 0 { Some(self.length()?) } else { None };
            let before = self.input.0.len();
            for _ in 0..count.unsigned_abs() {
                self.item(item, has_keys, depth).map_err(|inner| within(index, inner))?;
                index += 1;
            }
            // A reader that skips the block trusts its size.
            if size.is_some_and(|size| usize::try_from(size) != Ok(before - self.input.0.len())) {
                return Err(violation("the size of a block differs from the size of its items"));
            }
        }
    }

    fn item(&mut self, item: Id, has_key: bool, depth: usize) -> Result<(), Violation> {
        if has_key {
            let key = utf8(self.bytes()?)?;
            self.write(|json| json.key(key))?;
        } else {
            self.write(Output::item)?;
        }
        self.value(item, depth)
    }
}
