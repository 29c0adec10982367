//! Keeps deleted records out of a fetch's response.
//!
//! The check of a receive is not enough: its node's replica of the partition can be behind or
//! missing, and its copies can wait for a later fetch. The queue's leader does not know the log
//! start either, because the partition can be in another shard.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_base::discards::Reason;
use kontiki_base::options::bounds;
use kontiki_log::offsets::{OffsetSpec, Query};
use kontiki_queues::Action;
use kontiki_shards::{Routing, boxed};
use kontiki_state::group::TopicPartition;
use tokio::time::Instant;

use super::{Consumer, Copy, Deleted, Fetch, Phase, Taken};

impl Consumer {
    /// Removes the received copies below the log starts that the partitions' leaders report. Kafka
    /// clients fetch from the leader, so this usually needs no request to another node.
    ///
    /// Returns the partitions that the fetch may take, and the errors of those whose log start is
    /// unknown at `deadline`. Their copies return to the queue.
    #[boxed]
    pub(super) async fn check_log_starts(
        self: &Arc<Self>,
        fetch: &Fetch,
        deadline: Instant,
    ) -> (BTreeSet<TopicPartition>, Taken) {
        let (mut checked, received) = self.ready_partitions(fetch);
        let mut failed = Taken::new();
        for some in received.chunks(bounds::PARTITIONS_MAX) {
            let (partitions, queries): (Vec<TopicPartition>, Vec<Query>) =
                some.iter().cloned().unzip();
            let found = self.feeds.log.list_offsets_until(queries, Routing::Forward, deadline);
            let found = Box::pin(found).await.expect("the number of queries is within the limits");
            for (at, found) in partitions.into_iter().zip(found) {
                match found {
                    Ok(found) => {
                        self.remove_below(at, found.offset.map_or(0, |(offset, _)| offset));
                        checked.insert(at);
                    }
                    Err(error) => {
                        // A ready slot would keep the next fetches from starting other receives.
                        let (this, now) = (Arc::clone(self), Instant::now());
                        let returning = async move { Box::pin(this.return_untaken(at, now)).await };
                        self.feeds.node.spawn("share return", returning);
                        failed.push((at, Err(error)));
                    }
                }
            }
        }
        (checked, failed)
    }

    /// Returns the partitions whose receive has failed, and a query for each one that has copies.
    fn ready_partitions(
        &self,
        fetch: &Fetch,
    ) -> (BTreeSet<TopicPartition>, Vec<(TopicPartition, Query)>) {
        let (slots, mut failed, mut received) = (self.slots.lock(), BTreeSet::new(), Vec::new());
        for (at, slot) in slots.iter().filter(|(at, _)| fetch.partitions.contains(at)) {
            match slot.phase {
                Phase::Received(..) => {
                    let (topic, partition) = (slot.topic.clone(), at.partition);
                    received.push((*at, Query { topic, partition, at: OffsetSpec::Earliest }));
                }
                Phase::Failed(_) => {
                    failed.insert(*at);
                }
                Phase::Idle | Phase::Receiving(_) => {}
            }
        }
        (failed, received)
    }

    /// Removes a partition's received copies of deleted records, and deletes them in a task.
    fn remove_below(self: &Arc<Self>, at: TopicPartition, log_start: u64) {
        let mut slots = self.slots.lock();
        let Some(slot) = slots.get_mut(&at) else { return };
        let Phase::Received(copies, _) = &mut slot.phase else { return };
        let deleted = Deleted { log_start, ..Deleted::default() };
        let removed = copies.extract_if(.., |it| deleted.covers(it.offset, &it.message));
        let removed = Vec::from_iter(removed);
        if copies.is_empty() {
            slot.phase = Phase::Idle;
        }
        if !removed.is_empty()
            && let Some((_, consumer)) = &slot.attachment
        {
            let (queue, topic) = (consumer.queue.clone(), slot.topic.clone());
            let deleting = Arc::clone(self).delete_copies(queue, topic, at.partition, removed);
            self.feeds.node.spawn("share deletion", deleting);
        }
    }

    async fn delete_copies(
        self: Arc<Self>,
        queue: String,
        topic: String,
        partition: u32,
        copies: Vec<Copy>,
    ) {
        let settlements = copies.iter().map(|it| (it.message.receipt.clone(), Action::Acknowledge));
        let settlements = Vec::from_iter(settlements);
        // After a failure, the copies return when their leases end, and are checked again.
        if Box::pin(self.settle(&queue, settlements)).await.is_ok() {
            let expired_to = self.feeds.deleted_offsets(&topic, partition).expired_to;
            let missed = copies.iter().filter(|it| it.offset < expired_to).count();
            self.feeds.node.discards.record(Reason::Overtaken, &topic, missed as u64);
        }
    }
}
