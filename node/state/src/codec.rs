//! The encoding of commands, replies and row values: one version byte, then CBOR with explicit,
//! append-only field and variant numbers.
//!
//! The types themselves define the schema. A number (`#[n(..)]`) is never reused, moved or given a
//! new meaning; the frozen-bytes tests enforce this for every released number.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_storage::id::{
    LogIndex, NodeId, Offset, PartitionId, ProducerId, ReplicaId, ShardId, SubscriptionId, TopicId,
};
use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::encode::{Encoder, Error as EncodeError, Write};
use minicbor::{Decode, Encode};

/// A decoding failure. It omits the CBOR library's error text, which may differ between releases,
/// because all replicas must produce identical errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot decode {bytes} bytes of version {version} (this release supports version {supported}): \
     the data is corrupt or was written by a newer release"
)]
pub struct Undecodable {
    /// The version byte found; 0 if the input was empty.
    pub version: u8,
    /// The newest version that this release supports.
    pub supported: u8,
    /// The input length, in bytes.
    pub bytes: u32,
}

/// Encodes `value`, prefixed with the version byte.
pub fn encode<T: Encode<()>>(version: u8, value: &T) -> Bytes {
    let mut buffer = Vec::with_capacity(96);
    buffer.push(version);
    minicbor::encode(value, &mut buffer).expect("writing to a Vec cannot fail");
    Bytes::from(buffer)
}

/// Decodes what [`encode`] wrote with the same version.
///
/// # Errors
/// [`Undecodable`] for a different version, corrupt input or trailing bytes.
pub fn decode<'b, T: Decode<'b, ()>>(version: u8, bytes: &'b [u8]) -> Result<T, Undecodable> {
    let undecodable = |found| Undecodable {
        version: found,
        supported: version,
        bytes: u32::try_from(bytes.len()).unwrap_or(u32::MAX),
    };
    let (&found, body) = bytes.split_first().ok_or_else(|| undecodable(0))?;
    if found != version {
        return Err(undecodable(found));
    }
    let mut decoder = Decoder::new(body);
    let value = decoder.decode::<T>().map_err(|_| undecodable(found))?;
    if decoder.position() == body.len() { Ok(value) } else { Err(undecodable(found)) }
}

/// CBOR encoding for id types and collections of ids. The crate that defines the ids does not
/// derive one. Used as `#[cbor(n(0), with = "crate::codec::id")]`.
pub trait IdWire: Sized {
    /// Writes the ids as plain CBOR integers.
    fn write<W: Write>(&self, e: &mut Encoder<W>) -> Result<(), EncodeError<W::Error>>;
    /// Reads what `write` wrote.
    fn read(d: &mut Decoder<'_>) -> Result<Self, DecodeError>;
}

macro_rules! id_wire {
    ($($name:ident as $read:ident),+ $(,)?) => {$(
        impl IdWire for $name {
            fn write<W: Write>(&self, e: &mut Encoder<W>) -> Result<(), EncodeError<W::Error>> {
                e.$read(self.0)?.ok()
            }
            fn read(d: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                d.$read().map($name)
            }
        }
    )+};
}

id_wire!(
    ShardId as u32,
    NodeId as u32,
    ReplicaId as u64,
    TopicId as u64,
    PartitionId as u64,
    ProducerId as u64,
    SubscriptionId as u64,
    Offset as u64,
    LogIndex as u64,
);

impl IdWire for u32 {
    fn write<W: Write>(&self, e: &mut Encoder<W>) -> Result<(), EncodeError<W::Error>> {
        e.u32(*self)?.ok()
    }

    fn read(d: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        d.u32()
    }
}

impl<T: IdWire> IdWire for Option<T> {
    fn write<W: Write>(&self, e: &mut Encoder<W>) -> Result<(), EncodeError<W::Error>> {
        match self {
            Some(value) => value.write(e),
            None => e.null()?.ok(),
        }
    }

    fn read(d: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        if d.datatype()? == minicbor::data::Type::Null {
            d.null()?;
            Ok(None)
        } else {
            T::read(d).map(Some)
        }
    }
}

impl<T: IdWire> IdWire for Vec<T> {
    fn write<W: Write>(&self, e: &mut Encoder<W>) -> Result<(), EncodeError<W::Error>> {
        e.array(self.len() as u64)?;
        self.iter().try_for_each(|value| value.write(e))
    }

    fn read(d: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let length = d.array()?.ok_or_else(|| DecodeError::message("indefinite-length array"))?;
        // Do not preallocate from the length: in corrupt input it can be arbitrary.
        (0..length).map(|_| T::read(d)).collect()
    }
}

impl<K: IdWire + Ord, V: IdWire> IdWire for BTreeMap<K, V> {
    fn write<W: Write>(&self, e: &mut Encoder<W>) -> Result<(), EncodeError<W::Error>> {
        e.map(self.len() as u64)?;
        self.iter().try_for_each(|(key, value)| {
            key.write(e)?;
            value.write(e)
        })
    }

    fn read(d: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let length = d.map()?.ok_or_else(|| DecodeError::message("indefinite-length map"))?;
        (0..length).map(|_| Ok((K::read(d)?, V::read(d)?))).collect()
    }
}

/// Field codec for [`IdWire`] types: `#[cbor(n(0), with = "crate::codec::id")]`.
#[allow(missing_docs, reason = "minicbor requires these signatures")]
pub mod id {
    use super::{DecodeError, Decoder, EncodeError, Encoder, IdWire, Write};

    pub fn encode<Ctx, T: IdWire, W: Write>(
        value: &T,
        e: &mut Encoder<W>,
        _: &mut Ctx,
    ) -> Result<(), EncodeError<W::Error>> {
        value.write(e)
    }

    pub fn decode<Ctx, T: IdWire>(d: &mut Decoder<'_>, _: &mut Ctx) -> Result<T, DecodeError> {
        T::read(d)
    }
}

/// Codec that omits a field while it has its default value, and decodes a missing field as the
/// default. Use it when adding a field to a stored type: `#[cbor(n(0), with =
/// "crate::codec::unset", has_nil)]`.
#[allow(missing_docs, reason = "minicbor requires these signatures")]
pub mod unset {
    use minicbor::data::Type;
    use minicbor::{Decode, Encode};

    use super::{DecodeError, Decoder, EncodeError, Encoder, Write};

    pub fn encode<Ctx, T: Encode<Ctx>, W: Write>(
        value: &T,
        e: &mut Encoder<W>,
        context: &mut Ctx,
    ) -> Result<(), EncodeError<W::Error>> {
        value.encode(e, context)
    }

    pub fn decode<'b, Ctx, T: Decode<'b, Ctx> + Default>(
        d: &mut Decoder<'b>,
        context: &mut Ctx,
    ) -> Result<T, DecodeError> {
        // An omitted field is encoded as null if a later field is present.
        if d.datatype()? == Type::Null {
            d.null()?;
            return Ok(T::default());
        }
        T::decode(d, context)
    }

    pub fn is_nil<T: Default + PartialEq>(value: &T) -> bool {
        *value == T::default()
    }

    pub fn nil<T: Default>() -> Option<T> {
        Some(T::default())
    }
}

/// Like [`unset`], for a `bool` in an enum variant. There, minicbor passes `is_nil` a double
/// reference, which only a concrete parameter type dereferences.
#[allow(missing_docs, reason = "minicbor requires these signatures")]
pub mod flag {
    pub use super::unset::{decode, encode, nil};

    pub fn is_nil(value: &bool) -> bool {
        !*value
    }
}

/// Codec that omits a number while it equals [`crate::settings::UNLIMITED`], and decodes a missing
/// field as that value.
#[allow(missing_docs, reason = "minicbor requires these signatures")]
pub mod unlimited {
    use minicbor::data::Type;

    use super::{DecodeError, Decoder, EncodeError, Encoder, Write};
    use crate::settings::UNLIMITED;

    pub fn encode<Ctx, W: Write>(
        value: &i64,
        e: &mut Encoder<W>,
        _: &mut Ctx,
    ) -> Result<(), EncodeError<W::Error>> {
        e.i64(*value)?.ok()
    }

    pub fn decode<Ctx>(d: &mut Decoder<'_>, _: &mut Ctx) -> Result<i64, DecodeError> {
        if d.datatype()? == Type::Null {
            d.null()?;
            return Ok(UNLIMITED);
        }
        d.i64()
    }

    pub fn is_nil(value: &i64) -> bool {
        *value == UNLIMITED
    }

    pub fn nil() -> Option<i64> {
        Some(UNLIMITED)
    }
}

/// Field codec for an `Option<Arc<T>>`, encoded like an `Option<T>`.
#[allow(missing_docs, reason = "minicbor requires these signatures")]
pub mod shared {
    use std::sync::Arc;

    use minicbor::{Decode, Encode};

    use super::{DecodeError, Decoder, EncodeError, Encoder, Write};

    pub fn encode<Ctx, T: Encode<Ctx>, W: Write>(
        value: &Option<Arc<T>>,
        e: &mut Encoder<W>,
        context: &mut Ctx,
    ) -> Result<(), EncodeError<W::Error>> {
        value.as_deref().encode(e, context)
    }

    pub fn decode<'b, Ctx, T: Decode<'b, Ctx>>(
        d: &mut Decoder<'b>,
        context: &mut Ctx,
    ) -> Result<Option<Arc<T>>, DecodeError> {
        Ok(Option::<T>::decode(d, context)?.map(Arc::new))
    }

    pub fn is_nil<T>(value: &Option<Arc<T>>) -> bool {
        value.is_none()
    }

    pub fn nil<T>() -> Option<Option<Arc<T>>> {
        Some(None)
    }
}

/// CBOR encoding for a map by partition id that is omitted while it is empty.
pub mod by_partition {
    use std::collections::BTreeMap;

    use kontiki_storage::id::PartitionId;

    pub use super::unset::nil;
    use super::{Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Write};

    /// Writes the map with plain integers as keys.
    pub fn encode<Ctx, T: Encode<Ctx>, W: Write>(
        map: &BTreeMap<PartitionId, T>,
        e: &mut Encoder<W>,
        ctx: &mut Ctx,
    ) -> Result<(), EncodeError<W::Error>> {
        e.map(map.len() as u64)?;
        map.iter().try_for_each(|(id, value)| e.u64(id.0)?.encode_with(value, ctx)?.ok())
    }

    /// Reads what `encode` wrote.
    pub fn decode<'b, Ctx, T: Decode<'b, Ctx>>(
        d: &mut Decoder<'b>,
        ctx: &mut Ctx,
    ) -> Result<BTreeMap<PartitionId, T>, DecodeError> {
        let map: Option<BTreeMap<u64, T>> = d.decode_with(ctx)?;
        Ok(map.into_iter().flatten().map(|(id, value)| (PartitionId(id), value)).collect())
    }

    /// Whether the field is omitted.
    pub fn is_nil<T>(map: &BTreeMap<PartitionId, T>) -> bool {
        map.is_empty()
    }
}
