//! A sequential model of the successive topics that share one name.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::history::linearizable::Model;
use crate::history::{Answer, Call};

type Settings = BTreeMap<String, String>;

/// The sequential model of one topic name.
pub(super) struct Topics<'a> {
    /// The modeled settings: those that some operation sets.
    pub modelled: BTreeSet<&'a str>,
}

/// The model state for one topic name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    topic: Option<Topic>,
    /// Ids of deleted topics with this name.
    gone: BTreeSet<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Topic {
    /// `None` until a response has revealed the id.
    id: Option<u64>,
    partitions: u32,
    /// The known settings: those set explicitly, and defaults seen in responses.
    settings: Settings,
}

/// An operation on the model, with its response.
#[derive(Debug, Clone)]
pub(super) enum Did<'a> {
    /// Observed whether the topic exists.
    Sees { there: bool },
    /// Created the topic; the response describes it.
    Creates { partitions: u32, settings: &'a Settings, answer: Option<Seen<'a>> },
    /// Altered settings; the response lists all settings.
    Alters { settings: &'a Settings, answer: Option<&'a Settings> },
    /// Deleted the topic, unless a concurrent deletion did so first.
    Deletes { maybe_another: bool },
    /// Described the topic.
    Describes(Seen<'a>),
    /// Raised the partition count; the response has the new count.
    Adds { partitions: u32, answer: Option<u32> },
}

/// A topic as described in a response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seen<'a> {
    id: u64,
    partitions: u32,
    /// Empty if the response has no settings.
    settings: &'a Settings,
}

impl<'a> Did<'a> {
    /// Converts a call; `answer` is `None` if its outcome is unknown. Returns `None` if the call
    /// reveals nothing about topics.
    pub fn of(
        call: &'a Call,
        answer: Option<&'a Answer>,
        another_deletes: impl Fn() -> bool,
    ) -> Option<Self> {
        let seen = answer.and_then(Seen::of);
        match call {
            Call::CreateTopic { partitions, settings, .. } => {
                Some(Self::Creates { partitions: *partitions, settings, answer: seen })
            }
            Call::AlterTopic { settings, .. } => {
                let all = |answer: &'a Answer| {
                    if let Answer::Settings(all) = answer { Some(all) } else { None }
                };
                Some(Self::Alters { settings, answer: answer.and_then(all) })
            }
            Call::DeleteTopic { .. } => {
                Some(Self::Deletes { maybe_another: answer.is_some() && another_deletes() })
            }
            Call::DescribeTopic { .. } => seen.map(Self::Describes),
            Call::AddPartitions { partitions, .. } => {
                let count = |answer: &Answer| {
                    if let Answer::Partitions(count) = answer { Some(*count) } else { None }
                };
                Some(Self::Adds { partitions: *partitions, answer: answer.and_then(count) })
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
            | Call::Amqp(_)
            | Call::Ledger(_)
            | Call::Group { .. }
            | Call::DeleteRecords { .. } => None,
        }
    }
}

impl<'a> Seen<'a> {
    fn of(answer: &'a Answer) -> Option<Self> {
        if let Answer::Topic { id, partitions, settings } = answer {
            return Some(Self { id: *id, partitions: *partitions, settings });
        }
        None
    }
}

impl<'a> Model for Topics<'a> {
    type State = State;
    type Op = Did<'a>;

    fn initial(&self) -> State {
        State::default()
    }

    fn step(&self, state: &State, op: &Did<'a>) -> Option<State> {
        let State { topic, gone } = state;
        let with = |topic: Topic| Some(State { topic: Some(topic), gone: gone.clone() });
        match op {
            Did::Sees { there } => (topic.is_some() == *there).then(|| state.clone()),
            Did::Creates { partitions, settings, answer } => {
                if topic.is_some() {
                    return None;
                }
                // A partition count of 0 means 1.
                let partitions = (*partitions).max(1);
                let made = Topic { id: None, partitions, settings: (*settings).clone() };
                with(match answer {
                    Some(seen) => self.look(made, *seen, gone)?,
                    None => made,
                })
            }
            Did::Alters { settings, answer } => {
                let mut topic = topic.clone()?;
                topic.settings.extend((*settings).clone());
                topic.settings = self.learn(topic.settings, answer.unwrap_or(&Settings::new()))?;
                with(topic)
            }
            Did::Deletes { maybe_another } => match topic {
                Some(topic) => {
                    let gone = gone.iter().copied().chain(topic.id).collect();
                    Some(State { topic: None, gone })
                }
                None => maybe_another.then(|| state.clone()),
            },
            Did::Describes(seen) => with(self.look(topic.clone()?, *seen, gone)?),
            Did::Adds { partitions, answer } => {
                let mut topic = topic.clone()?;
                let fits =
                    topic.partitions <= *partitions && answer.unwrap_or(*partitions) == *partitions;
                topic.partitions = *partitions;
                fits.then_some(topic).and_then(with)
            }
        }
    }

    fn only_looks(&self, op: &Did<'a>) -> bool {
        matches!(op, Did::Sees { .. } | Did::Describes(_))
    }
}

impl Topics<'_> {
    /// Merges a described topic into `topic`; `None` if the two are inconsistent.
    fn look(&self, topic: Topic, seen: Seen<'_>, gone: &BTreeSet<u64>) -> Option<Topic> {
        let fits = topic.id.unwrap_or(seen.id) == seen.id
            && topic.partitions == seen.partitions
            && !gone.contains(&seen.id);
        let settings = self.learn(topic.settings, seen.settings)?;
        fits.then_some(Topic { id: Some(seen.id), settings, ..topic })
    }

    /// Merges reported settings into the known ones, adding defaults not seen before; `None` if
    /// they conflict.
    fn learn(&self, mut known: Settings, all: &Settings) -> Option<Settings> {
        if all.is_empty() {
            return Some(known);
        }
        for key in &self.modelled {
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

impl fmt::Display for State {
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
