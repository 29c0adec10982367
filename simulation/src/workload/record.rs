//! Record values that embed the record's identity.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kontiki_client::ConsumedRecord;
use rand::rngs::SmallRng;
use rand::{Rng as _, RngCore as _};

use crate::history::{FetchedRecord, RecordName};
use crate::profile::MessageSizes;

const MAGIC: u32 = 0x6b6f_6e74;

/// Returns a record value: the record's unique id followed by random padding. The padding is
/// sometimes long, to test payloads that are stored outside the Raft log.
pub(super) fn value(name: RecordName, sizes: MessageSizes, rng: &mut SmallRng) -> Bytes {
    padded(name, sizes.padding_bytes(rng).unwrap_or(0), rng)
}

/// Returns a key and a value. If the value is empty, the key has the record's id.
pub(super) fn key_and_value(
    name: RecordName,
    sizes: MessageSizes,
    rng: &mut SmallRng,
) -> (Option<Bytes>, Bytes) {
    match sizes.padding_bytes(rng) {
        Some(padding_bytes) => (None, padded(name, padding_bytes, rng)),
        None => (Some(padded(name, 0, rng)), Bytes::new()),
    }
}

/// Returns the id of a record that [`key_and_value`] has made.
pub(super) fn name_in(key: Option<&Bytes>, value: Option<&Bytes>) -> Option<RecordName> {
    name(if value?.is_empty() { key } else { value })
}

/// Returns a record value: the record's name followed by random padding, which is often long.
pub(super) fn bulky(name: RecordName, rng: &mut SmallRng) -> Bytes {
    let padding_bytes = match rng.random_range(0..100) {
        0..=14 => rng.random_range(6_000..20_000),
        15..=44 => rng.random_range(1_000..6_000),
        _ => rng.random_range(0..200),
    };
    padded(name, padding_bytes, rng)
}

pub(super) fn padded(name: RecordName, padding_bytes: usize, rng: &mut SmallRng) -> Bytes {
    let mut value = BytesMut::with_capacity(16 + padding_bytes);
    value.put_u32(MAGIC);
    value.put_u32(name.client);
    value.put_u64(name.number);
    let mut padding = vec![0; padding_bytes];
    rng.fill_bytes(&mut padding);
    value.extend_from_slice(&padding);
    value.freeze()
}

pub(super) fn name(value: Option<&Bytes>) -> Option<RecordName> {
    let mut value = value?.as_ref();
    if value.len() < 16 || value.get_u32() != MAGIC {
        return None;
    }
    Some(RecordName { client: value.get_u32(), number: value.get_u64() })
}

/// Converts a record from a consumer to the form that the simulation's checks use.
pub(super) fn from_consumed(record: &ConsumedRecord) -> FetchedRecord {
    from_parts(record.offset, record.timestamp_ms, record.key.as_ref(), record.value.as_ref())
}

/// Describes a fetched record for the simulation's checks: its offset, identity, checksum and
/// timestamp.
pub(super) fn from_parts(
    offset: u64,
    timestamp_ms: i64,
    key: Option<&Bytes>,
    value: Option<&Bytes>,
) -> FetchedRecord {
    let checksum = value.map_or(0, |value| crc32c::crc32c(value));
    FetchedRecord { offset, record: name_in(key, value), checksum, timestamp_ms }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn value_identifies_its_record() {
        let mut rng = SmallRng::seed_from_u64(1);
        let mut sizes = Vec::new();
        for number in 0..2_000 {
            let expected = RecordName { client: 7, number };
            let (key, value) = key_and_value(expected, MessageSizes::Mixed, &mut rng);
            assert_eq!(from_parts(5, 6, key.as_ref(), Some(&value)).record, Some(expected));
            sizes.push(value.len());
        }
        assert!(sizes.contains(&0) && sizes.iter().any(|size| *size > 4_096));
        assert_eq!(
            from_parts(5, 6, None, Some(&Bytes::from_static(b"something else"))).record,
            None
        );
        assert_eq!(from_parts(5, 6, None, None).record, None);
    }
}
