//! Rewords errors to say "topic" or "queue". The catalog stores both as topics, so its rejections
//! cannot distinguish them. Only the text changes, never the kind or the code.

use std::fmt;

use kontiki_base::{Code, Error, Kind};
use kontiki_state::Rejection;
use kontiki_state::catalog::Topic;
use kontiki_storage::id::{PartitionId, TopicId};

/// Whether an error is about a topic or a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entity {
    Topic,
    Queue,
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Topic => "topic",
            Self::Queue => "queue",
        })
    }
}

impl Entity {
    pub(crate) fn new(is_queue: bool) -> Self {
        if is_queue { Self::Queue } else { Self::Topic }
    }

    pub(crate) fn of(topic: &Topic) -> Self {
        Self::new(topic.queue.is_some())
    }

    /// Adds the topic's or queue's name to an error that has only an id.
    pub(crate) fn named(self, name: &str, error: Error) -> Error {
        let deleted = [
            Rejection::UnknownTopic { topic: TopicId(0) }.code(),
            Rejection::PartitionDeleted { partition: PartitionId(0) }.code(),
        ];
        let is_deleted = deleted.iter().any(|code| error.code == Code((*code).into()));
        if error.kind == Kind::NotFound && is_deleted {
            return self.relabel(Error::unknown_topic(name));
        }
        error.about(format_args!("{self} {name}"))
    }

    /// Replaces "topic" at the start of an error's text with "queue" if the error is about a queue.
    pub(crate) fn relabel(self, mut error: Error) -> Error {
        if let Some(rest) = error.detail.strip_prefix("topic ") {
            error.detail = format!("{self} {rest}");
        }
        error
    }

    /// Rewords a name conflict to say whether a topic or a queue (`owner`, if known) has the name.
    pub(crate) fn name_in_use(self, name: &str, owner: Option<Self>, error: Error) -> Error {
        let detail = match owner {
            Some(owner) if owner == self => return self.relabel(error),
            Some(owner) => format!(
                "{owner} {name} exists, and a {self} cannot have the same name: choose another name"
            ),
            None => format!("a topic or queue named {name} exists: choose another name"),
        };
        Error { detail, ..error }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_state::rejection::TopicNameFault;

    use super::*;

    #[test]
    fn errors_name_the_topic_or_queue() {
        let (topic, partition) = (TopicId(4), PartitionId(4));
        for deleted in
            [Rejection::UnknownTopic { topic }, Rejection::PartitionDeleted { partition }]
        {
            assert_eq!(Entity::Topic.named("a", deleted.clone().into()), Error::unknown_topic("a"));
            let error = Entity::Queue.named("a", deleted.into());
            assert_eq!(error.code, Code::UNKNOWN_TOPIC);
            assert!(error.detail.starts_with("queue a does not exist"), "{error}");
        }
        let falls = Rejection::PartitionCountDecrease { topic, partitions: 2, requested: 1 };
        let error = Entity::Topic.named("a", falls.into());
        assert_eq!(error.kind, Kind::Invalid);
        assert!(error.detail.starts_with("topic a: "), "{error}");
        let changed = Rejection::SettingsChanged { topic, expected: 1, current: 2 };
        let error = Entity::Queue.named("a", changed.into());
        assert!(error.detail.starts_with("queue a: "), "{error}");
        assert!(!error.detail.contains("topic"), "{error}");
    }

    #[test]
    fn rejected_queue_names_are_not_called_topic_names() {
        let name = || "a.b".to_owned();
        for rejection in [
            Rejection::InvalidTopicName { name: name(), fault: TopicNameFault::Character },
            Rejection::TopicNameCollision { name: name(), other: "a_b".to_owned() },
            Rejection::TopicExists { name: name(), topic: TopicId(4) },
        ] {
            let error = Entity::Queue.relabel(rejection.into());
            assert!(error.detail.contains("queue") && !error.detail.contains("topic"), "{error}");
        }
    }
}
