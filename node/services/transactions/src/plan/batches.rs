//! Merges the messages that a unit of work has for one queue or stream into few batches.

use bytes::Bytes;
use kontiki_queues::staging::{BATCH_BYTES, Destination, bytes_of};
use kontiki_queues::{MESSAGES_MAX, NewMessage};
use kontiki_shards::{Error, Node, PartitionLocation};
use kontiki_state::partition::{Append, BatchHeader};
use kontiki_state::transaction::Write;

use super::rates::Rates;
use super::subject::{Subject, Target};
use super::{Origin, PlannedWrite, Summary};
use crate::Transactions;

/// The messages for one destination that are not encoded yet, in the unit's order.
pub(super) struct PendingMessages {
    to: Destination,
    messages: Vec<NewMessage>,
    /// One entry for each of `messages`.
    origins: Vec<Origin>,
}

impl PendingMessages {
    pub(super) fn new(to: Destination) -> Self {
        Self { to, messages: Vec::new(), origins: Vec::new() }
    }

    /// Whether the destination has the setting `schema_subject`.
    pub(super) fn has_schema(&self) -> bool {
        self.to.has_schema
    }

    /// Validates a message and appends it.
    pub(super) fn push(&mut self, origin: Origin, message: NewMessage) -> Result<(), Error> {
        let (at, name) = (origin.message, &self.to.name);
        let checked = self.to.check(&message);
        checked.map_err(|error| error.about(format_args!("messages[{at}] for {name:?}")))?;
        self.messages.push(message);
        self.origins.push(origin);
        Ok(())
    }

    /// Refuses messages that would not fit into their queue even if it were empty.
    pub(super) fn check_length(&self) -> Result<(), Error> {
        let checked = self.to.check_length(self.messages.len());
        checked.map_err(|error| error.about(subject(&self.to, &self.origins)))
    }

    /// Adds the messages to `rates` if their queue has a rate limit.
    pub(super) fn add_demand(&self, rates: &mut Rates) {
        if let Some(demand) = self.to.rate_demand(&self.messages) {
            rates.push(demand, subject(&self.to, &self.origins));
        }
    }

    /// Encodes the messages, and passes each batch to `add`.
    pub(super) fn encode(
        self,
        service: &Transactions,
        mut add: impl FnMut(PlannedWrite, Subject, Summary) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Self { to, messages, origins } = self;
        let options = &service.node.options.produce;
        let bytes_max = to.bytes_max.min(options.decompressed_bytes_max as usize);
        let messages_max = MESSAGES_MAX.min(options.records_max as usize);
        let batches = split(messages.iter().map(bytes_of), bytes_max, messages_max);
        let (mut messages, mut origins) = (messages.into_iter(), origins.into_iter());
        for (count, _) in batches {
            let origins: Vec<Origin> = origins.by_ref().take(count).collect();
            let subject = subject(&to, &origins);
            let batch: Vec<NewMessage> = messages.by_ref().take(count).collect();
            let parts = batch.iter().flat_map(|it| it.key.iter().chain([&it.body]));
            let bytes = parts.fold(0, |bytes, part| bytes + part.len());
            let planned = encode_batch(service, subject.first, &to, batch);
            let planned = planned.map_err(|error| error.about(&subject))?;
            add(planned, subject, Summary::Messages { location: to.location, bytes, origins })?;
        }
        Ok(())
    }
}

fn subject(to: &Destination, origins: &[Origin]) -> Subject {
    let write = |origin: Option<&Origin>| origin.map_or(0, |origin| origin.write);
    let name = to.name.clone();
    let target =
        if to.settings.is_some() { Target::Queue(name) } else { Target::Partition(name, 0) };
    Subject { first: write(origins.first()), last: write(origins.last()), target }
}

/// Divides messages of these sizes into batches. Returns each batch's number of messages and their
/// total size. A message that may exceed `bytes_max` gets its own batch.
fn split(
    sizes: impl Iterator<Item = usize>,
    bytes_max: usize,
    messages_max: usize,
) -> Vec<(usize, usize)> {
    let mut batches: Vec<(usize, usize)> = Vec::new();
    for size in sizes {
        match batches.last_mut() {
            Some((count, bytes))
                if *count < messages_max && BATCH_BYTES + *bytes + size <= bytes_max =>
            {
                *count += 1;
                *bytes += size;
            }
            Some(_) | None => batches.push((1, size)),
        }
    }
    batches
}

fn encode_batch(
    service: &Transactions,
    source: usize,
    to: &Destination,
    messages: Vec<NewMessage>,
) -> Result<PlannedWrite, Error> {
    let location = to.location;
    let Some(settings) = &to.settings else {
        let (header, payload) = service.queues.build_stream_batch(location, messages)?;
        return Ok(append(&service.node, source, location, header, payload));
    };
    let (enqueue, payload) = service.queues.build_enqueue(location, settings, messages)?;
    let write = Write::Send(enqueue);
    Ok(PlannedWrite { source, shard: location.shard, write, payload: Some(payload) })
}

/// Returns the write that appends a batch to a topic's partition.
pub(super) fn append(
    node: &Node,
    source: usize,
    location: PartitionLocation,
    header: BatchHeader,
    payload: Bytes,
) -> PlannedWrite {
    let append = Append { partition: location.partition, payload: 0, header, leader_term: None };
    let write = Write::Produce { append, wall_ms: node.append_wall_ms() };
    PlannedWrite { source, shard: location.shard, write, payload: Some(payload) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_at_either_limit_and_an_oversized_message_is_alone() {
        let batches = split([60, 40, 1, 500, 1, 1, 1, 1].into_iter(), BATCH_BYTES + 100, 3);
        assert_eq!(batches, [(2, 100), (1, 1), (1, 500), (3, 3), (1, 1)]);
    }
}
