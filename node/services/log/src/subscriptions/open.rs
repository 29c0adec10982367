//! Opens subscriptions: validates the request, attaches the consumer and resolves the start
//! offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_shards::{Error, Seen};
use kontiki_state::catalog::Subscription;
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use super::commit::{ByShard, Committer};
use super::keep::Attachment;
use super::parts::Parts;
use super::sessions::Counts;
use super::stream::{Begun, few};
use super::{Open, POSITIONS_MAX, Subscribe, Subscribed, new_pattern, pattern, start, unknown};
use crate::Log;

impl Log {
    /// Opens a subscription to the matching topics that the client may read. Its first output is
    /// the start position of every partition.
    ///
    /// # Errors
    /// The pattern or filter is invalid; the durable subscription does not exist or has another
    /// consumer; there are too many partitions or subscriptions; or no leader responds in time.
    pub async fn subscribe(
        self: &Arc<Self>,
        subscribe: Subscribe,
        readable: Seen,
    ) -> Result<Subscribed, Error> {
        let deadline = self.node.default_deadline();
        self.node
            .catalog
            .look(|catalog| catalog.cluster().map(drop).ok_or_else(Error::not_ready))?;
        // After the barrier, any topic that appears is really new, so all its records are
        // delivered.
        let catalog = self.node.catalog.watch_streams();
        self.node.catalog_barrier(deadline).await?;
        let row = checked(self, &subscribe)?;
        let (text, syntax, filter) = match &row {
            Some(row) => (row.pattern.clone(), row.syntax, row.filter.clone()),
            None => (subscribe.pattern.clone(), subscribe.syntax, subscribe.filter.clone()),
        };
        // A stored pattern is exempt from the checks for new patterns.
        let compile = if row.is_some() { pattern } else { new_pattern };
        let compiled = compile(&text, syntax)?;
        if let Some(filter) = &filter {
            self.filters.compiled(filter)?;
        }
        let open = Open {
            node: self.node.id.0,
            name: subscribe.name.clone(),
            pattern: text,
            syntax,
            filter: filter.clone(),
            since_ms: self.node.time_ms(),
            counts: Counts::default(),
        };
        let options = &self.node.options;
        let retry_ms = options.fetch.retry_after_ms;
        let session = self.sessions.open(open, options.subscribe.open_max, retry_ms)?;
        let mut parts = Parts::new(compiled, readable);
        let joined = self.node.catalog.look(|catalog| parts.look(catalog)).joined;
        few(parts.all.len(), options.subscribe.partitions_max)?;
        let (durable, starts) = match row {
            None => (None, begin(self, &subscribe, &parts, &joined, deadline).await?),
            Some(row) => {
                let named = (row.id, row.name.as_str());
                let attachment =
                    Attachment::begin(self, named, subscribe.takeover, deadline).await?;
                let generation = attachment.generation();
                let starts = if subscribe.reset {
                    let start = subscribe.start.unwrap_or_default();
                    let committer = Committer { subscription: row.id, generation, reset: true };
                    start::set(self, committer, start, &joined, deadline).await
                } else {
                    start::of_durable(self, &row, generation, &joined, deadline).await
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
            parts.begin(id, offset);
        }
        Ok(Subscribed::new(self, Begun { filter, session, durable, parts, joined, catalog }))
    }
}

/// Validates a request, and returns the durable subscription that it names, if any.
fn checked(log: &Log, subscribe: &Subscribe) -> Result<Option<Subscription>, Error> {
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
    let row = log.node.catalog.look(|catalog| catalog.subscription_named(name).cloned());
    let row = row.ok_or_else(|| unknown(name))?;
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
async fn begin(
    log: &Arc<Log>,
    subscribe: &Subscribe,
    parts: &Parts,
    joined: &ByShard<()>,
    deadline: Instant,
) -> Result<BTreeMap<PartitionId, u64>, Error> {
    if subscribe.positions.is_empty() {
        let start = subscribe.start.unwrap_or_default();
        return start::resolved(log, start, joined, deadline).await;
    }
    let named = subscribe.positions.iter();
    Ok(named.filter_map(|at| Some((parts.named(at)?, at.offset))).collect())
}
