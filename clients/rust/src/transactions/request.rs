//! Groups the records, messages, settlements and offsets of a unit into the writes of a request,
//! within the API's limits for one write. It does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_proto::{codec, v1};
use v1::partition_records::Data;
use v1::unit_write::{self, Write};

use crate::{Error, Header, NewRecord, codes};

/// The API's limit on the size of a unit.
const UNIT_BYTES_MAX: usize = 32 << 20;
/// Maximum number of items in one write: the API's limit for messages and settlements.
const ITEMS_MAX: usize = 1_000;
/// Maximum size of a write with several items. A write is stored as one batch, whose size the topic
/// or queue limits; this is the producer's default batch size.
const WRITE_BYTES_MAX: usize = 256 << 10;
/// Upper bound of the stored size of an item or a header, excluding its variable-length fields.
const OVERHEAD_BYTES: usize = 32;

/// One call on a unit's builder. The string names the queue, exchange or group.
#[derive(Debug, Clone)]
pub(super) enum Item {
    Produce(NewRecord),
    Send(String, v1::OutgoingMessage),
    Publish(String, v1::Publication),
    Settle(String, v1::Settlement),
    /// An offset, with the id and epoch of the member that commits it.
    Offset(String, Option<(String, i32)>, unit_write::Offset),
    Append(v1::AppendRequest),
}

/// The position of an item in the request, by which its result is found in the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    /// Index of the write.
    pub(super) write: usize,
    /// Index of the item within the write.
    pub(super) index: usize,
    /// The partition of a record; otherwise 0.
    pub(super) partition: u32,
}

/// Items with the same target can share a write.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Partition(Arc<str>, u32),
    Queue(String),
    Exchange(String),
    Leases(String),
    Group(String, Option<(String, i32)>),
    /// Appends never share a write; the number is that of the item.
    Store(usize),
}

/// The items of one write. Only the list that matches the target is used.
#[derive(Debug, Default)]
struct Items {
    records: Vec<v1::Record>,
    messages: Vec<v1::OutgoingMessage>,
    publications: Vec<v1::Publication>,
    settlements: Vec<v1::Settlement>,
    offsets: Vec<unit_write::Offset>,
    append: v1::AppendRequest,
    count: usize,
    bytes: usize,
}

/// Builds the writes of a request from items, in order.
#[derive(Debug, Default)]
pub(super) struct RequestBuilder {
    writes: Vec<(Target, Items)>,
    /// For each target, the index of the write that can take further items.
    open: BTreeMap<Target, usize>,
    /// The exchange of the latest output, if that was a publication.
    exchange: Option<String>,
    slots: Vec<Slot>,
}

impl RequestBuilder {
    /// Adds an item. A record's partition must be set.
    pub(super) fn add(&mut self, item: Item) -> Result<(), Error> {
        match item {
            Item::Produce(NewRecord { topic, partition, key, value, headers, timestamp_ms }) => {
                let headers: Vec<_> = headers.into_iter().map(header).collect::<Result<_, _>>()?;
                let bytes = size(key.as_ref(), value.as_ref(), &headers);
                let timestamp_ms = timestamp_ms.unwrap_or(0);
                let record = v1::Record { key, value, headers, timestamp_ms, offset: 0 };
                self.begin_output(None);
                let target = Target::Partition(topic, partition.unwrap_or(0));
                self.reserve(target, bytes).records.push(record);
            }
            Item::Send(queue, message) => {
                self.begin_output(None);
                self.reserve(Target::Queue(queue), message_size(&message)).messages.push(message);
            }
            Item::Publish(exchange, publication) => {
                self.begin_output(Some(&exchange));
                let keys = publication.cc.iter().chain([&publication.routing_key]);
                let bytes = keys.map(|key| key.len() + OVERHEAD_BYTES).sum::<usize>()
                    + publication.message.as_ref().map_or(0, message_size);
                self.reserve(Target::Exchange(exchange), bytes).publications.push(publication);
            }
            Item::Settle(queue, settlement) => {
                self.reserve(Target::Leases(queue), 0).settlements.push(settlement);
            }
            Item::Offset(group, member, offset) => {
                self.reserve(Target::Group(group, member), 0).offsets.push(offset);
            }
            Item::Append(append) => {
                let (target, bytes) =
                    (Target::Store(self.slots.len()), codec::encoded_len(&append));
                self.reserve(target, bytes).append = append;
            }
        }
        Ok(())
    }

    /// Returns the unit, and the position of each item in it.
    pub(super) fn finish(self) -> Result<(v1::Unit, Vec<Slot>), Error> {
        // The node applies the exact limit. This check keeps a far larger unit from failing in the
        // transport, with an error that has no code.
        let estimated: usize = self.writes.iter().map(|(_, items)| items.bytes).sum();
        let bytes = estimated.saturating_sub(self.slots.len() * OVERHEAD_BYTES);
        if bytes > UNIT_BYTES_MAX + UNIT_BYTES_MAX / 2 {
            let message = format!(
                "the unit has about {bytes} bytes, and the limit is {UNIT_BYTES_MAX}: split it"
            );
            return Err(Error { code: codes::UNIT_TOO_LARGE, ..Error::invalid(message) });
        }
        let unit = v1::Unit {
            writes: self.writes.into_iter().map(|(target, items)| write(target, items)).collect(),
            ..Default::default()
        };
        Ok((unit, self.slots))
    }

    /// An exchange can route to any queue or topic. To keep the order there, no output joins a
    /// write from before a switch to or from an exchange.
    fn begin_output(&mut self, exchange: Option<&str>) {
        if self.exchange.as_deref() != exchange {
            self.exchange = exchange.map(str::to_owned);
            self.open.retain(|target, _| matches!(target, Target::Leases(_) | Target::Group(..)));
        }
    }

    /// Returns the write that takes the next item of `target`, and counts the item.
    fn reserve(&mut self, target: Target, bytes: usize) -> &mut Items {
        let partition = if let Target::Partition(_, partition) = target { partition } else { 0 };
        let has_room = |write: &usize| {
            let (_, items) = &self.writes[*write];
            items.count < ITEMS_MAX && items.bytes + bytes <= WRITE_BYTES_MAX
        };
        let write = self.open.get(&target).copied().filter(has_room).unwrap_or_else(|| {
            self.open.insert(target.clone(), self.writes.len());
            self.writes.push((target, Items::default()));
            self.writes.len() - 1
        });
        let (_, items) = &mut self.writes[write];
        self.slots.push(Slot { write, index: items.count, partition });
        items.count += 1;
        items.bytes += bytes;
        items
    }
}

fn write(target: Target, items: Items) -> v1::UnitWrite {
    let write = match target {
        Target::Partition(topic, partition) => {
            let data =
                Data::Records(v1::RecordSet { records: items.records, ..Default::default() });
            let topic = topic.to_string();
            Write::Produce(v1::PartitionRecords { topic, partition, data: Some(data) })
        }
        Target::Queue(queue) => {
            let mut send = unit_write::Send::default();
            (send.queue, send.messages) = (queue, items.messages);
            Write::Send(send)
        }
        Target::Exchange(exchange) => {
            let mut publish = unit_write::Publish::default();
            (publish.exchange, publish.messages) = (exchange, items.publications);
            Write::Publish(publish)
        }
        Target::Leases(queue) => {
            let mut settle = unit_write::Settle::default();
            (settle.queue, settle.settlements) = (queue, items.settlements);
            Write::Settle(settle)
        }
        Target::Group(group, member) => {
            let mut offsets = unit_write::Offsets::default();
            (offsets.group, offsets.offsets) = (group, items.offsets);
            offsets.member = member.map(|id_and_epoch| {
                let mut member = unit_write::Member::default();
                (member.member_id, member.epoch) = id_and_epoch;
                member
            });
            Write::Offsets(offsets)
        }
        Target::Store(_) => Write::Append(items.append),
    };
    v1::UnitWrite { write: Some(write) }
}

fn header(Header { name, value }: Header) -> Result<v1::Header, Error> {
    let name = String::from_utf8(name.into()).map_err(|error| {
        let name = String::from_utf8_lossy(error.as_bytes());
        let message = format!("header name {name:?} is not valid UTF-8: rename the header");
        Error { code: codes::INVALID_FIELD, ..Error::invalid(message) }
    })?;
    Ok(v1::Header { name, value })
}

fn message_size(message: &v1::OutgoingMessage) -> usize {
    let options = message.group.len() + message.deduplication_id.len();
    options + size(message.key.as_ref(), Some(&message.body), &message.headers)
}

fn size(key: Option<&Bytes>, value: Option<&Bytes>, headers: &[v1::Header]) -> usize {
    let length = |bytes: Option<&Bytes>| bytes.map_or(0, Bytes::len);
    let header = |one: &v1::Header| OVERHEAD_BYTES + one.name.len() + length(one.value.as_ref());
    OVERHEAD_BYTES + length(key) + length(value) + headers.iter().map(header).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns each item's write and its index there.
    fn positions(items: Vec<Item>) -> Vec<(usize, usize)> {
        let mut builder = RequestBuilder::default();
        for item in items {
            builder.add(item).expect("the item is valid");
        }
        builder
            .finish()
            .expect("the unit is small")
            .1
            .iter()
            .map(|slot| (slot.write, slot.index))
            .collect()
    }

    fn record(partition: u32, bytes: usize) -> Item {
        Item::Produce(NewRecord::new("t", vec![0; bytes]).partition(partition))
    }

    fn send() -> Item {
        Item::Send("q".to_owned(), v1::OutgoingMessage::default())
    }

    #[test]
    fn items_with_the_same_target_share_a_write() {
        let items = vec![record(0, 1), send(), record(1, 1), record(0, 1), send()];
        assert_eq!(positions(items), [(0, 0), (1, 0), (2, 0), (0, 1), (1, 1)]);
    }

    #[test]
    fn a_full_write_is_continued_in_a_later_one() {
        let sends = positions(vec![send(); ITEMS_MAX + 1]);
        assert_eq!(sends[ITEMS_MAX - 1..], [(0, ITEMS_MAX - 1), (1, 0)]);
        let items = vec![record(0, 1), record(0, 2 * WRITE_BYTES_MAX), record(0, 1), record(0, 1)];
        assert_eq!(positions(items), [(0, 0), (1, 0), (2, 0), (2, 1)]);
    }

    #[test]
    fn no_output_overtakes_a_publication() {
        let publish = |name: &str| Item::Publish(name.to_owned(), v1::Publication::default());
        let items = vec![send(), publish("a"), publish("a"), publish("b"), publish("a"), send()];
        assert_eq!(positions(items), [(0, 0), (1, 0), (1, 1), (2, 0), (3, 0), (4, 0)]);
    }

    #[test]
    fn a_header_name_must_be_text() {
        let mut record = NewRecord::new("t", "v");
        record.headers.push(Header { name: Bytes::from_static(b"\xff"), value: None });
        let error = RequestBuilder::default().add(Item::Produce(record)).expect_err("not UTF-8");
        assert_eq!(error.kind, v1::ErrorKind::Invalid);
    }
}
