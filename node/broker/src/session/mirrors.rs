//! Mirrors of Kafka topics, and the offsets of their consumer groups.

use kontiki_access::{Kind, Right};
use kontiki_base::Error;
use kontiki_groups::offsets::Offset;
use kontiki_log::mirror::{MirrorRange, MirrorReply};
use kontiki_shards::boxed;
use kontiki_state::settings::Cutover;
use kontiki_topics::mirrors::{Mirror, MirrorSpec};

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Creates a mirror, or updates its partitions and settings.
    ///
    /// # Errors
    /// The topic exists and is not a mirror of the source, or the catalog is unavailable.
    #[boxed]
    pub async fn sync_mirror(&self, spec: MirrorSpec) -> Result<(), Error> {
        let (verb, topic) = (Verb::SyncMirror, &spec.topic);
        let detail = || {
            format!(
                "source={:?} partitions={} settings={:?} validate_only={}",
                spec.source, topic.partitions, topic.settings, topic.validate_only
            )
        };
        let mut call = self.caller.start_with(verb, &topic.topic, detail)?;
        for right in [Right::Create, Right::Write] {
            call =
                call.ensure(self.caller.authorize_for(verb, right, Kind::Topic, &topic.topic))?;
        }
        call.finish(self.services.topics.sync_mirror(spec).await)
    }

    /// Returns the first mirrors whose names follow `after`, whether more follow, and the time.
    #[boxed]
    pub async fn list_mirrors(
        &self,
        after: &str,
        with_deleted: bool,
    ) -> Result<(Vec<Mirror>, bool, i64), Error> {
        let call = self.caller.start(Verb::ListMirrors, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Topic]);
        call.finish(self.services.topics.list_mirrors(after, with_deleted, &visible).await)
    }

    /// Appends a range of its source to a mirror. Returns the state of the partition.
    ///
    /// # Errors
    /// The topic is not a mirror of the source, a batch is invalid, or the shard is unavailable.
    pub async fn append_mirror(&self, range: MirrorRange) -> Result<MirrorReply, Error> {
        let (verb, topic) = (Verb::AppendMirror, &range.topic);
        let call = self.caller.start(verb, topic)?;
        // The range chooses offsets and deletes records, which a producer cannot.
        let call =
            call.ensure(self.caller.authorize_for(verb, Right::Alter, Kind::Topic, topic))?;
        call.finish(self.services.log.append_mirror(range).await)
    }

    /// Copies offsets of a group. Returns whether any was lowered to the end of its mirror.
    ///
    /// # Errors
    /// A topic is not a mirror, or a shard is unavailable.
    #[boxed]
    pub async fn copy_offsets(
        &self,
        group: &str,
        time_ms: i64,
        offsets: Vec<Offset>,
    ) -> Result<bool, Error> {
        let verb = Verb::CopyOffsets;
        let call = self.caller.start(verb, group)?;
        let may_alter =
            |it: &Offset| self.caller.authorize_for(verb, Right::Alter, Kind::Topic, &it.topic);
        let call = call.ensure(offsets.iter().try_for_each(may_alter))?;
        call.finish(self.services.groups.copy_offsets(group, time_ms, offsets).await)
    }

    /// Makes a mirror an ordinary topic.
    ///
    /// # Errors
    /// The topic was never a mirror, or the catalog or a partition is unavailable.
    #[boxed]
    pub async fn promote_mirror(&self, topic: &str, cutover: Option<Cutover>) -> Result<(), Error> {
        let verb = Verb::PromoteMirror;
        let call = self.caller.start(verb, topic)?;
        let call =
            call.ensure(self.caller.authorize_for(verb, Right::Write, Kind::Topic, topic))?;
        call.finish(self.services.topics.promote_mirror(topic, cutover).await)
    }
}
