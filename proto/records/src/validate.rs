//! Full validation of an untrusted batch: every record is decoded once and discarded.

use crate::{Batch, ControlMarker, Decompressor, Error, Limits, RecordRef};

/// Validates the records against the header: the record count, consecutive offset deltas from 0,
/// UTF-8 header names, no trailing bytes, and exactly one marker in a control batch. Returns the
/// largest record timestamp, which some clients omit from the header: see
/// [`Batch::with_max_timestamp`].
///
/// A batch that passes can be decoded without error by every consumer, in every protocol.
///
/// # Errors
/// The first error found, with the index of the record; [`Error::TooLarge`] if one of `limits` is
/// exceeded.
pub fn validate_records(batch: &Batch, limits: &Limits) -> Result<i64, Error> {
    inspect_records(batch, limits, &mut Decompressor::default(), |_| {})
}

/// Like [`validate_records`], but reuses a decompressor across batches and calls `on_header` with
/// the name of every header.
pub fn inspect_records(
    batch: &Batch,
    limits: &Limits,
    decompressor: &mut Decompressor,
    on_header: impl FnMut(&[u8]),
) -> Result<i64, Error> {
    visit_records(batch, limits, decompressor, |_| {}, on_header)
}

/// Like [`inspect_records`], but also calls `on_record` with every record.
pub fn visit_records(
    batch: &Batch,
    limits: &Limits,
    decompressor: &mut Decompressor,
    mut on_record: impl FnMut(&RecordRef<'_>),
    mut on_header: impl FnMut(&[u8]),
) -> Result<i64, Error> {
    let header = batch.header();
    header.check_dense()?;
    let decompressed = batch.decompressed(limits, decompressor)?;
    let mut largest = i64::MIN;
    for (record, index) in batch.record_refs(&decompressed, limits).zip(0_u32..) {
        let record = record?;
        on_record(&record);
        largest = largest.max(record.timestamp);
        for (name, _) in record.headers.iter() {
            check_header_name(name).map_err(|error| error.in_record(index))?;
            on_header(name);
        }
        if header.control {
            ControlMarker::decode(&record).map_err(|error| error.in_record(index))?;
        }
    }
    if header.control && header.record_count != 1 {
        return Err(Error::Invalid {
            field: "record_count",
            value: i64::from(header.record_count),
            expected: "1 in a control batch",
        });
    }
    Ok(largest)
}

fn check_header_name(name: &[u8]) -> Result<(), Error> {
    std::str::from_utf8(name).map(drop).map_err(|error| Error::Invalid {
        field: "header name",
        value: name.get(error.valid_up_to()).copied().unwrap_or_default().into(),
        expected: "UTF-8",
    })
}
