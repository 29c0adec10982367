//! `Produce`: appends records. Payload bytes are passed to the broker without copying.

use std::fmt::Arguments;
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::Error;
use kontiki_broker::options::bounds;
use kontiki_broker::produce::{
    Acks, Data, Durability, PartitionRecords, ProduceAck, Record, RecordSet, Request,
};
use kontiki_proto::v1;
use kontiki_proto::v1::partition_records::Data as WireData;
use kontiki_records::{Compression, Header, Producer};

use super::by_key;
use crate::call::Call;
use crate::deadline::Deadline;
use crate::{Service, fields};

pub(super) async fn produce(
    service: &Service,
    mut request: v1::ProduceRequest,
    call: Call,
) -> Result<v1::ProduceResponse, Error> {
    let (correlation_id, mut results) = (request.correlation_id, empty_results(&request));
    split_by_key(service, &mut request, &mut results)?;
    let started =
        self::parse_request(request, call.deadline).and_then(|it| service.session.produce(it));
    let outcomes = started?.await;
    Ok(response(correlation_id, results, outcomes, |error| service.wire_error(error)))
}

/// Returns a result without an outcome for each entry, up to the maximum number allowed.
pub(super) fn empty_results(request: &v1::ProduceRequest) -> Vec<v1::ProduceResult> {
    request.partitions.iter().take(bounds::PARTITIONS_MAX).map(by_key::empty_result).collect()
}

/// Replaces each entry that has `records_by_key`, and its result, with one for each partition.
pub(super) fn split_by_key(
    service: &Service,
    request: &mut v1::ProduceRequest,
    results: &mut Vec<v1::ProduceResult>,
) -> Result<(), Error> {
    if request.partitions.iter().any(by_key::is_requested) {
        let mut batches = Vec::new();
        for (index, entry) in std::mem::take(&mut request.partitions).into_iter().enumerate() {
            batches.extend(by_key::split(service, format_args!("partitions[{index}]"), entry)?);
            by_key::check_batches(batches.len(), bounds::PARTITIONS_MAX)?;
        }
        (*results, request.partitions) = batches.into_iter().unzip();
    }
    Ok(())
}

/// Validates a produce request and converts it for the broker.
pub(super) fn parse_request(
    request: v1::ProduceRequest,
    deadline: Deadline,
) -> Result<Request, Error> {
    let v1::ProduceRequest { correlation_id: _, acks, timeout_ms, routing, partitions } = request;
    fields::check_count("partitions", partitions.len())?;
    let acks = match fields::parse_enum("acks", acks, v1::Acks::as_str_name)? {
        v1::Acks::None => Acks::None,
        v1::Acks::Leader => Acks::Leader,
        v1::Acks::Unspecified | v1::Acks::Quorum => Acks::Quorum,
    };
    let timeout_ms = fields::in_range("timeout_ms", timeout_ms, bounds::TIMEOUT_MS_MAX)?;
    let timeout_ms = if timeout_ms == 0 { bounds::TIMEOUT_MS_DEFAULT } else { timeout_ms };
    let timeout = deadline.limit(Duration::from_millis(timeout_ms.into()));
    let routing = fields::routing(routing)?;
    let partitions = partitions
        .into_iter()
        .enumerate()
        .map(|(index, records)| records_from_wire(format_args!("partitions[{index}]"), records));
    Ok(Request { acks, timeout, routing, partitions: partitions.collect::<Result<_, _>>()? })
}

/// Validates and converts the records for one partition. `field` is their path in the request.
pub(crate) fn records_from_wire(
    field: Arguments<'_>,
    records: v1::PartitionRecords,
) -> Result<PartitionRecords, Error> {
    let v1::PartitionRecords { topic, partition, data } = records;
    fields::non_empty(format_args!("{field}.topic"), &topic)?;
    let data = match data {
        Some(WireData::Batch(batch)) => Data::Batch(batch),
        Some(WireData::Records(set)) => Data::Records(record_set(field, set)?),
        // `by_key::split` has replaced that variant.
        Some(WireData::RecordsByKey(_)) | None => {
            let field = format!("{field}.data");
            return Err(Error::invalid(&field, "absent", "records or a batch"));
        }
    };
    Ok(PartitionRecords { topic, partition, data })
}

fn record_set(path: Arguments<'_>, set: v1::RecordSet) -> Result<RecordSet, Error> {
    let v1::RecordSet { records, compression, producer } = set;
    let field = format_args!("{path}.records.compression");
    let compression = match fields::parse_enum(field, compression, v1::Compression::as_str_name)? {
        v1::Compression::None => Compression::None,
        v1::Compression::Gzip => Compression::Gzip,
        v1::Compression::Snappy => Compression::Snappy,
        v1::Compression::Lz4 => Compression::Lz4,
        v1::Compression::Zstd => Compression::Zstd,
    };
    let producer = producer.map(|producer| self::producer(path, &producer)).transpose()?;
    Ok(RecordSet { records: records.into_iter().map(record).collect(), compression, producer })
}

fn producer(path: Arguments<'_>, producer: &v1::ProducerSequence) -> Result<Producer, Error> {
    let name = |field: &str| format!("{path}.records.producer.{field}");
    Ok(Producer {
        id: fields::in_range(name("producer_id"), producer.producer_id, i64::MAX)?,
        epoch: fields::in_range(name("producer_epoch"), producer.producer_epoch, i16::MAX)?,
        base_sequence: fields::in_range(name("base_sequence"), producer.base_sequence, i32::MAX)?,
    })
}

fn record(record: v1::Record) -> Record {
    let v1::Record { key, value, headers, timestamp_ms, offset: _ } = record;
    let headers = headers
        .into_iter()
        .map(|header| Header { name: Bytes::from(header.name), value: header.value })
        .collect();
    Record { key, value, headers, timestamp_ms }
}

/// Builds the response, by adding each partition's outcome to its result.
pub(super) fn response(
    correlation_id: u64,
    mut results: Vec<v1::ProduceResult>,
    outcomes: Vec<Result<ProduceAck, Error>>,
    error: impl Fn(Error) -> v1::Error,
) -> v1::ProduceResponse {
    for (result, outcome) in results.iter_mut().zip(outcomes) {
        match outcome {
            Ok(produced) => set_success(result, &produced),
            Err(cause) => {
                result.expected_sequence = cause.resume_at.and_then(|it| u32::try_from(it).ok());
                result.error = Some(error(cause));
            }
        }
    }
    v1::ProduceResponse { correlation_id, results }
}

/// Builds the response to a request that was rejected as a whole: the same error for each
/// partition, and at least one result.
pub(super) fn rejection_response(
    correlation_id: u64,
    mut results: Vec<v1::ProduceResult>,
    error: &v1::Error,
) -> v1::ProduceResponse {
    results.resize_with(results.len().max(1), Default::default);
    for result in &mut results {
        result.error = Some(error.clone());
    }
    v1::ProduceResponse { correlation_id, results }
}

fn set_success(result: &mut v1::ProduceResult, produced: &ProduceAck) {
    result.set_durability(match produced.durability {
        Durability::None => v1::Durability::None,
        Durability::Leader => v1::Durability::Leader,
        Durability::QuorumFsync => v1::Durability::QuorumFsync,
    });
    result.base_offset = produced.base_offset.unwrap_or_default();
    result.offset_known = produced.base_offset.is_some();
    result.append_time_ms = produced.append_time_ms;
    result.log_start_offset = produced.log_start_offset;
    result.duplicate = produced.duplicate;
}

#[cfg(test)]
mod tests;
