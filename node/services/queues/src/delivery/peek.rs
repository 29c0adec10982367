//! Reads messages without leasing them.

use std::sync::Arc;

use kontiki_base::Error;
use kontiki_shards::boxed;
use kontiki_shards::wire::{self, call};
use kontiki_storage::id::{PartitionId, ShardId};

use crate::delivery::receive::{Message, message};
use crate::limits::MESSAGES_MAX;
use crate::lookup::queue_error;
use crate::messages::records::records_of;
use crate::state::Queues;

/// The delivery state of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryState {
    /// The message can be received.
    Available,
    /// The message is leased to a consumer.
    Leased,
    /// The message is scheduled for later delivery.
    Scheduled,
    /// The message is being transferred to another queue.
    Moving,
    /// The message is a dead letter without a target, and stays until it is redriven or deleted.
    Kept,
}

impl DeliveryState {
    /// Returns the number that encodes this state in messages between nodes.
    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Available => 1,
            Self::Leased => 2,
            Self::Scheduled => 3,
            Self::Moving => 4,
            Self::Kept => 5,
        }
    }

    fn from_number(number: u8) -> Self {
        match number {
            2 => Self::Leased,
            3 => Self::Scheduled,
            4 => Self::Moving,
            5 => Self::Kept,
            _ => Self::Available,
        }
    }
}

/// A page of messages.
#[derive(Debug, Clone, PartialEq)]
pub struct PeekPage {
    /// The messages, oldest first. Their receipts are empty.
    pub messages: Vec<(Message, DeliveryState)>,
    /// Offset of the next page; `None`: this is the last page.
    pub next: Option<u64>,
}

impl Queues {
    /// Returns up to `max` unsettled messages starting at offset `from`, oldest first.
    #[boxed]
    pub async fn peek(
        self: &Arc<Self>,
        queue: &str,
        from: u64,
        max: u32,
    ) -> Result<PeekPage, Error> {
        if max == 0 || max as usize > MESSAGES_MAX {
            return Err(Error::invalid("max_messages", max, &format!("1 to {MESSAGES_MAX}")));
        }
        let (location, _) = self.queue(queue)?;
        let deadline = self.node.default_deadline();
        let peeked = loop {
            let shard = self.node.shard_of(location.partition, location.shard);
            let peeked = self.peek_at(shard, location.partition, from, max).await;
            if !peeked.as_ref().is_err_and(Error::is_moved) || !self.node.await_move(deadline).await
            {
                break peeked;
            }
        };
        peeked.map_err(|error| queue_error(queue, error))
    }
}

impl Queues {
    /// Like [`Queues::peek`], for a queue identified by its id.
    pub(crate) async fn peek_at(
        self: &Arc<Self>,
        shard: ShardId,
        queue: PartitionId,
        from: u64,
        max: u32,
    ) -> Result<PeekPage, Error> {
        let request = call::Peek(wire::Peek { queue: queue.0, from, max });
        let ((messages, next), payloads) =
            self.node.read_shard(shard, request, self.node.default_deadline()).await?;
        let records = records_of(&messages, &payloads)?;
        let ids = self.ids(queue);
        let seen = messages.iter().zip(records).map(|(delivered, record)| {
            let message = message(&ids, delivered, record);
            let receipt = String::new();
            (Message { receipt, ..message }, DeliveryState::from_number(delivered.state))
        });
        Ok(PeekPage { messages: seen.collect(), next })
    }
}
