//! A sequential model of the successive topics that share one name.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::history::linearizable::Model;
use crate::history::{Call, OpResponse};

type Settings = BTreeMap<String, String>;

/// The sequential model of one topic name.
pub(super) struct TopicModel<'a> {
    /// Names of the topic settings that the model tracks. These are the ones that at least one
    /// client call sets.
    pub modeled: BTreeSet<&'a str>,
}

/// The model state for one topic name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct TopicState {
    topic: Option<Topic>,
    /// Ids of deleted topics with this name.
    deleted_ids: BTreeSet<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Topic {
    /// The topic's id; `None` until a response has revealed it.
    id: Option<u64>,
    partitions: u32,
    /// The topic settings whose values are known, because a client set them or a response reported
    /// them.
    settings: Settings,
}

/// An operation on the model, with its response.
#[derive(Debug, Clone)]
pub(super) enum TopicOp<'a> {
    /// A call whose result shows whether the topic exists.
    Exists { exists: bool },
    /// A call that creates the topic. Its response describes the new topic.
    Create { partitions: u32, settings: &'a Settings, response: Option<TopicView<'a>> },
    /// A call that changes the topic's settings. Its response lists all settings.
    Alter { settings: &'a Settings, response: Option<&'a Settings> },
    /// A call that deletes the topic. With `concurrent_delete`, another call may have deleted it
    /// first.
    Delete { concurrent_delete: bool },
    /// A call that describes the topic, with its response.
    Describe(TopicView<'a>),
    /// A call that raises the topic's partition count. Its response has the new count.
    AddPartitions { partitions: u32, response: Option<u32> },
}

/// A topic as described in a response.
#[derive(Debug, Clone, Copy)]
pub(super) struct TopicView<'a> {
    id: u64,
    partitions: u32,
    /// The topic's settings; empty if the response did not include them.
    settings: &'a Settings,
}

impl<'a> TopicOp<'a> {
    /// Converts a recorded client call into an operation of the topic model, or `None` if it
    /// reveals nothing about topics. `response` is `None` if the call's outcome is unknown.
    pub fn of(
        call: &'a Call,
        response: Option<&'a OpResponse>,
        has_concurrent_delete: impl Fn() -> bool,
    ) -> Option<Self> {
        let seen = response.and_then(TopicView::of);
        match call {
            Call::CreateTopic { partitions, settings, .. } => {
                Some(Self::Create { partitions: *partitions, settings, response: seen })
            }
            Call::AlterTopic { settings, .. } => {
                let all = |response: &'a OpResponse| {
                    if let OpResponse::Settings(all) = response { Some(all) } else { None }
                };
                Some(Self::Alter { settings, response: response.and_then(all) })
            }
            Call::DeleteTopic { .. } => Some(Self::Delete {
                concurrent_delete: response.is_some() && has_concurrent_delete(),
            }),
            Call::DescribeTopic { .. } => seen.map(Self::Describe),
            Call::AddPartitions { partitions, .. } => {
                let count = |response: &OpResponse| {
                    if let OpResponse::Partitions(count) = response { Some(*count) } else { None }
                };
                Some(Self::AddPartitions {
                    partitions: *partitions,
                    response: response.and_then(count),
                })
            }
            Call::Produce { .. }
            | Call::Fetch { .. }
            | Call::Earliest { .. }
            | Call::Latest { .. }
            | Call::Send { .. }
            | Call::Receive { .. }
            | Call::Settle { .. }
            | Call::Publish { .. }
            | Call::StartRedrive { .. }
            | Call::ListRedrives { .. }
            | Call::Bind { .. }
            | Call::Unbind { .. }
            | Call::Subscribe { .. }
            | Call::Follow
            | Call::Unsubscribe { .. }
            | Call::Count { .. }
            | Call::Kafka(_)
            | Call::Amqp(_)
            | Call::Consumer(_)
            | Call::Ledger(_)
            | Call::Compaction(_)
            | Call::Unit(_)
            | Call::Events(_)
            | Call::Schemas(_)
            | Call::Group { .. }
            | Call::DeleteRecords { .. } => None,
        }
    }
}

impl<'a> TopicView<'a> {
    fn of(response: &'a OpResponse) -> Option<Self> {
        if let OpResponse::Topic { id, partitions, settings } = response {
            return Some(Self { id: *id, partitions: *partitions, settings });
        }
        None
    }
}

impl<'a> Model for TopicModel<'a> {
    type State = TopicState;
    type Op = TopicOp<'a>;

    fn initial(&self) -> TopicState {
        TopicState::default()
    }

    fn step(&self, state: &TopicState, op: &TopicOp<'a>) -> Option<TopicState> {
        let TopicState { topic, deleted_ids } = state;
        let with = |topic: Topic| {
            Some(TopicState { topic: Some(topic), deleted_ids: deleted_ids.clone() })
        };
        match op {
            TopicOp::Exists { exists } => (topic.is_some() == *exists).then(|| state.clone()),
            TopicOp::Create { partitions, settings, response } => {
                if topic.is_some() {
                    return None;
                }
                // A partition count of 0 means 1.
                let partitions = (*partitions).max(1);
                let created = Topic { id: None, partitions, settings: (*settings).clone() };
                with(match response {
                    Some(seen) => self.merge_view(created, *seen, deleted_ids)?,
                    None => created,
                })
            }
            TopicOp::Alter { settings, response } => {
                let mut topic = topic.clone()?;
                topic.settings.extend((*settings).clone());
                topic.settings =
                    self.merge_settings(topic.settings, response.unwrap_or(&Settings::new()))?;
                with(topic)
            }
            TopicOp::Delete { concurrent_delete } => match topic {
                Some(topic) => {
                    let deleted_ids = deleted_ids.iter().copied().chain(topic.id).collect();
                    Some(TopicState { topic: None, deleted_ids })
                }
                None => concurrent_delete.then(|| state.clone()),
            },
            TopicOp::Describe(seen) => with(self.merge_view(topic.clone()?, *seen, deleted_ids)?),
            TopicOp::AddPartitions { partitions, response } => {
                let mut topic = topic.clone()?;
                let is_consistent = topic.partitions <= *partitions
                    && response.unwrap_or(*partitions) == *partitions;
                topic.partitions = *partitions;
                is_consistent.then_some(topic).and_then(with)
            }
        }
    }

    fn is_read_only(&self, op: &TopicOp<'a>) -> bool {
        matches!(op, TopicOp::Exists { .. } | TopicOp::Describe(_))
    }
}

impl TopicModel<'_> {
    /// Merges the result of a DescribeTopic call into the modeled `topic`; `None` if the two are
    /// inconsistent.
    fn merge_view(
        &self,
        topic: Topic,
        seen: TopicView<'_>,
        deleted_ids: &BTreeSet<u64>,
    ) -> Option<Topic> {
        let is_consistent = topic.id.unwrap_or(seen.id) == seen.id
            && topic.partitions == seen.partitions
            && !deleted_ids.contains(&seen.id);
        let settings = self.merge_settings(topic.settings, seen.settings)?;
        is_consistent.then_some(Topic { id: Some(seen.id), settings, ..topic })
    }

    /// Adds the settings that a response reported (`all`) to the `known` ones. Returns `None` if
    /// the two disagree.
    fn merge_settings(&self, mut known: Settings, all: &Settings) -> Option<Settings> {
        if all.is_empty() {
            return Some(known);
        }
        for key in &self.modeled {
            match (known.get(*key), all.get(*key)) {
                (Some(known), seen) if Some(known) != seen => return None,
                (None, Some(seen)) => {
                    known.insert((*key).to_owned(), seen.clone());
                }
                (Some(_) | None, _) => {}
            }
        }
        Some(known)
    }
}

impl fmt::Display for TopicState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(Topic { id, partitions, settings }) = &self.topic else {
            return f.write_str("no topic");
        };
        match id {
            Some(id) => write!(f, "topic {id}")?,
            None => f.write_str("a topic with unknown id")?,
        }
        write!(f, " with {partitions} partitions and settings {settings:?}")
    }
}
