//! The AMQP view of queues and streams, read from this node's copy of the catalog.

use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::queues::QueueInfo;
use kontiki_broker::topics::adoption;
use kontiki_broker::{Code, Component, Error, Kind, host};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::settings::{DELIVERY_LIMIT, arguments_of};
use super::{AmqpError, Arguments, VirtualHost};

/// The metadata key under which a queue, exchange or binding stores the properties that an AMQP
/// client declared it with.
pub(super) const DECLARATION_LABEL: &str = adoption::LABEL;
/// Number of entries to request at a time when listing resources from the catalog.
pub(super) const PAGE_SIZE: u32 = 1_000;

/// The value of `x-queue-type`. All types are replicated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum QueueType {
    /// A classic queue, stored as an ordinary Kontiki queue.
    #[default]
    Classic,
    /// A quorum queue, stored as a Kontiki queue with a default delivery limit.
    Quorum,
    /// An AMQP stream, stored as a topic with one partition.
    Stream,
}

impl QueueType {
    /// Returns the name used in `x-queue-type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Quorum => "quorum",
            Self::Stream => "stream",
        }
    }

    /// Returns the resource kind that access rules use for this type.
    pub(super) fn resource_kind(self) -> ResourceKind {
        if self == Self::Stream { ResourceKind::Topic } else { ResourceKind::Queue }
    }
}

/// A client's queue declaration. It is persisted, so fields may only be added.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Declaration {
    pub(super) kind: QueueType,
    pub(super) durable: bool,
    pub(super) auto_delete: bool,
    /// For an exclusive queue: the node id and connection id of its owner.
    pub(super) owner: Option<(u32, String)>,
    pub(super) arguments: Arguments,
    /// The definition of the RabbitMQ policy that was last applied to this queue.
    pub(super) policy: Arguments,
    /// For a stream that was created from an export: the topic settings that its first policy must
    /// not change, because an operator had overridden that policy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) overridden: Vec<String>,
    /// For an existing topic that a client has declared as a stream: the end of each partition at
    /// that time. Its policy does not lower its retention until those records are gone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) spared_to: Vec<u64>,
    /// Whether this quorum queue supports message priorities even without `x-max-priority`. False
    /// if an earlier release declared it without them.
    pub(super) default_priorities: bool,
    /// Whether the queue's length and size limits ignore unacknowledged deliveries, as in RabbitMQ.
    /// A queue from an earlier release switches to this when policies are applied.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) limits_ready: bool,
    /// Whether only a rejection allows a dead-letter cycle, as in RabbitMQ. False if an earlier
    /// release declared the queue without this rule, so that an upgrade drops nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_strict_cycles: bool,
    /// Whether a file of definitions states the arguments, so that it can also remove them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_from_file: bool,
    /// The arguments of the client's declaration that the file has replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) client_arguments: Option<Arguments>,
    /// Set if the queue is `foreign` and follows policies; see [`adoption`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) adopted: Option<Arguments>,
    /// Whether the queue was created through a protocol other than AMQP. Its arguments are then
    /// derived from its own settings.
    #[serde(skip)]
    pub(super) foreign: bool,
}

impl Declaration {
    pub(super) fn json(&self) -> String {
        serde_json::to_string(self).expect("all map keys are strings")
    }

    fn foreign(kind: QueueType) -> Self {
        Self { kind, durable: true, foreign: true, ..Self::default() }
    }
}

/// A queue or a stream.
#[derive(Debug, Clone)]
pub struct Queue {
    /// The queue's name in the virtual host.
    pub name: String,
    /// The cluster-wide name of the Kontiki queue or topic that backs this AMQP queue or stream.
    pub native: String,
    /// Unique id, never reused even for the same name.
    pub id: u64,
    /// The queue type.
    pub kind: QueueType,
    /// The declared `durable` flag. The queue is persisted regardless.
    pub durable: bool,
    /// Whether the queue belongs to one connection.
    pub exclusive: bool,
    /// Whether the queue is deleted when its last consumer is canceled.
    pub auto_delete: bool,
    /// The highest message priority.
    pub priority_max: u8,
    /// Acknowledgement timeout, if set by an argument or a policy.
    pub consumer_timeout_ms: Option<u64>,
    pub(super) declaration: Declaration,
}

impl Queue {
    fn new(native: String, id: u64, priority_max: u8, declaration: Declaration) -> Self {
        Self {
            name: host::local(&native).to_owned(),
            native,
            id,
            kind: declaration.kind,
            durable: declaration.durable,
            exclusive: declaration.owner.is_some(),
            auto_delete: declaration.auto_delete,
            priority_max,
            consumer_timeout_ms: declaration.value("consumer-timeout").and_then(Value::as_u64),
            declaration,
        }
    }

    fn from_info(QueueInfo { name, id, settings, .. }: QueueInfo) -> Self {
        let label = settings.labels.get(DECLARATION_LABEL);
        let declared = label.and_then(|json| serde_json::from_str::<Declaration>(json).ok());
        let declared = declared.filter(|declared| declared.kind != QueueType::Stream);
        let declaration = match declared {
            Some(declared) if declared.adopted.is_none() => declared,
            other => {
                let Declaration { policy, adopted, .. } = other.unwrap_or_default();
                let own = adoption::own_settings(&settings);
                Declaration {
                    auto_delete: settings.auto_delete,
                    arguments: arguments_of(own.as_ref().unwrap_or(&settings)),
                    policy,
                    adopted,
                    ..Declaration::foreign(QueueType::Classic)
                }
            }
        };
        Self::new(name, id, settings.priority_max, declaration)
    }

    /// Returns the queue arguments.
    pub fn arguments(&self) -> &Arguments {
        &self.declaration.arguments
    }

    /// Returns the delivery limit that applies to a quorum queue; negative: unlimited.
    pub fn delivery_limit(&self) -> Option<i64> {
        let limit = self.declaration.value("delivery-limit").and_then(Value::as_i64);
        (self.kind == QueueType::Quorum).then_some(limit.unwrap_or(DELIVERY_LIMIT))
    }

    /// Whether the queue was declared over AMQP or the management API. Policies apply only to such
    /// queues.
    pub fn is_declared(&self) -> bool {
        !self.declaration.foreign || self.declaration.adopted.is_some()
    }
}

impl VirtualHost {
    /// Looks up a queue that this client may use.
    ///
    /// # Errors
    /// The queue does not exist, the client has no permission for it, or it is exclusive to another
    /// connection.
    pub fn queue(&self, name: &str) -> Result<Queue, AmqpError> {
        let queue = self.inspect_queue(name)?;
        if queue.exclusive && !self.owns(&queue) {
            let locked_queue = Some(name.to_owned());
            return Err(AmqpError { locked_queue, ..self.locked_error(name) });
        }
        Ok(queue)
    }

    /// Looks up a queue, even if it is exclusive to another connection.
    pub fn inspect_queue(&self, name: &str) -> Result<Queue, AmqpError> {
        let found = self.find(name).map_err(|error| self.queue_error(name, error))?;
        found.ok_or_else(|| self.not_found(ResourceKind::Queue, name))
    }

    /// Checks the permission to read a queue or stream.
    pub(crate) fn check_read(&self, name: &str) -> Result<(), AmqpError> {
        let is_stream =
            self.system.stream_id(&self.system.stream_topic(&self.name, name)).is_some();
        self.authorize(
            "receive",
            Right::Read,
            if is_stream { ResourceKind::Topic } else { ResourceKind::Queue },
            name,
        )
    }

    /// Lists the names of the queues and declared streams visible to the client, in order and page
    /// by page. A page fails if the node is not ready.
    pub fn queue_names(&self) -> impl Iterator<Item = Result<Vec<String>, Error>> + Send + use<> {
        let (host, mut after) = (self.clone(), String::new());
        std::iter::from_fn(move || {
            let page = host.session.queue_names(&host.name, &after, PAGE_SIZE as usize);
            if let Ok(names) = &page {
                after.clone_from(names.last()?);
            }
            Some(page)
        })
    }

    /// Lists the queues and streams of [`queue_names`](Self::queue_names).
    pub fn queues(&self) -> impl Iterator<Item = Result<Queue, Error>> + Send + use<> {
        let host = self.clone();
        self.queue_names().flat_map(move |page| match page {
            Ok(names) => Vec::from_iter(names.iter().filter_map(|it| host.find(it).transpose())),
            Err(error) => vec![Err(error)],
        })
    }

    /// Lists the declared streams visible to the client.
    pub fn streams(&self) -> Vec<Queue> {
        let declared = self.session.parameters(Component::Stream, Some(self.name()));
        declared.iter().filter_map(|it| self.stream(&it.key.name)).collect()
    }

    /// Looks up a queue or stream that may not exist.
    pub fn find(&self, name: &str) -> Result<Option<Queue>, Error> {
        if let Some(stream) = self.stream(name) {
            return Ok(Some(stream));
        }
        let native = self.native(name);
        match self.session.queue_info(&native) {
            Ok(info) => Ok(Some(Queue::from_info(info))),
            Err(error) if error.kind == Kind::NotFound => Ok(None),
            Err(error) if error.code == Code::NOT_A_QUEUE => {
                self.session.authorize(
                    "describe_topic",
                    Right::Describe,
                    ResourceKind::Topic,
                    &native,
                )?;
                Ok(self.stream(name))
            }
            Err(error) => Err(error),
        }
    }

    fn stream(&self, name: &str) -> Option<Queue> {
        let native = self.session.stream_topic(&self.name, name);
        let id = self.session.stream_id(&native)?;
        let declared = serde_json::from_value(self.parameter(Component::Stream, name));
        let declaration = declared.unwrap_or_else(|_| Declaration::foreign(QueueType::Stream));
        Some(Queue::new(native, id, 0, declaration))
    }

    pub(super) fn owns(&self, queue: &Queue) -> bool {
        let ids = self.owner.as_ref().zip(queue.declaration.owner.as_ref());
        ids.is_some_and(|(owner, (_, id))| owner.registration.id() == id)
    }

    pub(super) fn locked_error(&self, name: &str) -> AmqpError {
        let reason = format!(
            "cannot obtain exclusive access to locked {}. It could be originally declared on \
             another connection or the exclusive property value does not match that of the \
             original declaration.",
            self.describe_resource(ResourceKind::Queue, name)
        );
        AmqpError::new(AmqpError::RESOURCE_LOCKED, reason)
    }
}
