//! `Commit` and `Prepare`, and the protobuf conversions of units of work.

use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::groups::coordinator::Committer;
use kontiki_broker::groups::offsets::Offset;
use kontiki_broker::produce::PartitionRecords;
use kontiki_broker::transactions::unit::{
    IdempotencyKey, Unit, UnitOutcome, UnitWrite, WriteOutcome,
};
use kontiki_proto::latest as v1;
use kontiki_state::group::Expected;
use v1::unit_write::Write;
use v1::unit_write::offset::Expected as WireExpected;
use v1::unit_write_result::Result as WireResult;

use crate::events::{append_from_wire, appended_to_wire};
use crate::exchange::publications_from_wire;
use crate::groups::offset_from_wire;
use crate::log::records_from_wire;
use crate::queue::{messages_from_wire, send_results, settlement_from_wire};
use crate::{Service, fields, size};

pub(super) async fn commit(
    service: &Service,
    request: v1::CommitUnitRequest,
) -> Result<v1::CommitUnitResponse, Error> {
    let unit = unit_from_wire(request.unit)?;
    let UnitOutcome { id, duplicate, writes } = service.session.commit_unit(unit).await?;
    let mut response = v1::CommitUnitResponse::default();
    (response.transaction_id, response.duplicate) = (id.to_string(), duplicate);
    response.results = writes.into_iter().map(|write| service.write_result(write)).collect();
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
    let unit = unit_from_wire(request.unit)?;
    let UnitOutcome { id, duplicate, .. } = service.session.prepare_unit(unit).await?;
    let mut response = v1::PrepareUnitResponse::default();
    (response.transaction_id, response.duplicate) = (id.to_string(), duplicate);
    Ok(response)
}

impl Service {
    fn write_result(&self, outcome: WriteOutcome) -> v1::UnitWriteResult {
        let mut wire = v1::UnitWriteResult::default();
        wire.result = match outcome {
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
        wire
    }
}

fn unit_from_wire(unit: Option<v1::Unit>) -> Result<Unit, Error> {
    let unit = unit.ok_or_else(|| Error::invalid("unit", "absent", "a unit of work"))?;
    let convert = |(index, write): (usize, v1::UnitWrite)| {
        write_from_wire(write).map_err(|error| error.about(format_args!("writes[{index}]")))
    };
    let writes = unit.writes.into_iter().enumerate().map(convert).collect::<Result<_, _>>()?;
    let key = unit.key.map(|key| IdempotencyKey {
        name: key.name,
        fingerprint: key.fingerprint,
        result: key.result,
        retention: duration(key.retention_ms),
    });
    Ok(Unit { writes, key, timeout: duration(unit.timeout_ms.into()) })
}

/// Converts milliseconds; 0 selects the default and returns `None`.
fn duration(ms: u64) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms))
}

fn write_from_wire(write: v1::UnitWrite) -> Result<UnitWrite, Error> {
    match write.write {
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
        _ => {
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
        Some(_) => return Err(Error::invalid("offsets.expected_none", false, "true, or no value")),
    };
    let absent = || Error::invalid("offsets.offset", "absent", "a partition and its offset");
    Ok((offset_from_wire(wire.offset.ok_or_else(absent)?), expected))
}
