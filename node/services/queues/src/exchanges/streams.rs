//! Appends published messages and dead letters to a topic that is bound to an exchange.

use std::sync::Arc;

use kontiki_base::Error;
use kontiki_base::batch::Record;
use kontiki_base::headers::properties::{add_plain_copies, plain_copies};
use kontiki_records::BatchBuilder;
use kontiki_shards::PartitionLocation;
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::partition::BatchAppendReply;
use kontiki_state::queue::{Attributes, QueueSettings};
use kontiki_storage::id::{Offset, PartitionId};

use crate::messages::message::{NewMessage, SendOutcome};
use crate::messages::receipt::Ids;
use crate::state::Queues;
use crate::writing::calls::SendOptions;
use crate::writing::send;

impl Queues {
    /// Converts messages to the records of a stream, which have no delivery options.
    pub(crate) fn stream_records(&self, mut messages: Vec<NewMessage>) -> Vec<Record> {
        // Consumers of a topic get the stored headers.
        for message in &mut messages {
            crate::messages::keys::take_bcc(&mut message.headers);
        }
        let timestamp_ms = self.node.timestamp_ms();
        let record = |NewMessage { key, body, mut headers, .. }| {
            // Kafka consumers fetch the stored batches, so the plain names of AMQP properties
            // cannot be added on delivery, as they are in a queue.
            add_plain_copies(&mut headers);
            Record { key, value: Some(body), headers, timestamp_ms }
        };
        messages.into_iter().map(record).collect()
    }

    /// Returns the digest by which a topic detects duplicates of a message, if it has an id.
    pub fn stream_deduplication(&self, message: &NewMessage) -> Option<[u8; 16]> {
        let applies = !message.deduplication_id.is_empty()
            && self.node.supports(FeatureLevel::TOPIC_DEDUPLICATION);
        applies.then(|| send::deduplication(message, &QueueSettings::default())).flatten()
    }

    /// Appends published messages like [`append_records`](Self::append_records). A message with a
    /// deduplication id must be alone, because a topic cannot drop a part of a call's batch.
    pub(crate) fn append_messages(
        self: &Arc<Self>,
        location: PartitionLocation,
        messages: Vec<NewMessage>,
        options: SendOptions,
    ) -> impl Future<Output = Result<Vec<SendOutcome>, Error>> + Send + use<> {
        let ids = (0..).zip(&messages).filter_map(|(number, message)| {
            let deduplication = Some(self.stream_deduplication(message)?);
            Some(Attributes { number, deduplication, ..Attributes::default() })
        });
        let attributes = ids.collect();
        self.append_records(location, self.stream_records(messages), attributes, options)
    }

    /// Appends records to a partition as one batch. Their position relative to other appends is
    /// fixed before the returned future is polled.
    pub(crate) fn append_records(
        self: &Arc<Self>,
        location: PartitionLocation,
        mut records: Vec<Record>,
        attributes: Vec<Attributes>,
        options: SendOptions,
    ) -> impl Future<Output = Result<Vec<SendOutcome>, Error>> + Send + use<> {
        // Only dead letters lack the plain names.
        let lacks_copies = |it: &Record| plain_copies(&it.headers).iter().any(Option::is_some);
        for record in records.iter_mut().filter(|record| lacks_copies(record)) {
            add_plain_copies(&mut record.headers);
        }
        let size = |Record { key, value, headers, .. }: &Record| {
            BatchBuilder::record_bytes_max(key.as_deref(), value.as_deref(), headers)
        };
        let bytes = records.iter().map(size).sum();
        self.submit_send(location, Ok((records, attributes, None)), bytes, true, options)
    }
}

/// Returns the results of the `count` messages of a batch that was appended to a stream.
pub fn stream_outcomes(
    partition: PartitionId,
    appended: &BatchAppendReply,
    count: u64,
) -> Vec<SendOutcome> {
    let (ids, duplicate) = (Ids::without_eras(partition), appended.duplicate);
    let id = |number| ids.message_id(Offset(appended.base_offset.0 + number));
    (0..count).map(|number| SendOutcome { message_id: id(number), duplicate }).collect()
}
