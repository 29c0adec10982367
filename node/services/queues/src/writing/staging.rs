//! The steps of a send, publish or settlement before and after its Raft command. A unit of work
//! uses them, because it proposes the commands itself.

use bytes::Bytes;
pub use kontiki_base::batch::BATCH_BYTES;
use kontiki_base::{Error, batch};
use kontiki_shards::PartitionLocation;
use kontiki_state::partition::BatchHeader;
use kontiki_state::queue::{Action, Enqueue, EnqueueReply, QueueSettings, SettleOutcome};

pub use crate::limits::check_count;
pub use crate::lookup::{Destination, destination, unknown_queue};
pub use crate::messages::message::bytes_of;
use crate::messages::message::{NewMessage, SendOutcome};
use crate::state::Queues;
pub use crate::writing::rates::RateDemand;
use crate::writing::send;

impl Destination {
    /// Validates a message against the queue's settings. A stream accepts any message.
    ///
    /// # Errors
    /// A delivery option is invalid, or a FIFO queue's message has no group.
    pub fn check(&self, message: &NewMessage) -> Result<(), Error> {
        self.settings.as_deref().map_or(Ok(()), |settings| send::check(message, settings))
    }

    /// Checks that the queue could accept `count` messages at once if it were empty. A `length_max`
    /// of 0 counts as a full queue: it refuses every unit, so this one is not at fault.
    ///
    /// # Errors
    /// The messages exceed `length_max`, and can neither replace others nor be exempt from it.
    pub fn check_length(&self, count: usize) -> Result<(), Error> {
        let Some(settings) = &self.settings else { return Ok(()) };
        let max = settings.length_max;
        let exceeds = usize::try_from(max).is_ok_and(|max| max > 0 && count > max);
        if !exceeds || settings.overflow.evicts() || settings.exempts_demand() {
            return Ok(());
        }
        let expected = format!(
            "at most the queue's length_max of {max}: split the unit of work, or raise length_max"
        );
        Err(Error::invalid("the number of messages", count, &expected))
    }

    /// Returns the demand of all messages that a unit of work has for this destination; `None` if
    /// it has no `send_rate_max`.
    pub fn rate_demand<'a>(
        &self,
        messages: impl IntoIterator<Item = &'a NewMessage>,
    ) -> Option<RateDemand> {
        RateDemand::of(self.location.partition, self.settings.as_deref()?, messages)
    }
}

impl Queues {
    /// Counts all demands toward their `send_rate_max`, or none.
    ///
    /// # Errors
    /// A limit is reached in this second. The error comes with the index of its demand.
    pub fn take_send_rates(
        &self,
        demands: &[RateDemand],
        now_ms: i64,
    ) -> Result<(), (usize, Error)> {
        self.rates.take_all(demands, now_ms)
    }

    /// Undoes the [`take_send_rates`](Self::take_send_rates) at `taken_ms`.
    pub fn refund_send_rates(&self, demands: &[RateDemand], taken_ms: i64) {
        self.rates.refund(demands, taken_ms);
    }

    /// Encodes messages as one batch for a queue. Returns the command and its payload.
    ///
    /// # Errors
    /// A message is invalid, or the batch exceeds the queue's limits.
    pub fn build_enqueue(
        &self,
        location: PartitionLocation,
        settings: &QueueSettings,
        messages: Vec<NewMessage>,
    ) -> Result<(Enqueue, Bytes), Error> {
        let (records, attributes, aliases) = self.queue_records(settings, messages)?;
        self.enqueue_command(location, &records, attributes, aliases)
    }

    /// Encodes published messages as one batch for a stream.
    ///
    /// # Errors
    /// The batch exceeds the topic's limits.
    pub fn build_stream_batch(
        &self,
        location: PartitionLocation,
        messages: Vec<NewMessage>,
    ) -> Result<(BatchHeader, Bytes), Error> {
        let settings = self.node.catalog.settings_of(location.topic);
        let records = self.stream_records(messages);
        batch::build_for_topic(&records, &self.node.options.produce, &settings)
    }

    /// Returns the results of the `count` messages of a stored batch, and adds them to this node's
    /// metrics. `bytes` is the size of their keys and bodies.
    pub fn finish_enqueue(
        &self,
        location: PartitionLocation,
        count: u32,
        bytes: usize,
        enqueued: &EnqueueReply,
    ) -> Vec<SendOutcome> {
        let sent = send::outcomes(&self.ids(location.partition), 0, count, enqueued);
        self.count_sent(location, &sent, bytes);
        sent
    }

    /// Adds published messages to this node's metrics. `messages` includes the unroutable ones.
    pub fn count_published(&self, messages: u64, unroutable: u64) {
        self.metrics.published_messages.inc_by(messages);
        self.metrics.unroutable_messages.inc_by(unroutable);
    }

    /// Adds applied settlements to this node's metrics.
    pub fn count_settled(&self, actions: &[Action]) {
        self.metrics.queue.count(actions, &vec![SettleOutcome::Done; actions.len()]);
    }
}
