//! Whether a partition belongs to a topic or is a queue. Only a queue stores a value for this: its
//! settings.

use std::sync::Arc;

use minicbor::encode::{self, Write};
use minicbor::{Decode, Decoder, Encode, Encoder, decode};

use crate::codec;
use crate::queue_settings::QueueSettings;

/// The kind of a partition, fixed at its creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionKind {
    /// A partition of a topic: retention removes its oldest batches.
    Log,
    /// A queue. A batch is removed once all of its messages are settled, in any order.
    /// `log_start_offset` is the base offset of the oldest batch.
    Queue(Arc<QueueSettings>),
}

impl PartitionKind {
    /// The settings of a queue; `None` for any other kind.
    pub fn queue(&self) -> Option<&Arc<QueueSettings>> {
        match self {
            Self::Log => None,
            Self::Queue(settings) => Some(settings),
        }
    }

    /// Whether the partition is a queue.
    pub fn is_queue(&self) -> bool {
        self.queue().is_some()
    }
}

impl<C> Encode<C> for PartitionKind {
    fn encode<W: Write>(
        &self,
        e: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        self.queue().map(Arc::as_ref).encode(e, context)
    }

    fn is_nil(&self) -> bool {
        matches!(self, Self::Log)
    }
}

impl<'b, C> Decode<'b, C> for PartitionKind {
    fn decode(d: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        Ok(codec::shared::decode(d, context)?.map_or(Self::Log, Self::Queue))
    }

    fn nil() -> Option<Self> {
        Some(Self::Log)
    }
}
