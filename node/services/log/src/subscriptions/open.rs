//! Opens subscriptions: validates the request, attaches the consumer and resolves the start
//! offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind, NameFilter};
use kontiki_shards::boxed;
use kontiki_state::catalog::Subscription;
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use super::attachment::Attachment;
use super::commit::{ByShard, Committer};
use super::cursors::{Cursors, check_partition_limit};
use super::sessions::MatchCounts;
use super::stream::StreamSetup;
use super::{
    OpenSubscription, POSITIONS_MAX, SubscribeParams, SubscriptionStream, compile_new_pattern,
    compile_pattern, start, unknown_subscription,
};
use crate::Log;

impl Log {
    /// Opens a subscription to the matching topics that the client may read. Its first output is
    /// the start position of every partition.
    ///
    /// # Errors
    /// Fails if the pattern or filter is invalid, if the durable subscription is missing or has
    /// another consumer, if there are too many partitions or subscriptions, or if no leader
    /// responds in time.
    #[boxed]
    pub async fn subscribe(
        self: &Arc<Self>,
        subscribe: SubscribeParams,
        readable: NameFilter,
    ) -> Result<SubscriptionStream, Error> {
        let deadline = self.node.default_deadline();
        let is_ready = self.node.catalog.read(|catalog| catalog.cluster().is_some());
        is_ready.then_some(()).ok_or_else(Error::not_ready)?;
        // Bring this node's catalog up to date first. A topic that appears in it later is then
        // known to be new, and can be read from its first record.
        let catalog = self.node.catalog.watch_streams();
        self.node.catalog_barrier(deadline).await?;
        let row = validate(self, &subscribe)?;
        let (text, syntax, filter) = match &row {
            Some(row) => (row.pattern.clone(), row.syntax, row.filter.clone()),
            None => (subscribe.pattern.clone(), subscribe.syntax, subscribe.filter.clone()),
        };
        // The rules for new topic patterns are stricter, and do not apply to an existing
        // subscription.
        let compile = if row.is_some() { compile_pattern } else { compile_new_pattern };
        let compiled = compile(&text, syntax)?;
        if let Some(filter) = &filter {
            self.filters.get_or_compile(filter)?;
        }
        let open = OpenSubscription {
            node: self.node.id.0,
            name: subscribe.name.clone(),
            pattern: text,
            syntax,
            filter: filter.clone(),
            since_ms: self.node.time_ms(),
            counts: MatchCounts::default(),
        };
        let (options, retry_ms) = (&self.node.options, self.node.options.fetch.retry_after_ms);
        let session = self.sessions.open(open, options.subscribe.open_max, retry_ms)?;
        let mut cursors = Cursors::new(compiled, readable);
        let joined = self.node.catalog.read(|catalog| cursors.refresh(catalog)).joined;
        check_partition_limit(cursors.all.len(), options.subscribe.partitions_max)?;
        let (durable, starts) = match row {
            None => {
                let starts = ephemeral_start_offsets(self, &subscribe, &cursors, &joined, deadline);
                (None, starts.await?)
            }
            Some(row) => {
                let named = (row.id, row.name.as_str());
                let attachment =
                    Attachment::begin(self, named, subscribe.takeover, deadline).await?;
                let generation = attachment.generation();
                let starts = if subscribe.reset {
                    let start = subscribe.start.unwrap_or_default();
                    let committer = Committer { subscription: row.id, generation, reset: true };
                    start::resolve_and_commit(self, committer, start, &joined, deadline).await
                } else {
                    start::durable_positions(self, &row, generation, &joined, deadline).await
                };
                match starts {
                    Ok(starts) => (Some((row, attachment)), starts),
                    Err(error) => {
                        attachment.end().await;
                        return Err(error);
                    }
                }
            }
        };
        for (id, offset) in starts {
            cursors.set_start(id, offset);
        }
        let setup = StreamSetup { filter, session, durable, cursors, joined, catalog };
        Ok(SubscriptionStream::new(self, setup))
    }
}

/// Validates a request, and returns the durable subscription that it names, if any.
fn validate(log: &Log, subscribe: &SubscribeParams) -> Result<Option<Subscription>, Error> {
    if subscribe.positions.len() > POSITIONS_MAX {
        let expected = format!("at most {POSITIONS_MAX}");
        let count = subscribe.positions.len();
        return Err(Error::invalid("the number of positions", count, &expected));
    }
    if subscribe.name.is_empty() {
        if subscribe.takeover || subscribe.reset {
            let expected = "the name of a durable subscription, which takeover and reset require";
            return Err(Error::invalid("subscription", "empty", expected));
        }
        return Ok(None);
    }
    let name = &subscribe.name;
    let row = log.node.catalog.read(|catalog| catalog.subscription_named(name).cloned());
    let row = row.ok_or_else(|| unknown_subscription(name))?;
    if let Some(feed) = &row.feed {
        let detail = format!(
            "subscription {name} is a feed, so no client can attach to it: receive its records \
             from queue {:?}",
            feed.queue
        );
        return Err(Error::new(Kind::Invalid, Code::UNSUPPORTED, detail));
    }
    let other = !subscribe.pattern.is_empty() && subscribe.pattern != row.pattern;
    if other || (!subscribe.pattern.is_empty() && subscribe.syntax != row.syntax) {
        let expected =
            format!("no pattern, or the pattern of subscription {name} ({})", row.pattern);
        return Err(Error::invalid("pattern", &subscribe.pattern, &expected));
    }
    if subscribe.filter.is_some() && subscribe.filter != row.filter {
        let expected = format!("no filter, or the filter of subscription {name}");
        return Err(Error::invalid("filter", "different", &expected));
    }
    if subscribe.start.is_some() && !subscribe.reset {
        let expected = format!(
            "no value unless reset is set, because subscription {name} resumes from its committed \
             positions"
        );
        return Err(Error::invalid("from", "set", &expected));
    }
    if !subscribe.positions.is_empty() {
        let expected = format!("none, because subscription {name} stores its own positions");
        return Err(Error::invalid("positions", subscribe.positions.len(), &expected));
    }
    Ok(Some(row))
}

/// Returns the start offsets of an ephemeral subscription.
async fn ephemeral_start_offsets(
    log: &Arc<Log>,
    subscribe: &SubscribeParams,
    cursors: &Cursors,
    joined: &ByShard<()>,
    deadline: Instant,
) -> Result<BTreeMap<PartitionId, u64>, Error> {
    if subscribe.positions.is_empty() {
        let start = subscribe.start.unwrap_or_default();
        return start::resolve(log, start, joined, deadline).await;
    }
    let named = subscribe.positions.iter();
    Ok(named.filter_map(|at| Some((cursors.partition_id(at)?, at.offset))).collect())
}
