//! Encodes and decodes the workload's records. A header identifies each record, because a tombstone
//! has no value that could.

use bytes::Bytes;
use kontiki_checks::history::kafka::KafkaRecord;
use kontiki_records::{BatchBuilder, Compression, Header, Limits, Producer};

pub(crate) const HEADER: &str = "record";
const NO_TIMESTAMP: i64 = -1;

/// Encodes a transactional batch.
pub(crate) fn encode(records: &[KafkaRecord], codec: Compression, producer: Producer) -> Bytes {
    let mut builder = BatchBuilder::new(Limits::default());
    for record in records {
        let identity = serde_json::to_vec(record).expect("a record has only numbers");
        let (key, value) = (record.key.to_be_bytes(), value_of(record));
        let headers = [Header::new(HEADER, identity)];
        let pushed = builder.push(NO_TIMESTAMP, Some(key.as_slice()), value.as_deref(), &headers);
        pushed.expect("the record is within the limits");
    }
    let batch = builder.finish_transactional(codec, producer);
    batch.expect("the batch is within the limits").into_bytes()
}

/// Returns the record that `header` names, unless the key or the value differs from it.
pub(crate) fn decode(
    header: Option<&[u8]>,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Option<KafkaRecord> {
    let record: KafkaRecord = serde_json::from_slice(header?).ok()?;
    let is_intact =
        key == Some(record.key.to_be_bytes().as_slice()) && value == value_of(&record).as_deref();
    is_intact.then_some(record)
}

fn value_of(record: &KafkaRecord) -> Option<Vec<u8>> {
    let pattern = (record.transaction ^ (u64::from(record.index) << 32)).to_le_bytes();
    record.value_bytes.map(|bytes| pattern.into_iter().cycle().take(bytes as usize).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_key_or_value_is_detected() {
        let record =
            KafkaRecord { transaction: 3, index: 1, key: 7, value_bytes: Some(0), source: None };
        let header = serde_json::to_vec(&record).unwrap();
        let decoded = |key: u32, value: Option<&str>| {
            let key = key.to_be_bytes();
            decode(Some(header.as_slice()), Some(key.as_slice()), value.map(str::as_bytes))
        };
        assert_eq!(decoded(7, Some("")), Some(record));
        assert_eq!([decoded(8, Some("")), decoded(7, Some("x")), decoded(7, None)], [None; 3]);
    }
}
