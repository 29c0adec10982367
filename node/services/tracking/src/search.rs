//! The state of one search: its deadline, its warnings, and the shards that have not responded.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream};
use kontiki_base::{Error, NameFilter};
use kontiki_shards::wire::{PeerRequest, Request, Response};
use kontiki_shards::{Node, Routing};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::limits::{REQUESTS_MAX, SEARCH_TIMEOUT, SHARD_TIMEOUT};
use crate::wire::Matches;

/// The objects that a client may know of. The default includes all.
#[derive(Debug, Clone, Default)]
pub struct Visibility {
    /// The queues whose messages it may read.
    pub readable_queues: NameFilter,
    /// The topics whose records it may read.
    pub readable_topics: NameFilter,
    /// The queues that it may describe.
    pub queues: NameFilter,
    /// The groups that it may describe.
    pub groups: NameFilter,
    /// The subscriptions that it may describe.
    pub subscriptions: NameFilter,
}

pub(crate) struct Search<'a> {
    pub(crate) node: &'a Node,
    pub(crate) visible: &'a Visibility,
    deadline: Instant,
    /// These shards get no further requests, so that each delays the search only once.
    unavailable: BTreeSet<ShardId>,
    /// The error of the first shard that failed.
    failure: Option<Error>,
    warnings: Vec<String>,
    /// Whether a shard has refused a query because a partition is moving.
    pub(crate) has_met_move: bool,
}

impl<'a> Search<'a> {
    pub(crate) fn new(node: &'a Node, visible: &'a Visibility) -> Self {
        let deadline = node.default_deadline().min(Instant::now() + SEARCH_TIMEOUT);
        let (unavailable, warnings) = (BTreeSet::new(), Vec::new());
        Self { node, visible, deadline, unavailable, failure: None, warnings, has_met_move: false }
    }

    /// Adds a warning, unless the report has it already.
    pub(crate) fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    pub(crate) fn into_warnings(mut self) -> Vec<String> {
        if let Some(error) = self.failure {
            let shards: Vec<_> = self.unavailable.iter().map(ToString::to_string).collect();
            let noun = if shards.len() == 1 { "shard" } else { "shards" };
            let shards = shards.join(", ");
            self.warnings.insert(0, format!("could not search {noun} {shards}: {}", error.detail));
        }
        self.warnings
    }

    /// Sends each query to its shard's leader, and joins the responses in the order of the queries.
    pub(crate) async fn request<R, T>(&mut self, queries: Vec<(ShardId, R)>) -> Matches<T>
    where
        R: PeerRequest<Response = Matches<T>>,
    {
        let mut requests = Vec::with_capacity(queries.len());
        for (shard, query) in queries {
            if !self.unavailable.contains(&shard) {
                requests.push(send(self.node, shard, query.into_message(), self.deadline));
            }
        }
        let responses: Vec<_> = stream::iter(requests).buffered(REQUESTS_MAX).collect().await;
        let mut all = Matches::default();
        for (shard, response) in responses {
            match response.and_then(R::parse) {
                Ok(found) => {
                    all.items.extend(found.items);
                    all.is_truncated |= found.is_truncated;
                }
                Err(error) => {
                    self.has_met_move |= error.is_moved();
                    self.unavailable.insert(shard);
                    self.failure.get_or_insert(error);
                }
            }
        }
        all
    }
}

async fn send(
    node: &Node,
    shard: ShardId,
    request: Request,
    deadline: Instant,
) -> (ShardId, Result<Response, Error>) {
    let deadline = deadline.min(Instant::now() + SHARD_TIMEOUT);
    let result = Box::pin(node.read_untyped(shard, request, deadline, Routing::Forward)).await;
    (shard, result.map(|(response, _)| response))
}
