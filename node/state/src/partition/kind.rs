//! Whether a partition belongs to a topic or is a queue. Only a queue stores a value for this: its
//! settings.

use std::sync::{Arc, OnceLock};

use minicbor::encode::{self, Write};
use minicbor::{Decode, Decoder, Encode, Encoder, decode};

use crate::queue_settings::QueueSettings;

/// The kind of a partition, fixed at its creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionKind {
    /// A partition of a topic: retention removes its oldest batches.
    Log,
    /// A queue. A batch is removed once all of its messages are settled, in any order.
    /// `log_start_offset` is the base offset of the oldest batch.
    Queue(Arc<QueueKind>),
}

/// A queue's settings, and their encoding. They are most of the partition's row, which each send
/// and settlement rewrites.
#[derive(Debug)]
pub struct QueueKind {
    settings: Arc<QueueSettings>,
    /// Not taken from a decoded row, which another release may have encoded differently.
    encoded: OnceLock<Vec<u8>>,
}

impl PartialEq for QueueKind {
    fn eq(&self, other: &Self) -> bool {
        self.settings == other.settings
    }
}

impl Eq for QueueKind {}

impl PartitionKind {
    /// Returns the kind of a queue with these settings, or else of a log.
    pub(super) fn new(queue: Option<QueueSettings>) -> Self {
        let Some(settings) = queue.map(Arc::new) else { return Self::Log };
        Self::Queue(Arc::new(QueueKind { settings, encoded: OnceLock::new() }))
    }

    /// The settings of a queue; `None` for any other kind.
    pub fn queue(&self) -> Option<&Arc<QueueSettings>> {
        match self {
            Self::Log => None,
            Self::Queue(queue) => Some(&queue.settings),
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
        _: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        let Self::Queue(queue) = self else { return e.null()?.ok() };
        let encoded = queue.encoded.get_or_init(|| {
            minicbor::to_vec(&*queue.settings).expect("writing to a Vec cannot fail")
        });
        e.writer_mut().write_all(encoded).map_err(encode::Error::write)
    }

    fn is_nil(&self) -> bool {
        matches!(self, Self::Log)
    }
}

impl<'b, C> Decode<'b, C> for PartitionKind {
    fn decode(d: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        Option::<QueueSettings>::decode(d, context).map(Self::new)
    }

    fn nil() -> Option<Self> {
        Some(Self::Log)
    }
}
