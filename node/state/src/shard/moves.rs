//! Refuses the commands for a partition that a move has frozen or taken away. Many commands would
//! otherwise succeed without effect, as they do for a deleted partition.

use kontiki_storage::id::PartitionId;

use super::Command;
use crate::partition::{self, Partitions};
use crate::queue;
use crate::rejection::Rejection;

impl Command {
    /// Returns the partition of a command that may be repeated on another shard after a move.
    ///
    /// Appends and pipelined writes do not qualify, because their order must be kept. Nor do the
    /// commands that a leader issues itself: they rest on, or are followed by, reads of rows that
    /// the move removes.
    pub fn followed_partition(&self) -> Option<PartitionId> {
        use partition::Command as P;
        use queue::Command as Q;
        let is_leaders = matches!(
            self,
            Self::Partition(
                P::Retain { .. }
                    | P::Rewrite { .. }
                    | P::FinishSweep { .. }
                    | P::SkipBatch { .. }
                    | P::IndexLookups(_)
                    | P::CleanEvents(_)
                    | P::EraseRecords(_)
            ) | Self::Queue(
                Q::Tick { .. }
                    | Q::Acquire { .. }
                    | Q::Reacquire { .. }
                    | Q::Transferred { .. }
                    | Q::Park(_)
                    | Q::StepRedrive { .. }
                    | Q::SetDemand { .. }
            )
        );
        let is_pipelined =
            matches!(self, Self::Queue(Q::WriteOnce(it)) if it.predecessor.is_some());
        self.partition().filter(|_| !is_leaders && !is_pipelined)
    }

    /// Returns the partition of a command that names exactly one, other than an append or a move.
    fn partition(&self) -> Option<PartitionId> {
        match self {
            Self::Partition(command) => of_partition(command),
            Self::Queue(command) => Some(of_queue(command)),
            Self::Catalog(_)
            | Self::Restore(_)
            | Self::Group(_)
            | Self::Transaction(_)
            | Self::Switch(_) => None,
        }
    }
}

/// Appends and the writes of transactions are checked where they are applied.
pub(super) fn check(partitions: &Partitions, command: &Command) -> Result<(), Rejection> {
    if let Command::Partition(partition::Command::CommitPositions(positions)) = command {
        return positions.iter().try_for_each(|it| partitions.check_hosted(it.partition));
    }
    command.partition().map_or(Ok(()), |partition| partitions.check_hosted(partition))
}

fn of_partition(command: &partition::Command) -> Option<PartitionId> {
    use partition::Command;
    match command {
        Command::CreatePartition { partition, .. }
        | Command::DeletePartition { partition, .. }
        | Command::DrainPartition { partition, .. }
        | Command::UpdateSettings { partition, .. }
        | Command::Retain { partition, .. }
        | Command::DeleteRecords { partition, .. }
        | Command::Rewrite { partition, .. }
        | Command::FinishSweep { partition, .. }
        | Command::SkipBatch { partition, .. } => Some(*partition),
        Command::IndexLookups(command) => Some(command.partition),
        Command::CleanEvents(command) => Some(command.partition),
        Command::EraseRecords(command) => Some(command.partition),
        Command::AppendMirrored(command) => Some(command.partition),
        Command::Append(_)
        | Command::AppendAt { .. }
        | Command::AppendResuming { .. }
        | Command::AppendMoved { .. }
        | Command::AppendEvents(_)
        | Command::CommitPositions(_)
        | Command::DeletePositions(_)
        | Command::Expire { .. }
        | Command::RaiseLevel { .. }
        | Command::RaiseSparing { .. }
        | Command::RemoveMarkers { .. }
        | Command::RemoveOrigins(_)
        | Command::Move { .. } => None,
    }
}

fn of_queue(command: &queue::Command) -> PartitionId {
    use queue::Command;
    match command {
        Command::Enqueue(enqueue) | Command::Spill(enqueue) => enqueue.queue,
        Command::WriteOnce(command) => command.partition,
        Command::Park(park) => park.queue,
        Command::Acquire { queue, .. }
        | Command::Settle { queue, .. }
        | Command::Tick { queue, .. }
        | Command::Purge { queue, .. }
        | Command::Transferred { queue, .. }
        | Command::Divert { queue, .. }
        | Command::StartRedrive { queue, .. }
        | Command::StepRedrive { queue, .. }
        | Command::CancelRedrive { queue, .. }
        | Command::Reacquire { queue, .. }
        | Command::BeginPurge { queue }
        | Command::SetDemand { queue, .. }
        | Command::Remove { queue, .. }
        | Command::Consumers { queue, .. }
        | Command::Postpone { queue, .. } => *queue,
    }
}
