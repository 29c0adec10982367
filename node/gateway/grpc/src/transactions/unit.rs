//! `Commit` and `Prepare`, and the protobuf conversions of units of work.

use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::groups::coordinator::Committer;
use kontiki_broker::groups::offsets::Offset;
use kontiki_broker::produce::PartitionRecords;
use kontiki_broker::transactions::unit::{
    IdempotencyKey, Unit, UnitOutcome, UnitWrite, WriteOutcome,
};
use kontiki_proto::v1;
use kontiki_state::group::Expected;
use v1::unit_write::Write;
use v1::unit_write::offset::Expected as WireExpected;
use v1::unit_write_result::Result as WireResult;

use crate::events::{append_from_wire, appended_to_wire};
use crate::exchange::publications_from_wire;
use crate::groups::offset_from_wire;
use crate::log::{by_key, records_from_wire};
use crate::queue::{messages_from_wire, send_results, settlement_from_wire};
use crate::{Service, fields, size};

/// Maximum number of batches into which a unit's `records_by_key` are split.
const BATCHES_BY_KEY_MAX: usize = 4_096;

/// For each write of a unit, the results of its `records_by_key`, so far without offsets.
type ResultsByKey = Vec<Vec<v1::ProduceResult>>;

pub(super) async fn commit(
    service: &Service,
    request: v1::CommitUnitRequest,
) -> Result<v1::CommitUnitResponse, Error> {
    let (unit, by_key) = unit_from_wire(service, request.unit)?;
    let UnitOutcome { id, duplicate, writes } = service.session.commit_unit(unit).await?;
    let mut response = v1::CommitUnitResponse::default();
    (response.transaction_id, response.duplicate) = (id.to_string(), duplicate);
    let mut outcomes = writes.into_iter();
    let results = by_key.into_iter().map_while(|it| service.write_result(it, &mut outcomes));
    response.results = results.collect();
    // A client that cannot read the response would report a committed unit as failed.
    if size::with_envelope(&response) > service.options.answer_bytes_max {
        response.results = Vec::new();
    }
    Ok(response)
}

pub(super) async fn prepare(
    service: &Service,
    request: v1::PrepareUnitRequest,
) -> Result<v1::PrepareUnitResponse, Error> {
    let (unit, _) = unit_from_wire(service, request.unit)?;
    let UnitOutcome { id, duplicate, .. } = service.session.prepare_unit(unit).await?;
    let mut response = v1::PrepareUnitResponse::default();
    (response.transaction_id, response.duplicate) = (id.to_string(), duplicate);
    Ok(response)
}

impl Service {
    /// Takes the outcomes of the next write: one for each of its `partitions`, or else one.
    fn write_result(
        &self,
        partitions: Vec<v1::ProduceResult>,
        outcomes: &mut impl Iterator<Item = WriteOutcome>,
    ) -> Option<v1::UnitWriteResult> {
        let mut wire = v1::UnitWriteResult { partitions, ..Default::default() };
        for result in &mut wire.partitions {
            if let WriteOutcome::Produced(offset) = outcomes.next()? {
                (result.base_offset, result.offset_known) = (offset, true);
            }
        }
        if !wire.partitions.is_empty() {
            return Some(wire);
        }
        wire.result = match outcomes.next()? {
            WriteOutcome::Produced(offset) => Some(WireResult::BaseOffset(offset)),
            WriteOutcome::Sent(sent) => {
                Some(WireResult::Sent(v1::SendResponse { results: send_results(sent) }))
            }
            WriteOutcome::Published(published) => {
                let results = self.publish_results(published.into_iter().map(Ok).collect());
                Some(WireResult::Published(v1::PublishResponse { results }))
            }
            WriteOutcome::Appended(it) => Some(WireResult::Appended(appended_to_wire(it))),
            WriteOutcome::Done => None,
        };
        Some(wire)
    }
}

fn unit_from_wire(
    service: &Service,
    unit: Option<v1::Unit>,
) -> Result<(Unit, ResultsByKey), Error> {
    let unit = unit.ok_or_else(|| Error::invalid("unit", "absent", "a unit of work"))?;
    let (mut writes, mut by_key, mut batches) = (Vec::new(), Vec::new(), 0);
    for (index, write) in unit.writes.into_iter().enumerate() {
        let results = add_write(service, write.write, &mut writes)
            .map_err(|error| error.about(format_args!("writes[{index}]")))?;
        batches += results.len();
        by_key::check_batches(batches, BATCHES_BY_KEY_MAX)?;
        by_key.push(results);
    }
    let key = unit.key.map(|key| IdempotencyKey {
        name: key.name,
        fingerprint: key.fingerprint,
        result: key.result,
        retention: duration(key.retention_ms),
        user: None,
    });
    let timeout = duration(unit.timeout_ms.into());
    Ok((Unit { writes, key, timeout, is_buffered: false }, by_key))
}

/// Converts a write. `records_by_key` become one write per partition, and return their results.
fn add_write(
    service: &Service,
    write: Option<Write>,
    writes: &mut Vec<UnitWrite>,
) -> Result<Vec<v1::ProduceResult>, Error> {
    let mut results = Vec::new();
    match write {
        Some(Write::Produce(entry)) if by_key::is_requested(&entry) => {
            for (result, batch) in by_key::split(service, format_args!("produce"), entry)? {
                writes.push(write_from_wire(Some(Write::Produce(batch)))?);
                results.push(result);
            }
        }
        other => writes.push(write_from_wire(other)?),
    }
    Ok(results)
}

/// Converts milliseconds; 0 selects the default and returns `None`.
fn duration(ms: u64) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms))
}

fn write_from_wire(write: Option<Write>) -> Result<UnitWrite, Error> {
    match write {
        Some(Write::Produce(records)) => {
            let PartitionRecords { topic, partition, data } =
                records_from_wire(format_args!("produce"), records)?;
            Ok(UnitWrite::Produce { topic, partition, data })
        }
        Some(Write::Send(send)) => {
            fields::non_empty("send.queue", &send.queue)?;
            Ok(UnitWrite::Send { queue: send.queue, messages: messages_from_wire(send.messages)? })
        }
        Some(Write::Publish(publish)) => {
            let messages = publications_from_wire(publish.messages)?;
            Ok(UnitWrite::Publish { exchange: publish.exchange, messages })
        }
        Some(Write::Settle(settle)) => {
            fields::non_empty("settle.queue", &settle.queue)?;
            let settlements = settle.settlements.into_iter().map(settlement_from_wire);
            let settlements = settlements.collect::<Result<_, _>>()?;
            Ok(UnitWrite::Settle { queue: settle.queue, settlements })
        }
        Some(Write::Offsets(commit)) => {
            fields::non_empty("offsets.group", &commit.group)?;
            let by = commit.member.map(committer).transpose()?.unwrap_or_default();
            let offsets = commit.offsets.into_iter().map(offset).collect::<Result<_, _>>()?;
            Ok(UnitWrite::Offsets { group: commit.group, by, offsets })
        }
        Some(Write::Append(append)) => {
            let (store, append) = append_from_wire(append)?;
            Ok(UnitWrite::Append { store, append })
        }
        None => {
            let expected = "produce, send, publish, settle, offsets or append";
            Err(Error::invalid("write", "absent", expected))
        }
    }
}

fn committer(member: v1::unit_write::Member) -> Result<Committer, Error> {
    fields::non_empty("offsets.member.member_id", &member.member_id)?;
    let epoch = fields::in_range("offsets.member.epoch", member.epoch, i32::MAX.cast_unsigned())?;
    Ok(Committer { member: member.member_id, epoch: Some(epoch), ..Committer::default() })
}

fn offset(wire: v1::unit_write::Offset) -> Result<(Offset, Expected), Error> {
    let expected = match wire.expected {
        None => Expected::Any,
        Some(WireExpected::ExpectedOffset(offset)) => Expected::Offset(offset),
        Some(WireExpected::ExpectedNone(true)) => Expected::None,
        Some(WireExpected::ExpectedNone(false)) => {
            return Err(Error::invalid("offsets.expected_none", false, "true, or no value"));
        }
    };
    let absent = || Error::invalid("offsets.offset", "absent", "a partition and its offset");
    Ok((offset_from_wire(wire.offset.ok_or_else(absent)?), expected))
}
