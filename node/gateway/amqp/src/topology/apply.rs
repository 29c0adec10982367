//! Applies RabbitMQ-style policies to queues and exchanges that were declared through AMQP. Only
//! what differs from the previously applied policy is changed, so applying a policy again is
//! harmless.

use futures_util::stream::{self, StreamExt as _};
use kontiki_broker::exchanges::AlterExchange;
use kontiki_broker::{Error, Kind, boxed};

use super::adoption::is_lower;
use super::exchange::DeclareExchange;
use super::queue::{DECLARATION_LABEL, Declaration};
use super::{AmqpError, Queue, QueueType, VirtualHost};

/// Number of queues that are updated concurrently.
const CONCURRENCY: usize = 16;
/// Maximum attempts to update a queue that is being modified concurrently.
const ATTEMPTS: usize = 8;
/// The settings that together define the dead-letter destination.
const DEAD_LETTER_ROUTE: [&str; 2] = ["dead_letter_exchange", "dead_letter_routing_key"];

impl VirtualHost {
    /// Applies the current policies, regardless of the client's own permissions.
    ///
    /// # Errors
    /// Returns the last failure; the other updates are still applied.
    #[boxed]
    pub async fn apply_policies(&self) -> Result<(), AmqpError> {
        self.apply_policies_to(self.as_system().queues()).await
    }

    /// Applies the policies to these queues and to all exchanges.
    pub(super) async fn apply_policies_to(
        &self,
        queues: impl Iterator<Item = Result<Queue, Error>> + Send,
    ) -> Result<(), AmqpError> {
        let host = &self.as_system();
        let policies = host.policies();
        let mut changes = Vec::new();
        for queue in queues {
            policies.yield_if_slow().await;
            let queue = queue?;
            if !queue.is_declared() {
                continue;
            }
            let policy = policies.of_queue(&queue.name, queue.kind).definition;
            let is_outdated = !queue.declaration.limits_ready
                && !queue.declaration.foreign
                && queue.kind != QueueType::Stream;
            let is_waiting = !queue.declaration.spared_to.is_empty();
            if policy != queue.declaration.policy || is_outdated || is_waiting {
                changes.push(queue.name);
            }
        }
        let changes = stream::iter(changes).map(|name| host.apply_to(name));
        let mut done: Vec<_> = changes.buffer_unordered(CONCURRENCY).collect().await;
        for exchange in host.native_exchanges()? {
            policies.yield_if_slow().await;
            let declared = DeclareExchange::from_native(&exchange);
            let alternate = host.alternate(&declared, &policies);
            let is_declared =
                exchange.labels.contains_key(DECLARATION_LABEL) || declared.is_built_in();
            if is_declared && alternate != exchange.alternate {
                let (name, labels) = (exchange.name.clone(), exchange.labels.clone());
                done.push(
                    host.system.alter_exchange(AlterExchange { name, alternate, labels }).await,
                );
            }
        }
        let mut failures = done.into_iter().filter_map(Result::err);
        failures.rfind(|error| error.kind != Kind::NotFound).map_or(Ok(()), |it| Err(it.into()))
    }

    async fn apply_to(&self, name: String) -> Result<(), Error> {
        for _ in 1..ATTEMPTS {
            match self.apply_once(&name).await {
                Err(error) if error.kind == Kind::Conflict => self.system.catalog_barrier().await?,
                done => return done,
            }
        }
        self.apply_once(&name).await
    }

    /// Makes one attempt to apply the policies to a queue. Reads the queue and the policies anew,
    /// because they may have changed since the update was requested.
    async fn apply_once(&self, name: &str) -> Result<(), Error> {
        let Some(mut queue) = self.find(name)?.filter(Queue::is_declared) else { return Ok(()) };
        if queue.declaration.foreign {
            return self.apply_to_foreign(&queue).await;
        }
        let policy = self.policies().of_queue(name, queue.kind).definition;
        if !queue.declaration.spared_to.is_empty() {
            let offsets = self.offsets(&queue).await?;
            if offsets.iter().zip(&queue.declaration.spared_to).all(|(it, end)| it.start >= *end) {
                // The policy now applies as if it were the first.
                (queue.declaration.spared_to, queue.declaration.policy) = Default::default();
            } else if policy == queue.declaration.policy {
                return Ok(());
            }
        }
        let before = queue.declaration.settings(self.name());
        let is_first_policy = queue.declaration.policy.is_empty();
        let limits_ready = queue.declaration.limits_ready || queue.kind != QueueType::Stream;
        let mut declaration = Declaration { policy, limits_ready, ..queue.declaration.clone() };
        let overridden = std::mem::take(&mut declaration.overridden);
        let mut set = declaration.settings(self.name());
        // If the policy changes the dead-letter exchange or routing key, replace both. Mixing a new
        // one with an old one could route dead letters somewhere that nobody authorized.
        let is_rerouted = DEAD_LETTER_ROUTE.iter().any(|name| before.get(*name) != set.get(*name));
        let route: &[&str] = if is_rerouted { &DEAD_LETTER_ROUTE } else { &[] };
        let others = before.keys().map(String::as_str).filter(|name| !route.contains(name));
        let names = others.chain(route.iter().copied());
        let reset = names.filter(|name| !set.contains_key(*name)).map(str::to_owned).collect();
        set.retain(|name, value| route.contains(&name.as_str()) || before.get(name) != Some(value));
        if queue.kind == QueueType::Stream {
            if is_first_policy {
                // A stream that is created from an export already has the values with which an
                // operator overrode this policy.
                set.retain(|name, _| !overridden.contains(name));
                let (current, _) = Box::pin(self.system.topic_settings(&queue.native)).await?;
                for setting in current {
                    if setting.is_overridden && before.get(setting.name) != Some(&setting.value) {
                        set.remove(setting.name);
                    }
                }
            }
            if !declaration.spared_to.is_empty() {
                // Only a limit that an operator has lowered since applies to the earlier records.
                for name in self.lowered(&queue, &set).await? {
                    if is_first_policy || !is_lower(set.get(name), before.get(name)) {
                        set.remove(name);
                    }
                }
            }
            self.system.alter_topic(&queue.native, set, reset, false).await?;
            return self.mark_stream(&queue.native, &declaration).await;
        }
        self.system.alter_queue(&queue.native, set, reset, false).await.map(drop)
    }
}
