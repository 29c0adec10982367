//! Queues and streams as AMQP sees them, from this node's copy of the catalog.

use kontiki_broker::access::{Kind as Thing, Right};
use kontiki_broker::queues::QueueInfo;
use kontiki_broker::{Code, Component, Error, Kind, host};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::settings::arguments_of;
use super::{Arguments, Refusal, VirtualHost};

/// The label in which a queue, exchange or binding keeps its declaration.
pub(super) const DECLARED: &str = "amqp.declared";
/// Names that are read from the catalog at a time.
pub(super) const PAGE: u32 = 1_000;

/// `x-queue-type`. All of them are replicated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum QueueType {
    /// A queue.
    #[default]
    Classic,
    /// A queue with a delivery limit by default.
    Quorum,
    /// The first partition of a topic.
    Stream,
}

impl QueueType {
    /// Its name in arguments.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Quorum => "quorum",
            Self::Stream => "stream",
        }
    }

    /// What rules call it.
    pub(super) fn thing(self) -> Thing {
        if self == Self::Stream { Thing::Topic } else { Thing::Queue }
    }
}

/// What a client declared. It is stored: fields are only ever added.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Declaration {
    pub(super) kind: QueueType,
    pub(super) durable: bool,
    pub(super) auto_delete: bool,
    /// Of an exclusive queue: the node and the id of its connection.
    pub(super) owner: Option<(u32, String)>,
    pub(super) arguments: Arguments,
    /// The definition of the policies that the settings follow.
    pub(super) policy: Arguments,
    /// A quorum queue that has priorities without `x-max-priority`. Those from before the feature
    /// level for it have none.
    pub(super) default_priorities: bool,
    /// Its limits count as in RabbitMQ. A queue from before the feature level for that follows
    /// when the cluster reaches it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) limits_ready: bool,
    /// Nothing was declared: another protocol has created the queue.
    #[serde(skip)]
    pub(super) foreign: bool,
}

impl Declaration {
    pub(super) fn json(&self) -> String {
        serde_json::to_string(self).expect("all keys are texts")
    }

    fn foreign(kind: QueueType) -> Self {
        Self { kind, durable: true, foreign: true, ..Self::default() }
    }
}

/// A queue or a stream.
#[derive(Debug, Clone)]
pub struct Queue {
    /// Its name in the virtual host.
    pub name: String,
    /// The name of the native queue or topic.
    pub native: String,
    /// Never used again, even for the same name.
    pub id: u64,
    /// Its type.
    pub kind: QueueType,
    /// As declared. It is stored either way.
    pub durable: bool,
    /// It belongs to one connection.
    pub exclusive: bool,
    /// It is deleted when its last consumer has left.
    pub auto_delete: bool,
    /// The highest priority.
    pub priority_max: u8,
    /// How long a delivery may stay unacknowledged, where the queue says so.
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

    fn of(QueueInfo { name, id, settings, .. }: QueueInfo) -> Self {
        let label = settings.labels.get(DECLARED);
        let declared = label.and_then(|json| serde_json::from_str::<Declaration>(json).ok());
        let declared = declared.filter(|declared| declared.kind != QueueType::Stream);
        let declaration = declared.unwrap_or_else(|| Declaration {
            auto_delete: settings.auto_delete,
            arguments: arguments_of(&settings),
            ..Declaration::foreign(QueueType::Classic)
        });
        Self::new(name, id, settings.priority_max, declaration)
    }

    /// Its arguments.
    #[must_use]
    pub fn arguments(&self) -> &Arguments {
        &self.declaration.arguments
    }

    /// Whether it was created over AMQP or the management API. Only those follow policies.
    #[must_use]
    pub fn is_declared(&self) -> bool {
        !self.declaration.foreign
    }
}

impl VirtualHost {
    /// A queue that this client may use.
    ///
    /// # Errors
    /// There is none of that name, the client has no right to it, or it is another connection's.
    pub fn queue(&self, name: &str) -> Result<Queue, Refusal> {
        let queue = self.inspect_queue(name)?;
        if queue.exclusive && !self.owns(&queue) {
            return Err(self.locked(name));
        }
        Ok(queue)
    }

    /// A queue, even if it is another connection's.
    ///
    /// # Errors
    /// There is none of that name, or the client has no right to it.
    pub fn inspect_queue(&self, name: &str) -> Result<Queue, Refusal> {
        let found = self.find(name).map_err(|error| self.queue_refusal(name, error))?;
        found.ok_or_else(|| self.not_found(Thing::Queue, name))
    }

    /// Checks the right to read a queue or stream.
    pub(crate) fn check_read(&self, name: &str) -> Result<(), Refusal> {
        let is_stream = self.system.stream_id(&self.native(name)).is_some();
        self.may("receive", Right::Read, if is_stream { Thing::Topic } else { Thing::Queue }, name)
    }

    /// The queues and declared streams that the client may see, by name.
    ///
    /// # Errors
    /// The node isn't ready.
    pub fn queues(&self) -> Result<Vec<Queue>, Refusal> {
        let mut all = self.streams();
        let mut after = String::new();
        loop {
            let page = self.session.queue_infos(&self.prefix(), &after, PAGE)?;
            let Some(last) = page.last() else { break };
            after.clone_from(&last.name);
            all.extend(page.into_iter().filter(|info| self.has(&info.name)).map(Queue::of));
        }
        all.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(all)
    }

    pub(super) fn streams(&self) -> Vec<Queue> {
        let declared = self.session.parameters(Component::Stream, Some(self.name()));
        declared.iter().filter_map(|it| self.stream(&it.key.name)).collect()
    }

    pub(super) fn find(&self, name: &str) -> Result<Option<Queue>, Error> {
        if let Some(stream) = self.stream(name) {
            return Ok(Some(stream));
        }
        let native = self.native(name);
        match self.session.queue_info(&native) {
            Ok(info) => Ok(Some(Queue::of(info))),
            Err(error) if error.kind == Kind::NotFound => Ok(None),
            Err(error) if error.code == Code::NOT_A_QUEUE => {
                self.session.authorize("describe_topic", Right::Describe, Thing::Topic, &native)?;
                Ok(self.stream(name))
            }
            Err(error) => Err(error),
        }
    }

    fn stream(&self, name: &str) -> Option<Queue> {
        let native = self.native(name);
        let id = self.session.stream_id(&native)?;
        let declared = serde_json::from_value(self.parameter(Component::Stream, name));
        let declaration = declared.unwrap_or_else(|_| Declaration::foreign(QueueType::Stream));
        Some(Queue::new(native, id, 0, declaration))
    }

    pub(super) fn owns(&self, queue: &Queue) -> bool {
        let ids = self.owner.as_ref().zip(queue.declaration.owner.as_ref());
        ids.is_some_and(|(owner, (_, id))| owner.id == *id)
    }

    pub(super) fn locked(&self, name: &str) -> Refusal {
        let reason = format!(
            "cannot obtain exclusive access to locked {}. It could be originally declared on \
             another connection or the exclusive property value does not match that of the \
             original declaration.",
            self.thing(Thing::Queue, name)
        );
        Refusal::new(Refusal::RESOURCE_LOCKED, reason)
    }
}
