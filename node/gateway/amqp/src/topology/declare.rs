//! Implements `queue.declare`.

use std::time::Duration;

use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::{
    Component, Destination, Error, Kind, Parameter, ParameterKey, boxed, queues, topics,
};
use serde::Deserialize as _;

use super::host::check_name;
use super::queue::Declaration;
use super::validation::{self, check_same_argument, check_same_property};
use super::{AmqpError, Arguments, Queue, QueueType, VirtualHost};

/// Maximum retries of a declaration that races with the creation or deletion of the same queue.
const ATTEMPTS: u32 = 30;
/// Increment of the linear backoff between attempts.
const BACKOFF_STEP: Duration = Duration::from_millis(20);
const TYPE: &str = "x-queue-type";

/// The fields of `queue.declare`.
#[derive(Debug, Clone, Default)]
pub struct DeclareQueue {
    /// The queue name; if empty, the node generates one.
    pub name: String,
    /// Whether to only check that the queue exists.
    pub passive: bool,
    /// The `durable` flag. It only has to match on redeclaration: all queues are persisted anyway.
    pub durable: bool,
    /// Whether the queue belongs to this connection and is deleted when it closes.
    pub exclusive: bool,
    /// Whether the queue is deleted when its last consumer is canceled.
    pub auto_delete: bool,
    /// The queue arguments.
    pub arguments: Arguments,
}

/// The fields of `queue.declare-ok`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclaredQueue {
    /// The queue's name.
    pub name: String,
    /// Number of ready messages.
    pub messages: u32,
    /// Number of consumers.
    pub consumers: u32,
}

impl VirtualHost {
    /// Creates a queue or stream, or checks that the existing one is equivalent.
    ///
    /// # Errors
    /// Reply code 403, 404, 405 or 406, as in RabbitMQ.
    #[boxed]
    pub async fn declare_queue(&self, request: DeclareQueue) -> Result<DeclaredQueue, AmqpError> {
        let name = if request.name.is_empty() && !request.passive {
            format!("amq.gen-{}", self.session.unique_name())
        } else {
            request.name.replace(['\n', '\r'], "")
        };
        let desired = (!request.passive).then(|| self.declaration(&name, request)).transpose()?;
        let mut attempt = 0;
        loop {
            // Many clients declare a queue before each use. A client can see a deletion before this
            // node has applied it. The barrier in `counts` detects that, and causes a retry.
            if attempt > 0 || !self.is_known_to_exist(&name, desired.as_ref()) {
                self.session.catalog_barrier().await?;
            }
            let done = match (self.queue(&name), &desired) {
                (Ok(queue), _) => {
                    desired
                        .iter()
                        .try_for_each(|desired| self.check_equivalent(&queue, desired))?;
                    self.session.await_catalog_sync().await;
                    Box::pin(self.redeclare(&queue, desired.as_ref())).await
                }
                (Err(lookup_error), Some(desired)) if lookup_error.code == AmqpError::NOT_FOUND => {
                    self.check_queue_limit(&name)?;
                    Box::pin(self.create(&name, desired.clone())).await.map(|()| (0, 0))
                }
                (Err(lookup_error), _) => return Err(lookup_error),
            };
            match done {
                Ok((messages, consumers)) => {
                    return Ok(DeclaredQueue { name, messages, consumers });
                }
                Err(error) if attempt < ATTEMPTS && is_race(&error) => {
                    tokio::time::sleep(BACKOFF_STEP * attempt).await;
                    attempt += 1;
                }
                Err(error) => return Err(self.queue_error(&name, error)),
            }
        }
    }

    /// Whether this node's catalog is current, and has an equivalent queue.
    fn is_known_to_exist(&self, name: &str, desired: Option<&Declaration>) -> bool {
        let Ok(Some(queue)) = self.as_system().find(name) else { return false };
        // The owner of an exclusive queue may have gone, which deletes the queue.
        // An undeclared queue may be adopted, which must not rest on a copy that lacks a change.
        self.session.is_catalog_current()
            && queue.declaration.owner.is_none()
            && queue.is_declared()
            && desired.is_none_or(|desired| self.check_equivalent(&queue, desired).is_ok())
    }

    /// Validates and authorizes a request, and builds its declaration.
    fn declaration(&self, name: &str, request: DeclareQueue) -> Result<Declaration, AmqpError> {
        let DeclareQueue { durable, exclusive, auto_delete, mut arguments, .. } = request;
        if !request.name.is_empty() {
            check_name(ResourceKind::Queue, name)?;
        }
        if name.is_empty() {
            return Err(AmqpError::precondition("queue name contains only line breaks"));
        }
        let resource = self.describe_resource(ResourceKind::Queue, name);
        let properties = [
            ("auto-delete", auto_delete),
            ("exclusive-owner", exclusive),
            ("non-durable", !durable),
        ];
        let transient = properties.into_iter().find_map(|(name, is)| is.then_some(name));
        let kind = match arguments.get(TYPE) {
            Some(kind) => QueueType::deserialize(kind).map_err(|_| {
                validation::invalid(TYPE, &resource, "expected classic, quorum or stream")
            })?,
            None if transient.is_some() => QueueType::Classic,
            None => {
                let host = self.parameter(Component::Host, "");
                QueueType::deserialize(&host["default_queue_type"]).unwrap_or_default()
            }
        };
        self.authorize("create_queue", Right::Create, kind.resource_kind(), name)?;
        if let Some(property) = transient.filter(|_| kind != QueueType::Classic) {
            return Err(AmqpError::precondition(format!(
                "invalid property '{property}' for {resource}"
            )));
        }
        // RabbitMQ refuses the arguments of other queue types only for a new queue.
        if matches!(self.as_system().find(name), Ok(Some(_))) {
            arguments.retain(|name, _| !validation::is_unsupported(name, kind));
        }
        validation::check(&arguments, kind, &resource)?;
        if let Some(exchange) = arguments.get("x-dead-letter-exchange").and_then(|it| it.as_str()) {
            self.authorize("create_queue", Right::Read, ResourceKind::Queue, name)?;
            self.authorize("create_queue", Right::Write, ResourceKind::Exchange, exchange)?;
        }
        let owner = self.owner.as_ref().filter(|_| exclusive);
        let owner = owner.map(|owner| (self.session.node().0, owner.registration.id().to_owned()));
        let default_priorities =
            kind == QueueType::Quorum && !arguments.contains_key("x-max-priority");
        Ok(Declaration {
            kind,
            durable,
            auto_delete,
            owner,
            arguments,
            default_priorities,
            limits_ready: kind != QueueType::Stream,
            has_strict_cycles: kind != QueueType::Stream,
            ..Declaration::default()
        })
    }

    /// Checks that a redeclaration is equivalent. For a queue created through another protocol,
    /// only the arguments that the client specifies are compared.
    fn check_equivalent(&self, queue: &Queue, desired: &Declaration) -> Result<(), AmqpError> {
        let (resource, current) =
            (&self.describe_resource(ResourceKind::Queue, &queue.name), &queue.declaration);
        if desired.owner != current.owner {
            return Err(self.locked_error(&queue.name));
        }
        if !current.foreign && !queue.exclusive {
            check_same_property("durable", resource, desired.durable, current.durable)?;
        }
        check_same_property("auto_delete", resource, desired.auto_delete, current.auto_delete)?;
        let has_type = desired.arguments.contains_key(TYPE) || current.arguments.contains_key(TYPE);
        if has_type && !current.foreign
            || desired.kind.resource_kind() != current.kind.resource_kind()
        {
            check_same_property(TYPE, resource, desired.kind.name(), current.kind.name())?;
        }
        if current.foreign && current.kind == QueueType::Stream {
            return Ok(());
        }
        let mut names = validation::compared(current.kind)
            .filter(|name| !current.foreign || desired.arguments.contains_key(name));
        names.try_for_each(|name| {
            check_same_argument(self, &name, resource, &desired.arguments, &current.arguments)
        })
    }

    fn check_queue_limit(&self, name: &str) -> Result<(), AmqpError> {
        match self.limit("max-queues") {
            Some(limit) if self.system.queue_count(self.name())? >= limit => {
                Err(AmqpError::precondition(format_args!(
                    "cannot declare queue '{name}': queue limit in vhost '{}' ({limit}) is reached",
                    self.name
                )))
            }
            Some(_) | None => Ok(()),
        }
    }

    async fn create(&self, name: &str, mut declaration: Declaration) -> Result<(), Error> {
        declaration.policy = self.policies().of_queue(name, declaration.kind).definition;
        let (native, settings) = (self.native(name), declaration.settings(self.name()));
        let (validate_only, if_not_exists) = (false, false);
        if declaration.kind == QueueType::Stream {
            let (topic, partitions, queue) =
                (self.session.stream_topic(self.name(), name), 1, None);
            let native = topic.clone();
            let create = topics::NewTopic {
                topic,
                partitions,
                settings,
                validate_only,
                if_not_exists,
                queue,
            };
            self.session.create_topic(create).await?;
            return self.mark_stream(&native, &declaration).await;
        }
        if let Some(owner) = self.owner.as_ref().filter(|_| declaration.owner.is_some()) {
            let mut queues = owner.queues.lock();
            // Whenever the connection's set of exclusive queues doubles, remove those that no
            // longer exist.
            if queues.len().is_power_of_two() {
                queues.retain(|name| !matches!(self.find(name), Ok(None)));
            }
            queues.insert(name.to_owned());
        }
        // Authorize only a dead-letter exchange named in the client's arguments. One set by a
        // policy needs no permission.
        let argument = |name: &str| declaration.arguments.get(name).and_then(|it| it.as_str());
        let exchange = argument("x-dead-letter-exchange").map(|name| self.native(name));
        let key = argument("x-dead-letter-routing-key");
        let requested = exchange.as_deref().map(|name| Destination::Exchange { name, key });
        let expires = settings.contains_key("expires_ms");
        let create = queues::Create { queue: native, settings, validate_only, if_not_exists };
        self.session.declare_queue(create, requested).await?;
        if expires {
            // Start the timer now. If this fails, the leader finds the queue within seconds.
            let _ = Box::pin(self.session.renew_queue(&self.native(name))).await;
        }
        Ok(())
    }

    async fn redeclare(
        &self,
        queue: &Queue,
        desired: Option<&Declaration>,
    ) -> Result<(u32, u32), Error> {
        match desired {
            Some(desired) if queue.kind == QueueType::Stream && !queue.is_declared() => {
                self.adopt_stream(queue, desired.clone()).await?;
            }
            _ if queue.kind == QueueType::Stream => {}
            Some(_) if !queue.is_declared() && self.session.is_adoptable(queue.id) => {
                self.session.renew_queue(&queue.native).await?;
                self.adopt(queue).await?;
            }
            _ => self.session.renew_queue(&queue.native).await?,
        }
        let counts = self.counts(queue).await?;
        // That has updated the catalog, which may now have another queue of this name.
        match self.as_system().find(&queue.name) {
            Ok(Some(now)) if now.id == queue.id => Ok(counts),
            _ => Err(Error::unknown_topic(&queue.native)),
        }
    }

    pub(super) async fn mark_stream(
        &self,
        topic: &str,
        declaration: &Declaration,
    ) -> Result<(), Error> {
        let (key, value) = (ParameterKey::of_stream(topic), declaration.json());
        self.session.set_parameter(Parameter { key, value }).await
    }

    /// Returns a queue's number of ready messages and of consumers.
    #[boxed]
    pub async fn counts(&self, queue: &Queue) -> Result<(u32, u32), Error> {
        let (messages, consumers) = if queue.kind == QueueType::Stream {
            let topic = self.session.describe_topic(&queue.native).await?;
            let size = topic.partitions.first().and_then(|first| first.size);
            let size = size.ok_or_else(|| Error::unknown_topic(&queue.native))?;
            (size.records, 0)
        } else {
            let described = self.session.describe_queue(&queue.native).await?;
            (described.counts.available, described.counts.consumers)
        };
        Ok((u32::try_from(messages).unwrap_or(u32::MAX), consumers))
    }
}

/// Whether the error means that another client created or deleted the queue after it was looked up.
fn is_race(error: &Error) -> bool {
    matches!(error.kind, Kind::Exists | Kind::NotFound)
}
