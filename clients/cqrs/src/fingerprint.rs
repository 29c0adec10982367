//! Compares a value with its decoded copy, without requiring `PartialEq`.
//!
//! A fingerprint hashes all that `Serialize` reveals, including the parts that JSON omits: the
//! names of types and nested options. A number that is not finite has none. It ignores the order
//! of a sequence or map, because two equal hash sets iterate in different orders.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde::{Serialize, Serializer, ser};

use crate::Error;

type Hashed<T = u64> = Result<T, serde_json::Error>;

/// Fails unless `decoded` has the same types and contents as `value`.
pub(crate) fn ensure_same<T: Serialize>(value: &T, decoded: &T) -> Result<(), Error> {
    match (value.serialize(Fingerprint), decoded.serialize(Fingerprint)) {
        (Ok(before), Ok(after)) if before == after => Ok(()),
        _ => Err(Error::Invalid(format!(
            "this {} would load as a different value: check it for untagged enums and nested \
             options",
            std::any::type_name::<T>()
        ))),
    }
}

/// Fails if `value` has a number that JSON would store as `null`.
pub(crate) fn ensure_finite<T: Serialize>(value: &T) -> Hashed<()> {
    value.serialize(Fingerprint).map(drop)
}

fn finite(number: f64) -> Hashed<f64> {
    let error = || ser::Error::custom(format_args!("it has the number {number}, which JSON lacks"));
    if number.is_finite() { Ok(number) } else { Err(error()) }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

struct Fingerprint;

/// The fingerprint of a value with elements or fields.
struct Compound {
    sum: u64,
    /// The hash of the current map key.
    key: u64,
}

impl Compound {
    fn new(name: impl Hash) -> Self {
        Self { sum: hash(name), key: 0 }
    }

    fn add<T: Serialize + ?Sized>(&mut self, key: impl Hash, value: &T) -> Hashed<()> {
        self.sum = self.sum.wrapping_add(hash((key, value.serialize(Fingerprint)?)));
        Ok(())
    }
}

macro_rules! methods {
    ($result:ty: $($method:ident($($name:tt: $kind:ty),*) => $body:expr;)*) => {
        $(fn $method(self, $($name: $kind),*) -> Hashed<$result> { Ok($body) })*
    };
}

impl Serializer for Fingerprint {
    type Ok = u64;
    type Error = serde_json::Error;
    type SerializeSeq = Compound;
    type SerializeTuple = Compound;
    type SerializeTupleStruct = Compound;
    type SerializeTupleVariant = Compound;
    type SerializeMap = Compound;
    type SerializeStruct = Compound;
    type SerializeStructVariant = Compound;

    methods! { u64:
        serialize_bool(value: bool) => hash(value);
        serialize_i8(value: i8) => hash(value);
        serialize_i16(value: i16) => hash(value);
        serialize_i32(value: i32) => hash(value);
        serialize_i64(value: i64) => hash(value);
        serialize_i128(value: i128) => hash(value);
        serialize_u8(value: u8) => hash(value);
        serialize_u16(value: u16) => hash(value);
        serialize_u32(value: u32) => hash(value);
        serialize_u64(value: u64) => hash(value);
        serialize_u128(value: u128) => hash(value);
        serialize_f32(value: f32) => hash(finite(value.into())?.to_bits());
        serialize_f64(value: f64) => hash(finite(value)?.to_bits());
        serialize_char(value: char) => hash(value);
        serialize_str(value: &str) => hash(value);
        serialize_bytes(value: &[u8]) => hash(value);
        serialize_none() => hash(None::<u64>);
        serialize_unit() => hash(());
        serialize_unit_struct(name: &'static str) => hash(name);
        serialize_unit_variant(name: &'static str, index: u32, _: &'static str)
            => hash((name, index));
    }

    methods! { Compound:
        serialize_seq(_: Option<usize>) => Compound::new("[]");
        serialize_tuple(_: usize) => Compound::new("()");
        serialize_map(_: Option<usize>) => Compound::new("{}");
        serialize_struct(name: &'static str, _: usize) => Compound::new(name);
        serialize_tuple_struct(name: &'static str, _: usize) => Compound::new(name);
        serialize_tuple_variant(name: &'static str, index: u32, _: &'static str, _: usize)
            => Compound::new((name, index));
        serialize_struct_variant(name: &'static str, index: u32, _: &'static str, _: usize)
            => Compound::new((name, index));
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Hashed {
        // `Some(Value::Null)` loads as `None`, which is harmless.
        let inner = value.serialize(self)?;
        Ok(hash((inner != hash(())).then_some(inner)))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Hashed {
        Ok(hash((name, value.serialize(self)?)))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Hashed {
        Ok(hash((name, index, value.serialize(self)?)))
    }
}

macro_rules! compounds {
    ($($kind:ident::$method:ident($($key:ident)?);)*) => {$(
        impl ser::$kind for Compound {
            type Ok = u64;
            type Error = serde_json::Error;

            fn $method<T>(&mut self, $($key: &'static str,)? value: &T) -> Hashed<()>
            where
                T: Serialize + ?Sized,
            {
                self.add(($($key,)?), value)
            }

            fn end(self) -> Hashed {
                Ok(self.sum)
            }
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element();
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(key);
    SerializeStructVariant::serialize_field(key);
}

impl ser::SerializeMap for Compound {
    type Ok = u64;
    type Error = serde_json::Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Hashed<()> {
        self.key = key.serialize(Fingerprint)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Hashed<()> {
        self.add(self.key, value)
    }

    fn end(self) -> Hashed {
        Ok(self.sum)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use serde::Deserialize;
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::json;

    #[derive(Serialize, Deserialize)]
    struct Credit(u64);

    #[derive(Serialize, Deserialize)]
    struct Debit(u64);

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Entry {
        Credit(Credit),
        Debit(Debit),
    }

    fn is_kept<T: Serialize + DeserializeOwned>(value: &T) -> bool {
        ensure_same(value, &json::decode("value", &json::encode(value).unwrap()).unwrap()).is_ok()
    }

    #[test]
    fn a_value_that_loads_as_another_is_detected() {
        assert!(!is_kept(&HashMap::from([(1, vec![Entry::Debit(Debit(50))])])));
        assert!(!is_kept(&Some(None::<u8>)));
    }

    #[test]
    fn harmless_differences_are_accepted() {
        assert!(is_kept(&(Entry::Credit(Credit(50)), 0.1_f32, Some(serde_json::Value::Null))));
        assert!(is_kept(&(0..100).collect::<HashSet<u32>>()));
        assert!(is_kept(&(0..100).zip(1..).collect::<HashMap<u32, u32>>()));
    }
}
