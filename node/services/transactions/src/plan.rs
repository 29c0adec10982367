//! Turns the writes of a unit of work into writes of shards, and their results back into the
//! unit's. Planning validates, routes and encodes like the plain calls, but proposes no write.
//!
//! | module | purpose |
//! |---|---|
//! | `planner` | validates and routes each write |
//! | `batches` | merges the messages for one queue or stream into batches |
//! | `size` | the limits of a unit |
//! | `rates` | the send rates that a unit uses |
//! | `subject` | names a write in errors |
//! | `outcomes` | the results and metrics of a committed unit |

mod batches;
mod outcomes;
mod planner;
mod rates;
mod size;
mod subject;

use std::time::Duration;

use bytes::Bytes;
use kontiki_base::{Code, Error, Kind, Share};
use kontiki_events::UnitAppend;
use kontiki_queues::staging::unknown_queue;
use kontiki_shards::PartitionLocation;
use kontiki_state::partition::BatchHeader;
use kontiki_state::queue::Action;
use kontiki_state::transaction::Write;
use kontiki_storage::id::{PartitionId, ShardId};

pub(crate) use self::batches::MessageBatch;
use self::planner::Planner;
use self::rates::Rates;
use self::size::UnitSize;
use self::subject::{Subject, Target};
use crate::Transactions;
use crate::unit::{UnitWrite, WriteOutcome};

/// The suggested delay before a unit is routed again.
const REROUTE_AFTER_MS: u32 = 100;

/// A write to one shard.
pub(crate) struct PlannedWrite {
    /// The index of the unit's write; for a merged batch, that of its first message.
    pub source: usize,
    /// The shard that hosts the write's target.
    pub shard: ShardId,
    /// The write itself.
    pub content: Content,
}

/// The content of a write to one shard.
#[derive(Debug)]
pub(crate) enum Content {
    /// A write whose payload index is 0, and the record batch of an output.
    Encoded(Write, Option<Bytes>),
    /// Messages of a large unit, which are encoded only when they are staged.
    Deferred(MessageBatch),
}

impl Content {
    /// Returns the partition or queue that an output goes to; `None` for an input.
    pub(crate) fn target(&self) -> Option<PartitionId> {
        match self {
            Self::Encoded(write, _) => write.target(),
            Self::Deferred(batch) => Some(batch.partition()),
        }
    }
}

/// The shard writes of a unit of work.
pub(crate) struct Plan {
    /// The writes, of which those to one partition or queue must stay in this order. Empty if all
    /// messages are unroutable.
    pub writes: Vec<PlannedWrite>,
    /// The append of events, with its index in the unit. It is not staged.
    pub append: Option<(usize, UnitAppend)>,
    /// The memory that is reserved for the writes.
    pub share: Share,
    /// The send rates, which the caller takes before it proposes the writes.
    pub rates: Rates,
    /// The time that the unit needs beyond the default timeout, because of its size.
    pub extra_time: Duration,
    /// One entry for each of `writes`.
    summaries: Vec<(Subject, Summary)>,
    /// For each write of the unit, its outcome before any result is added.
    empty_outcomes: Vec<WriteOutcome>,
}

/// The facts about a planned write that are needed to interpret its result.
enum Summary {
    Records { topic: String, header: BatchHeader },
    Messages { location: PartitionLocation, bytes: usize, origins: Vec<Origin> },
    Settlements(Vec<Action>),
    Offsets,
}

/// The position of a message in its unit.
#[derive(Debug, Clone, Copy)]
struct Origin {
    write: usize,
    message: usize,
}

/// Plans the writes of a unit of work.
///
/// # Errors
/// A write is invalid, its target does not exist, or it exceeds a limit of the unit or the node.
pub(crate) async fn plan(
    service: &Transactions,
    writes: Vec<UnitWrite>,
    is_buffered: bool,
) -> Result<Plan, Error> {
    let staged_bytes_max = service.node.options.transactions.staged_bytes_max;
    let limit = is_buffered.then(|| usize::try_from(staged_bytes_max).unwrap_or(usize::MAX));
    let size = UnitSize::before(&writes, limit);
    let mut planner = Planner::new(service, size, service.node.reserve_write(0)?);
    for write in writes {
        planner.add(write).await?;
    }
    planner.finish()
}

impl Plan {
    /// Adds the number and the target of the unit's write to the refusal of a planned write.
    pub(crate) fn describe(&self, planned: usize, error: Error) -> Error {
        let Some((subject, summary)) = self.summaries.get(planned) else { return error };
        let error = match &subject.target {
            _ if error.kind != Kind::NotFound => error,
            // The client did not name this queue, so the unit can succeed if it is routed again.
            _ if self.is_routed(summary) => {
                let detail = "the destination is being created or was deleted: retry";
                let error = Error::new(Kind::Unavailable, Code::NOT_READY, detail);
                Error { retry_after_ms: REROUTE_AFTER_MS, ..error }
            }
            Target::Position => error,
            Target::Queue(name) => unknown_queue(name),
            Target::Partition(..) | Target::Exchange(_) | Target::Group(_) | Target::Store(_) => {
                error
            }
        };
        error.about(subject)
    }

    /// Whether a planned write has only published messages.
    fn is_routed(&self, summary: &Summary) -> bool {
        let Summary::Messages { origins, .. } = summary else { return false };
        origins.iter().all(|it| matches!(self.empty_outcomes[it.write], WriteOutcome::Published(_)))
    }
}
