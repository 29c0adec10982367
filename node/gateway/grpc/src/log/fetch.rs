//! `Fetch`: a single read from one or more partitions.

use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::fetch::{
    ByteAllowance, ByteBudget, FetchPartition, FetchedPartition, FetchedRecords, Isolation, Request,
};
use kontiki_broker::options::bounds;
use kontiki_proto::v1;

use super::decode::{DecodedRecords, Decoder};
use crate::call::Call;
use crate::deadline::Deadline;
use crate::{Service, fields, size};

/// Bytes reserved in a response for `next_offset`, which is filled in after the size is computed.
const NEXT_OFFSET_BYTES: usize = 11;

pub(super) async fn fetch(
    service: &Service,
    request: v1::FetchRequest,
    call: Call,
) -> Result<v1::FetchResponse, Error> {
    let isolation = super::isolation::parse(request.isolation, &call.metadata)?;
    let conversion = service.conversion(request.conversion.as_ref(), &call.metadata).await?;
    let format = parse_format(request.format)?;
    let response_bytes_max = u32::try_from(service.options.answer_bytes_max).unwrap_or(u32::MAX);
    let request = self::parse_request(request, call.deadline, response_bytes_max)?;
    let from: Vec<u64> = request.partitions.iter().map(|requested| requested.offset).collect();
    // This call needs no timeout, because the request's `max_wait` already ends by the
    // client's deadline.
    let fetched = service.session.fetch(Request { isolation, ..request }).await?;
    let limits = ResponseLimits {
        response_bytes: service.options.answer_bytes_max,
        decoded_bytes: service.options.decoded_bytes_max,
        rotation: service.next_rotation(),
    };
    let partitions =
        partition_results(fetched, &from, format, limits, |error| service.wire_error(error));
    conversion.truncated(v1::FetchResponse { partitions }).await
}

/// Parses the `format` field: decoded records or raw batches.
pub(super) fn parse_format(value: i32) -> Result<v1::RecordFormat, Error> {
    fields::parse_enum("format", value, v1::RecordFormat::as_str_name)
}

/// Validates a fetch request and converts it for the broker. `response_bytes_max` is the maximum
/// response size, which caps `max_bytes`.
fn parse_request(
    request: v1::FetchRequest,
    deadline: Deadline,
    response_bytes_max: u32,
) -> Result<Request, Error> {
    let v1::FetchRequest { partitions, min_bytes, max_bytes, max_wait_ms, routing, .. } = request;
    fields::check_count("partitions", partitions.len())?;
    let max_bytes = match fields::in_range("max_bytes", max_bytes, bounds::FETCH_BYTES_MAX)? {
        0 => response_bytes_max.min(bounds::FETCH_BYTES_DEFAULT),
        bytes => response_bytes_max.min(bytes),
    };
    let max_wait_ms = fields::in_range("max_wait_ms", max_wait_ms, bounds::WAIT_MS_MAX)?;
    let max_wait = match max_wait_ms {
        0 => Duration::ZERO,
        wait => deadline.limit(Duration::from_millis(wait.into())),
    };
    let partitions = partitions
        .into_iter()
        .enumerate()
        .map(|(index, requested)| {
            parse_partition(format_args!("partitions[{index}].topic"), requested)
        })
        .collect::<Result<_, _>>()?;
    let routing = fields::routing(routing)?;
    Ok(Request {
        partitions,
        min_bytes,
        max_bytes,
        max_wait,
        routing,
        isolation: Isolation::default(),
    })
}

/// Converts one partition of a fetch request. `field` names its topic field in errors.
pub(super) fn parse_partition(
    field: impl std::fmt::Display,
    requested: v1::FetchPartition,
) -> Result<FetchPartition, Error> {
    let v1::FetchPartition { topic, partition, offset, max_bytes } = requested;
    fields::non_empty(field, &topic)?;
    Ok(FetchPartition { topic, partition, offset, max_bytes })
}

/// Size limits of one fetch response.
#[derive(Debug, Clone, Copy)]
struct ResponseLimits {
    /// Maximum encoded size. A larger record or batch is returned alone.
    response_bytes: usize,
    /// Maximum total size of the decompressed batches.
    decoded_bytes: usize,
    /// Determines which partition gets space in the response first. It changes with every fetch, so
    /// that no partition is starved.
    rotation: usize,
}

/// Builds the partition results within the size limits, skipping records before `from`.
fn partition_results(
    fetched: Vec<FetchedPartition>,
    from: &[u64],
    format: v1::RecordFormat,
    limits: ResponseLimits,
    error: impl Fn(Error) -> v1::Error,
) -> Vec<v1::FetchedPartition> {
    let (mut result, mut found): (Vec<_>, Vec<_>) =
        fetched.into_iter().map(|fetched| split_result(fetched, &error)).unzip();
    let metadata_bytes: usize = result.iter().map(|head| size::of(head) + NEXT_OFFSET_BYTES).sum();
    let demand_of = |found: &FetchedRecords| if found.batches.is_empty() { 0 } else { u32::MAX };
    let demand = found.iter().map(|found| found.as_ref().map_or(0, demand_of)).collect();
    let left = limits.response_bytes.saturating_sub(metadata_bytes) as u64;
    let mut decoder = Decoder::new(limits.decoded_bytes);
    let mut shares = ByteBudget::new(left, demand, limits.rotation);
    while let Some((at, allowed)) = shares.next() {
        let Some(found) = found[at].take() else { continue };
        shares.consume(add_records(
            &mut result[at],
            found,
            from[at],
            format,
            allowed,
            &mut decoder,
            &error,
        ));
    }
    result
}

/// Builds one partition's result for a stream, skipping records before `from`. Also returns the
/// batches that would exceed `decoded_bytes` when decompressed, if there are any.
pub(super) fn stream_result(
    fetched: FetchedPartition,
    from: u64,
    format: v1::RecordFormat,
    decoded_bytes: usize,
    error: impl Fn(Error) -> v1::Error,
) -> (v1::FetchedPartition, Option<FetchedPartition>) {
    let (mut result, found) = split_result(fetched, &error);
    let Some(found) = found else { return (result, None) };
    let FetchedRecords { high_watermark, log_start_offset, leader_epoch, next_offset, .. } = found;
    let mut decoder = Decoder::new(decoded_bytes);
    add_records(&mut result, found, from, format, ByteAllowance::UNLIMITED, &mut decoder, &error);
    let batches = decoder.remaining_batches;
    let rest = (!batches.is_empty()).then(|| FetchedPartition {
        topic: result.topic.clone(),
        partition: result.partition,
        outcome: Ok(FetchedRecords {
            high_watermark,
            log_start_offset,
            leader_epoch,
            batches,
            next_offset,
            ..FetchedRecords::default()
        }),
    });
    (result, rest)
}

/// Starts the response entry for one partition, without records. Also returns the fetched records
/// separately, unless the fetch failed.
fn split_result(
    fetched: FetchedPartition,
    error: impl Fn(Error) -> v1::Error,
) -> (v1::FetchedPartition, Option<FetchedRecords>) {
    let FetchedPartition { topic, partition, outcome } = fetched;
    let base = v1::FetchedPartition { topic, partition, ..Default::default() };
    match outcome {
        Err(cause) => {
            let log_start_offset = cause.resume_at.unwrap_or(0);
            (v1::FetchedPartition { error: Some(error(cause)), log_start_offset, ..base }, None)
        }
        Ok(fetched) => {
            let head = v1::FetchedPartition {
                high_watermark: fetched.high_watermark,
                log_start_offset: fetched.log_start_offset,
                leader_epoch: fetched.leader_epoch,
                ..base
            };
            (head, Some(fetched))
        }
    }
}

/// Adds as many fetched records to `result` as the byte limits in `allowed` permit. Returns their
/// encoded size.
fn add_records(
    result: &mut v1::FetchedPartition,
    mut found: FetchedRecords,
    from: u64,
    format: v1::RecordFormat,
    allowed: ByteAllowance,
    decoder: &mut Decoder,
    error: impl Fn(Error) -> v1::Error,
) -> u64 {
    match format {
        v1::RecordFormat::Batches => {
            let sizes = found.batches.iter().map(|batch| size::framed(batch.len()) as u64);
            found.truncate(allowed.count(sizes), from);
            result.next_offset = found.next_offset;
            result.batches = found.batches;
            result.batches.iter().map(|batch| size::framed(batch.len()) as u64).sum()
        }
        v1::RecordFormat::Records => match decoder.records(found, from, allowed) {
            Ok(DecodedRecords { records, next_offset, bytes }) => {
                result.next_offset = next_offset;
                result.records = records;
                bytes
            }
            Err(cause) => {
                let cause = cause.about(format_args!("{}/{}", result.topic, result.partition));
                result.error = Some(error(cause));
                0
            }
        },
    }
}

#[cfg(test)]
mod tests;
