//! `Fetch`: a single read from one or more partitions.

use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::fetch::{Allowed, FetchPartition, Fetched, FetchedPartition, Request, Shares};
use kontiki_broker::options::bounds;
use kontiki_proto::v1;
use tonic::Status;

use super::decode::{Decoded, Decoder};
use crate::deadline::Deadline;
use crate::{Service, fields, size};

/// Bytes reserved for the `next_offset` field and its tag, which is set after sizing.
const NEXT_OFFSET: usize = 11;

impl Service {
    pub(super) async fn read(
        &self,
        request: v1::FetchRequest,
        deadline: Deadline,
    ) -> Result<v1::FetchResponse, Status> {
        let read = async {
            let format = format(request.format)?;
            let most = u32::try_from(self.options.answer_bytes_max).unwrap_or(u32::MAX);
            let request = self::request(request, deadline, most)?;
            let from: Vec<u64> = request.partitions.iter().map(|asked| asked.offset).collect();
            // No timeout is needed here: `max_wait` is already limited to the deadline.
            let fetched = self.session.fetch(request).await?;
            let room = Room {
                answer_bytes: self.options.answer_bytes_max,
                decoded_bytes: self.options.decoded_bytes_max,
                turn: self.turn(),
            };
            let partitions = answer(fetched, &from, format, room, |error| self.error(error));
            Ok(v1::FetchResponse { partitions })
        };
        read.await.map_err(|error: Error| self.status(error))
    }
}

/// Parses the `format` field: decoded records or raw batches.
pub(super) fn format(value: i32) -> Result<v1::RecordFormat, Error> {
    fields::known("format", value, v1::RecordFormat::as_str_name)
}

/// Validates a fetch request and converts it for the broker. `most` is the maximum response size,
/// which caps `max_bytes`.
fn request(request: v1::FetchRequest, deadline: Deadline, most: u32) -> Result<Request, Error> {
    let v1::FetchRequest { partitions, min_bytes, max_bytes, max_wait_ms, format: _, routing } =
        request;
    fields::count("partitions", partitions.len())?;
    let max_bytes = match fields::fits("max_bytes", max_bytes, bounds::FETCH_BYTES_MAX)? {
        0 => most.min(bounds::FETCH_BYTES_DEFAULT),
        bytes => most.min(bytes),
    };
    let max_wait_ms = fields::fits("max_wait_ms", max_wait_ms, bounds::WAIT_MS_MAX)?;
    let max_wait = match max_wait_ms {
        0 => Duration::ZERO,
        wait => deadline.bounds(Duration::from_millis(wait.into())),
    };
    let partitions = partitions
        .into_iter()
        .enumerate()
        .map(|(index, asked)| wanted(format_args!("partitions[{index}].topic"), asked))
        .collect::<Result<_, _>>()?;
    let routing = fields::routing(routing)?;
    Ok(Request { partitions, min_bytes, max_bytes, max_wait, routing })
}

/// Converts one partition of a fetch request. `field` names its topic field in errors.
pub(super) fn wanted(
    field: impl std::fmt::Display,
    asked: v1::FetchPartition,
) -> Result<FetchPartition, Error> {
    let v1::FetchPartition { topic, partition, offset, max_bytes } = asked;
    fields::present(field, &topic)?;
    Ok(FetchPartition { topic, partition, offset, max_bytes })
}

/// Size limits of one fetch response.
#[derive(Debug, Clone, Copy)]
struct Room {
    /// Maximum encoded size. A larger record or batch is returned alone.
    answer_bytes: usize,
    /// Maximum total size of the decompressed batches.
    decoded_bytes: usize,
    /// Selects the partition that is served first; changes with every fetch.
    turn: usize,
}

/// Builds the partition results within the size limits, skipping records before `from`.
fn answer(
    fetched: Vec<FetchedPartition>,
    from: &[u64],
    format: v1::RecordFormat,
    room: Room,
    error: impl Fn(Error) -> v1::Error,
) -> Vec<v1::FetchedPartition> {
    let (mut answer, mut found): (Vec<_>, Vec<_>) =
        fetched.into_iter().map(|fetched| head(fetched, &error)).unzip();
    let heads: usize = answer.iter().map(|head| size::of(head) + NEXT_OFFSET).sum();
    let wants = |found: &Fetched| if found.batches.is_empty() { 0 } else { u32::MAX };
    let wanted = found.iter().map(|found| found.as_ref().map_or(0, wants)).collect();
    let left = room.answer_bytes.saturating_sub(heads) as u64;
    let mut decoder = Decoder::new(room.decoded_bytes);
    let mut shares = Shares::new(left, wanted, room.turn);
    while let Some((at, allowed)) = shares.next() {
        let Some(found) = found[at].take() else { continue };
        shares.took(fill(&mut answer[at], found, from[at], format, allowed, &mut decoder, &error));
    }
    answer
}

/// Builds one partition's result without a size limit, skipping records before `from`.
pub(super) fn whole(
    fetched: FetchedPartition,
    from: u64,
    format: v1::RecordFormat,
    error: impl Fn(Error) -> v1::Error,
) -> v1::FetchedPartition {
    let (mut answer, found) = head(fetched, &error);
    if let Some(found) = found {
        let mut decoder = Decoder::new(usize::MAX);
        fill(&mut answer, found, from, format, Allowed::ALL, &mut decoder, &error);
    }
    answer
}

/// Splits a fetched partition into a result without records and, on success, the fetched data.
fn head(
    fetched: FetchedPartition,
    error: impl Fn(Error) -> v1::Error,
) -> (v1::FetchedPartition, Option<Fetched>) {
    let FetchedPartition { topic, partition, outcome } = fetched;
    let named = v1::FetchedPartition { topic, partition, ..Default::default() };
    match outcome {
        Err(why) => (v1::FetchedPartition { error: Some(error(why)), ..named }, None),
        Ok(fetched) => {
            let head = v1::FetchedPartition {
                high_watermark: fetched.high_watermark,
                log_start_offset: fetched.log_start_offset,
                leader_epoch: fetched.leader_epoch,
                ..named
            };
            (head, Some(fetched))
        }
    }
}

/// Adds records within the limits of `allowed`, and returns their encoded size.
fn fill(
    answer: &mut v1::FetchedPartition,
    mut found: Fetched,
    from: u64,
    format: v1::RecordFormat,
    allowed: Allowed,
    decoder: &mut Decoder,
    error: impl Fn(Error) -> v1::Error,
) -> u64 {
    match format {
        v1::RecordFormat::Batches => {
            let sizes = found.batches.iter().map(|batch| size::framed(batch.len()) as u64);
            found.keep(allowed.count(sizes), from);
            answer.next_offset = found.next_offset;
            answer.batches = found.batches;
            answer.batches.iter().map(|batch| size::framed(batch.len()) as u64).sum()
        }
        v1::RecordFormat::Records => match decoder.records(found, from, allowed) {
            Ok(Decoded { records, next_offset, bytes }) => {
                answer.next_offset = next_offset;
                answer.records = records;
                bytes
            }
            Err(why) => {
                let why = why.about(format_args!("{}/{}", answer.topic, answer.partition));
                answer.error = Some(error(why));
                0
            }
        },
    }
}

#[cfg(test)]
#[path = "fetch_test.rs"]
mod tests;
