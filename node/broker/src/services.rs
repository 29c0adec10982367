//! The services of a node, and the dispatch of shard read requests to them.

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use kontiki_base::Error;
use kontiki_cluster::backup::Backups;
use kontiki_events::Events;
use kontiki_feeds::Feeds;
use kontiki_groups::Groups;
use kontiki_log::Log;
use kontiki_lookups::Lookups;
use kontiki_monitoring::Monitoring;
use kontiki_queues::{QueueRequest, Queues};
use kontiki_raft::Shard;
use kontiki_schemas::Schemas;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{Request, Response};
use kontiki_shards::{Node, ReadHandler};
use kontiki_storage::id::{Offset, PartitionId, SubscriptionId};
use kontiki_topics::Topics;
use kontiki_tracking::Tracking;
use kontiki_transactions::Transactions;
use tokio::time::Instant;

use crate::dev::DevNode;
use crate::owners::Owners;

/// The services of one node, shared by all sessions.
pub(crate) struct Services {
    pub(crate) node: Arc<Node>,
    /// Empty unless `kontiki dev` has started the node with a flag that needs it.
    pub(crate) dev: OnceLock<Arc<DevNode>>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) log: Arc<Log>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) events: Arc<Events>,
    pub(crate) lookups: Arc<Lookups>,
    pub(crate) tracking: Tracking,
    pub(crate) feeds: Arc<Feeds>,
    pub(crate) schemas: Arc<Schemas>,
    pub(crate) backups: Backups,
    pub(crate) monitoring: Arc<Monitoring>,
    pub(crate) owners: Owners,
}

impl ReadHandler for Services {
    fn serve(
        self: Arc<Self>,
        replica: Shard,
        request: Request,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<ReadOutput, Error>> {
        Box::pin(async move {
            let (node, replica, started) = (&self.node, &replica, Instant::now());
            let reading = ReadContext { node, replica, deadline, started };
            let queue_request = match request {
                Request::Fetch(fetch) => return Log::serve_fetch(&reading, &fetch).await,
                Request::Offsets(all) => return self.log.serve_offsets(&reading, &all).await,
                Request::Select(select) => return self.log.serve_select(&reading, &select).await,
                Request::Positions(query) => return Log::serve_positions(&reading, &query).await,
                Request::Attach(attach) => return self.log.serve_attach(&reading, attach).await,
                Request::Replicated(replicas, wait_ms) => {
                    return Log::serve_replicated(&reading, replicas, wait_ms).await;
                }
                Request::FeedPauses(query) => {
                    return self.feeds.serve_pauses(&reading, &query).await;
                }
                Request::FeedDemand(feed) => {
                    self.feeds.serve_demand(SubscriptionId(feed));
                    return Ok(Response::Recorded.into());
                }
                Request::Group(query, _) => return self.groups.serve(&reading, &query).await,
                Request::Transaction(query) => return Transactions::serve(&reading, &query).await,
                Request::AppendEvents(appends) => {
                    return self.events.serve_append(&reading, &appends).await;
                }
                Request::ReadEvents(query, wait_ms, _, bytes_max) => {
                    return self.events.serve_read(&reading, &query, wait_ms, bytes_max).await;
                }
                Request::EventVisibility(query) => {
                    return Events::serve_visibility(&reading, &query).await;
                }
                Request::Lookup(query) => return self.lookups.serve(&reading, &query).await,
                Request::Tracking(query) => return Tracking::serve(&reading, &query).await,
                Request::PurgeRefused(queue, before) => {
                    return self.queues.purge_refused(&reading, PartitionId(queue), before).await;
                }
                Request::SkipDamaged(partition, offset) => {
                    let (partition, offset) = (PartitionId(partition), Offset(offset));
                    return Box::pin(kontiki_events::skip::serve(&reading, partition, offset))
                        .await;
                }
                Request::Sizes(ids) => return Topics::sizes(&reading, &ids).await,
                Request::Expiring(ids) => return Topics::expiring(&reading, &ids).await,
                Request::CopiedBytes(id) => {
                    return Topics::copied_bytes(&reading, PartitionId(id)).await;
                }
                Request::CopiedRanges(it) => return Topics::copied_ranges(&reading, &it).await,
                Request::Receive(receive) => QueueRequest::Receive(receive),
                Request::Peek(peek) => QueueRequest::Peek(peek),
                Request::Queues(ids) => QueueRequest::Counts(ids),
                Request::Redrives(queue) => QueueRequest::Redrives(PartitionId(queue)),
                Request::CheckLeases(queue, all) => QueueRequest::Leases(PartitionId(queue), all),
                Request::Consumer(consumer) => QueueRequest::Consumer(consumer),
                Request::GatewayHeartbeat(gateway, digest) => {
                    QueueRequest::Heartbeat { gateway, digest }
                }
            };
            self.queues.serve(&reading, queue_request).await
        })
    }
}
