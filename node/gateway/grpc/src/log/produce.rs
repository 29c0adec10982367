//! `Produce`: appends records. Payload bytes are passed to the broker without copying.

use std::fmt::Arguments;
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::Error;
use kontiki_broker::options::bounds;
use kontiki_broker::produce::{
    Acks, Data, Durability, PartitionRecords, ProduceAck, Record, RecordSet, Request,
};
use kontiki_proto::latest as v1;
use kontiki_proto::latest::partition_records::Data as WireData;
use kontiki_records::{Compression, Header, Producer};

use crate::call::Call;
use crate::deadline::Deadline;
use crate::{Service, fields};

/// The topic and partition of each entry in a request, used to label the results.
pub(super) type PartitionKeys = Vec<(String, u32)>;

pub(super) async fn produce(
    service: &Service,
    request: v1::ProduceRequest,
    call: Call,
) -> Result<v1::ProduceResponse, Error> {
    let correlation_id = request.correlation_id;
    let keys = partition_keys(&request);
    let started =
        self::parse_request(request, call.deadline).and_then(|it| service.session.produce(it));
    let outcomes = started?.await;
    Ok(response(correlation_id, keys, outcomes, |error| service.wire_error(error)))
}

/// Returns the topic and partition of each entry in a request, up to the maximum number allowed.
pub(super) fn partition_keys(request: &v1::ProduceRequest) -> PartitionKeys {
    let named = request.partitions.iter().take(bounds::PARTITIONS_MAX);
    named.map(|records| (records.topic.clone(), records.partition)).collect()
}

/// Validates a produce request and converts it for the broker.
///
/// # Errors
/// Names the first invalid field.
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
        None => {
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

/// Builds the response, with one result per partition.
pub(super) fn response(
    correlation_id: u64,
    keys: PartitionKeys,
    outcomes: Vec<Result<ProduceAck, Error>>,
    error: impl Fn(Error) -> v1::Error,
) -> v1::ProduceResponse {
    let results = keys
        .into_iter()
        .zip(outcomes)
        .map(|((topic, partition), outcome)| match outcome {
            Ok(produced) => success_result(topic, partition, &produced),
            Err(cause) => error_result(topic, partition, error(cause)),
        })
        .collect();
    v1::ProduceResponse { correlation_id, results }
}

/// Builds the response to a request that was rejected as a whole: the same error for each
/// partition, and at least one result.
pub(super) fn rejection_response(
    correlation_id: u64,
    keys: PartitionKeys,
    error: &v1::Error,
) -> v1::ProduceResponse {
    let keys = if keys.is_empty() { vec![(String::new(), 0)] } else { keys };
    let results = keys
        .into_iter()
        .map(|(topic, partition)| error_result(topic, partition, error.clone()))
        .collect();
    v1::ProduceResponse { correlation_id, results }
}

fn success_result(topic: String, partition: u32, produced: &ProduceAck) -> v1::ProduceResult {
    let durability = match produced.durability {
        Durability::None => v1::Durability::None,
        Durability::Leader => v1::Durability::Leader,
        Durability::QuorumFsync => v1::Durability::QuorumFsync,
    };
    v1::ProduceResult {
        topic,
        partition,
        error: None,
        base_offset: produced.base_offset.unwrap_or_default(),
        offset_known: produced.base_offset.is_some(),
        append_time_ms: produced.append_time_ms,
        log_start_offset: produced.log_start_offset,
        duplicate: produced.duplicate,
        durability: durability.into(),
    }
}

fn error_result(topic: String, partition: u32, error: v1::Error) -> v1::ProduceResult {
    v1::ProduceResult { topic, partition, error: Some(error), ..Default::default() }
}

#[cfg(test)]
mod tests;
