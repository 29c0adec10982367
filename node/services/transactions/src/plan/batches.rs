//! Merges the messages that a unit of work has for one queue or stream into few batches.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_queues::staging::{BATCH_BYTES, Destination, bytes_of};
use kontiki_queues::{MESSAGES_MAX, NewMessage};
use kontiki_shards::{Node, PartitionLocation};
use kontiki_state::partition::{Append, BatchHeader};
use kontiki_state::queue::ConsumerWakeup;
use kontiki_state::transaction::Write;
use kontiki_storage::id::PartitionId;

use super::rates::Rates;
use super::subject::{Subject, Target};
use super::{Content, Origin, PlannedWrite, Summary};
use crate::Transactions;

/// The messages for one destination that are not encoded yet, in the unit's order.
pub(super) struct PendingMessages {
    to: Arc<Destination>,
    /// The copies of a published message share its memory.
    messages: Vec<Arc<NewMessage>>,
    /// One entry for each of `messages`.
    origins: Vec<Origin>,
}

impl PendingMessages {
    pub(super) fn new(to: Destination) -> Self {
        Self { to: Arc::new(to), messages: Vec::new(), origins: Vec::new() }
    }

    /// Whether the destination has the setting `schema_subject`.
    pub(super) fn has_schema(&self) -> bool {
        self.to.has_schema
    }

    /// Validates a message and appends it.
    pub(super) fn push(&mut self, origin: Origin, message: Arc<NewMessage>) -> Result<(), Error> {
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
        if let Some(demand) = self.to.rate_demand(self.messages.iter().map(Arc::as_ref)) {
            rates.push(demand, subject(&self.to, &self.origins));
        }
    }

    /// Encodes the messages, unless the unit `defers` that, and passes each batch to `add`.
    pub(super) fn encode(
        self,
        service: &Transactions,
        defers: bool,
        mut add: impl FnMut(PlannedWrite, Subject, Summary) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Self { to, messages, origins } = self;
        let options = &service.node.options.produce;
        let bytes_max = to.bytes_max.min(options.decompressed_bytes_max as usize);
        let messages_max = MESSAGES_MAX.min(options.records_max as usize);
        // A topic can drop only a whole batch, and the commit cannot be refused.
        let has_topic_id = |message: &NewMessage| {
            to.settings.is_none() && service.queues.stream_deduplication(message).is_some()
        };
        let sizes = messages.iter().map(|message| (bytes_of(message), has_topic_id(message)));
        let batches = split(sizes, bytes_max, messages_max);
        let (mut messages, mut origins) = (messages.into_iter(), origins.into_iter());
        for (count, bytes_max) in batches {
            let origins: Vec<Origin> = origins.by_ref().take(count).collect();
            let subject = subject(&to, &origins);
            let messages: Vec<_> = messages.by_ref().take(count).collect();
            let parts = messages.iter().flat_map(|it| it.key.iter().chain([&it.body]));
            let bytes = parts.fold(0, |bytes, part| bytes + part.len());
            let batch = MessageBatch { to: Arc::clone(&to), messages, bytes_max };
            let content = if defers {
                Content::Deferred(batch)
            } else {
                let encoded = batch.encode(service);
                let (write, payload) = encoded.map_err(|error| error.about(&subject))?;
                Content::Encoded(write, Some(payload))
            };
            let planned = PlannedWrite { source: subject.first, shard: to.location.shard, content };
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

/// Divides messages into batches, given the size of each and whether it must be alone. Returns each
/// batch's number of messages and their total size. A message that may exceed `bytes_max` gets its
/// own batch.
fn split(
    sizes: impl Iterator<Item = (usize, bool)>,
    bytes_max: usize,
    messages_max: usize,
) -> Vec<(usize, usize)> {
    let (mut batches, mut is_open): (Vec<(usize, usize)>, _) = (Vec::new(), false);
    for (size, is_alone) in sizes {
        let joins = std::mem::replace(&mut is_open, !is_alone) && !is_alone;
        match batches.last_mut() {
            Some((count, bytes))
                if joins && *count < messages_max && BATCH_BYTES + *bytes + size <= bytes_max =>
            {
                *count += 1;
                *bytes += size;
            }
            Some(_) | None => batches.push((1, size)),
        }
    }
    batches
}

/// The messages of one batch, before they are encoded.
#[derive(Debug)]
pub(crate) struct MessageBatch {
    to: Arc<Destination>,
    messages: Vec<Arc<NewMessage>>,
    /// An upper bound on the size of the records.
    pub(crate) bytes_max: usize,
}

impl MessageBatch {
    pub(crate) fn partition(&self) -> PartitionId {
        self.to.location.partition
    }

    /// Returns the wake-up for the consumers of the destination, if that is a queue.
    pub(crate) fn wakeup(&self) -> Option<ConsumerWakeup> {
        let count = u32::try_from(self.messages.len()).expect("at most MESSAGES_MAX");
        self.to.settings.is_some().then(|| ConsumerWakeup::Messages(self.partition(), count))
    }

    /// Returns the write that stores the batch, and its payload.
    pub(crate) fn encode(self, service: &Transactions) -> Result<(Write, Bytes), Error> {
        let (queues, location) = (&service.queues, self.to.location);
        let messages: Vec<_> = self.messages.into_iter().map(Arc::unwrap_or_clone).collect();
        let Some(settings) = &self.to.settings else {
            let only = messages.first().filter(|_| messages.len() == 1);
            let id = only.and_then(|message| queues.stream_deduplication(message));
            let (header, payload) = queues.build_stream_batch(location, messages)?;
            return Ok((append(&service.node, location, header, id), payload));
        };
        let (enqueue, payload) = queues.build_enqueue(location, settings, messages)?;
        Ok((Write::Send(enqueue), payload))
    }
}

/// Returns the write that appends a batch to a topic's partition.
pub(super) fn append(
    node: &Node,
    location: PartitionLocation,
    header: BatchHeader,
    deduplication: Option<[u8; 16]>,
) -> Write {
    let append = Append { partition: location.partition, payload: 0, header, leader_term: None };
    Write::Produce { append, wall_ms: node.append_wall_ms(), deduplication }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_at_either_limit_and_an_oversized_message_is_alone() {
        let sizes = [60, 40, 1, 500, 1, 1, 1, 1].map(|size| (size, false));
        let batches = split(sizes.into_iter(), BATCH_BYTES + 100, 3);
        assert_eq!(batches, [(2, 100), (1, 1), (1, 500), (3, 3), (1, 1)]);
    }
}
