//! Moves a paused feed past one record that its queue refuses.
//!
//! A copier stores the record's offset as its position before it reports the pause. The skip
//! advances the position by one, on the condition that it still has that value. The record is
//! therefore either copied or skipped, and no other record is affected.

use std::time::Duration;

use kontiki_base::discards::Reason;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::boxed;
use kontiki_shards::wire::Positions;
use kontiki_state::Rejection;
use kontiki_state::partition::PositionKey;
use kontiki_state::partition::transaction::AdvancePosition;
use kontiki_transactions::unit::{Unit, UnitWrite};

use crate::Feeds;
use crate::copier::UNIT_TIMEOUT;

/// Returns the end of the reason for a pause at a record that can be skipped.
pub(super) fn hint(feed: &str, topic: &str, partition: u32, offset: u64) -> String {
    format!(
        "; to omit the record, run `kontiki subscription skip {feed} --topic {topic} --partition \
         {partition} --offset {offset}`"
    )
}

impl Feeds {
    /// Omits the record at which a feed is paused because its queue refuses that record.
    ///
    /// # Errors
    /// The feed does not exist, it is not paused at this record, or a shard is unavailable.
    #[boxed]
    pub async fn skip(
        &self,
        name: &str,
        topic: &str,
        partition: u32,
        offset: u64,
    ) -> Result<(), Error> {
        let deadline = self.node.default_deadline();
        self.node.ensure_current_catalog(deadline).await?;
        let found = self.node.catalog.read(|it| it.subscription_named(name).map(|row| row.id));
        let subscription = found.ok_or_else(|| Rejection::UnknownSubscription(name.to_owned()))?;
        let not_paused = || {
            let detail = format!(
                "subscription {name:?} is not paused at an invalid record at offset {offset} of \
                 partition {partition} of {topic:?}; this request skipped nothing: run `kontiki \
                 subscription describe {name}`"
            );
            Error::new(Kind::Conflict, Code::POSITION_CHANGED, detail)
        };
        // The caller may not be allowed to know whether the topic exists.
        let location = self.node.catalog.locate(topic, partition).map_err(|_| not_paused())?;
        let partitions = vec![location.partition.0];
        let request = Positions { subscription: subscription.0, partitions };
        let (reasons, _) = self.pause_reasons(location.shard, request, deadline).await?;
        let expected = hint(name, topic, partition, offset);
        if !reasons.iter().any(|reason| reason.ends_with(&expected)) {
            return Err(not_paused());
        }
        let key = PositionKey { partition: location.partition, subscription };
        let advance =
            AdvancePosition { key, expected: Some(offset), offset: offset + 1, skipped: None };
        let writes = vec![UnitWrite::Position { shard: location.shard, advance }];
        let longest = Duration::from_millis(self.node.options.transactions.timeout_ms_max);
        let unit = Unit { writes, timeout: Some(UNIT_TIMEOUT.min(longest)), ..Unit::default() };
        match self.transactions.commit_unit(unit).await {
            Ok(_) => {
                self.node.discards.count(Reason::FeedSkipped, 1);
                Ok(())
            }
            Err(error) if error.code == Code::POSITION_CHANGED => Err(not_paused()),
            Err(error) => Err(error),
        }
    }
}
