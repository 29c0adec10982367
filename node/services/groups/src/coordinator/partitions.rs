//! Sets of partitions.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::group::TopicPartition;
use kontiki_storage::id::TopicId;
use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::encode::{Encoder, Error as EncodeError, Write};
use minicbor::{Decode, Encode};

/// A set of topic partitions. Encoded as a map from topic id to partition numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partitions(pub BTreeSet<TopicPartition>);

impl Partitions {
    /// Returns the partition numbers, grouped by topic.
    pub fn by_topic(&self) -> BTreeMap<TopicId, Vec<u32>> {
        let mut topics: BTreeMap<TopicId, Vec<u32>> = BTreeMap::new();
        for at in &self.0 {
            topics.entry(at.topic).or_default().push(at.partition);
        }
        topics
    }
}

impl FromIterator<TopicPartition> for Partitions {
    fn from_iter<I: IntoIterator<Item = TopicPartition>>(partitions: I) -> Self {
        Self(partitions.into_iter().collect())
    }
}

impl<C> Encode<C> for Partitions {
    fn encode<W: Write>(
        &self,
        e: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), EncodeError<W::Error>> {
        let topics: BTreeMap<u64, Vec<u32>> =
            self.by_topic().into_iter().map(|(topic, numbers)| (topic.0, numbers)).collect();
        topics.encode(e, context)
    }
}

impl<'b, C> Decode<'b, C> for Partitions {
    fn decode(d: &mut Decoder<'b>, context: &mut C) -> Result<Self, DecodeError> {
        let topics = BTreeMap::<u64, Vec<u32>>::decode(d, context)?;
        let each = topics.into_iter().flat_map(|(topic, numbers)| {
            let at = move |partition| TopicPartition { topic: TopicId(topic), partition };
            numbers.into_iter().map(at)
        });
        Ok(each.collect())
    }
}

/// The partitions assigned to a consumer group member, each with the group epoch of its assignment.
/// Offset commits from an earlier epoch are invalid for that partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OwnedPartitions(pub(crate) BTreeMap<TopicPartition, u32>);

impl OwnedPartitions {
    pub(crate) fn partitions(&self) -> Partitions {
        self.0.keys().copied().collect()
    }
}

impl<C> Encode<C> for OwnedPartitions {
    fn encode<W: Write>(
        &self,
        e: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), EncodeError<W::Error>> {
        let mut since: BTreeMap<u32, Partitions> = BTreeMap::new();
        for (at, epoch) in &self.0 {
            since.entry(*epoch).or_default().0.insert(*at);
        }
        since.encode(e, context)
    }
}

impl<'b, C> Decode<'b, C> for OwnedPartitions {
    fn decode(d: &mut Decoder<'b>, context: &mut C) -> Result<Self, DecodeError> {
        let since = BTreeMap::<u32, Partitions>::decode(d, context)?;
        let each = since
            .into_iter()
            .flat_map(|(epoch, partitions)| partitions.0.into_iter().map(move |at| (at, epoch)));
        Ok(Self(each.collect()))
    }
}
