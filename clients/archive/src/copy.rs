//! Copies the shards from the cluster to a backup, except the parts that are stored already.
//!
//! A node that restarts loses its copies. The backup then continues with a new [`Cut`], and
//! compares every shard with it again, so that all of them show its point in time.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::v1;

use crate::base::Base;
use crate::create::Purpose;
use crate::cut::{self, Cut};
use crate::draft::Draft;
use crate::file::checksum;
use crate::layout::Layout;
use crate::manifest::ShardFiles;
use crate::writer::ShardWriter;
use crate::{Error, SHARD_CONCURRENCY};

/// Maximum number of consecutive retries of a shard's read stream that make no progress.
const RETRIES_MAX: u32 = 5;
/// Maximum number of consecutive cuts without progress, in addition to one for each node.
const STALLED_CUTS_MAX: usize = 5;
/// Maximum number of cuts. New records could otherwise count as progress forever.
const CUTS_MAX: usize = 200;
/// Maximum wait for a new cut. A standby's link must report an outage, and tries again by itself.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
const STANDBY_OUTAGE_MAX: Duration = Duration::from_secs(30);

/// The choices for one backup.
pub(crate) struct Plan {
    pub base: Option<Base>,
    /// Whether the base provides only its key ranges, and no parts.
    pub is_full: bool,
    pub purpose: Purpose,
}

/// The state of a shard across cuts.
#[derive(Default)]
struct Shard {
    writer: Option<ShardWriter>,
    /// The furthest position that a pass has reached: whether it was the end, or else its key.
    reached: (bool, Bytes),
}

/// Copies all shards. `cut` and `draft` then have the point in time that the files show.
pub(crate) async fn copy(
    cut: &mut Cut<'_>,
    draft: &mut Draft<'_>,
    plan: &Plan,
) -> Result<Vec<ShardFiles>, Error> {
    let (mut shards, mut stalled) = (BTreeMap::<u32, Shard>::new(), 0);
    let reached =
        |all: &BTreeMap<u32, Shard>| Vec::from_iter(all.values().map(|it| it.reached.clone()));
    for count in 1.. {
        let before = reached(&shards);
        let pass = Pass { cut, draft, plan, lost: OnceLock::new() };
        pass.copy_all(&mut shards).await?;
        let Some(error) = pass.lost.into_inner() else { break };
        stalled = if reached(&shards) == before { stalled + 1 } else { 0 };
        if stalled >= STALLED_CUTS_MAX + cut.node_ids.len() || count >= CUTS_MAX {
            return Err(error);
        }
        tracing::debug!(%error, "lost the copy of a shard");
        let is_standby = plan.purpose != Purpose::Restore;
        cut.renew(if is_standby { STANDBY_OUTAGE_MAX } else { OUTAGE_MAX }).await?;
        draft.move_to(&cut.header);
    }
    let (draft, writers) = (&*draft, shards.into_values().filter_map(|shard| shard.writer));
    let indexes = Vec::from_iter(writers.map(|writer| writer.finish(draft)));
    stream::iter(indexes).buffered(SHARD_CONCURRENCY).try_collect().await
}

/// Reads the shards of one cut.
struct Pass<'a> {
    cut: &'a Cut<'a>,
    draft: &'a Draft<'a>,
    plan: &'a Plan,
    /// The reason why the cut cannot be completed. All shards then stop after their current part.
    lost: OnceLock<Error>,
}

impl Pass<'_> {
    async fn copy_all(&self, shards: &mut BTreeMap<u32, Shard>) -> Result<(), Error> {
        let (progress, mut copies) = (self.draft.target.progress(), Vec::new());
        progress.total_shards.store(self.cut.header.shards.len() as u64, Ordering::Relaxed);
        progress.shards.store(0, Ordering::Relaxed);
        for shard in &self.cut.header.shards {
            copies
                .push(Box::pin(self.copy(shard, shards.remove(&shard.shard).unwrap_or_default())));
        }
        *shards = stream::iter(copies).buffer_unordered(SHARD_CONCURRENCY).try_collect().await?;
        Ok(())
    }

    async fn copy(&self, shard: &v1::BackupShard, mut state: Shard) -> Result<(u32, Shard), Error> {
        while self.lost.get().is_none() {
            let writer = match &mut state.writer {
                Some(writer) => {
                    writer.rewind();
                    writer
                }
                empty => empty.insert(self.open(shard.shard).await?),
            };
            let is_complete = match self.read_pages(shard, writer).await {
                Err(Error::Cluster(error)) if cut::is_temporary(&error) => {
                    if self.lost.set(error.into()).is_ok() {
                        tracing::warn!(
                            "lost the copy of shard {} on node {}; the backup keeps its files, and \
                             continues at a later point in time",
                            shard.shard,
                            shard.node_id
                        );
                    }
                    false
                }
                result => result?,
            };
            writer.end_pass(self.draft).await?;
            let key = if is_complete { Bytes::new() } else { writer.after.clone() };
            state.reached = state.reached.max((is_complete, key));
            if is_complete && !writer.needs_another_pass() {
                self.draft.target.progress().shards.fetch_add(1, Ordering::Relaxed);
                break;
            }
        }
        Ok((shard.shard, state))
    }

    async fn open(&self, shard: u32) -> Result<ShardWriter, Error> {
        let mut known = match &self.plan.base {
            Some(base) if shard > 0 => base.layout(self.draft.target, shard).await?,
            _ => Layout::default(),
        };
        known.sources.iter_mut().for_each(|source| source.is_excluded |= self.plan.is_full);
        let mut writer = ShardWriter::new(shard, known);
        writer.has_small_files = self.plan.purpose != Purpose::Restore;
        Ok(writer)
    }

    /// Returns whether it has reached the end of the shard before the cut was lost.
    async fn read_pages(
        &self,
        shard: &v1::BackupShard,
        writer: &mut ShardWriter,
    ) -> Result<bool, Error> {
        let mut failures = 0;
        while self.lost.get().is_none() {
            let (mut page, before) = (writer.next_page(), writer.after.clone());
            if shard.shard == 0 {
                // The catalog has no digests.
                page.clear();
            } else if self.plan.is_full && self.plan.base.is_some() {
                // The node would merge adjacent changed ranges.
                page.truncate(1);
            }
            let stream_error = match self.read(shard, &page, writer).await? {
                Ok(()) if writer.end_page(&page) => return Ok(true),
                Ok(()) => {
                    failures = 0;
                    continue;
                }
                Err(_) if self.lost.get().is_some() => break,
                Err(error) => error,
            };
            failures = if writer.after == before { failures + 1 } else { 1 };
            if failures > RETRIES_MAX {
                let text =
                    format!("failed to read shard {} from node {}", shard.shard, shard.node_id);
                return Err(stream_error.map_or_else(|| Error::Target(text), Error::Cluster));
            }
            tokio::time::sleep(Duration::from_millis(200) * failures).await;
        }
        Ok(false)
    }

    /// Reads one stream. The inner error means that it has ended early, and can be resumed.
    async fn read(
        &self,
        shard: &v1::BackupShard,
        page: &[v1::KnownRange],
        writer: &mut ShardWriter,
    ) -> Result<Result<(), Option<kontiki_client::Error>>, Error> {
        let request = v1::ReadBackupRequest {
            backup_id: self.cut.header.backup_id.clone(),
            shard: shard.shard,
            node_id: shard.node_id,
            after: writer.after.clone(),
            known: page.to_vec(),
            secrets: self.plan.purpose == Purpose::Standby { secrets: true },
        };
        let mut parts = self.cut.admin.read_backup(request).await?;
        while self.lost.get().is_none() {
            let part = match parts.next().await {
                Ok(Some(part)) if checksum(&part.rows) == part.crc => part,
                Ok(Some(_) | None) => break,
                Err(error) if error.is_retriable() => return Ok(Err(Some(error))),
                Err(error) => return Err(error.into()),
            };
            let mut is_last = part.last;
            match part.unchanged.map(|index| page.get(index as usize)) {
                None => writer.add(self.draft, part).await?,
                Some(Some(range)) => {
                    writer.reuse(range);
                    is_last |= range.last_key.is_empty();
                }
                Some(None) => break,
            }
            if is_last {
                return Ok(Ok(()));
            }
        }
        Ok(Err(None))
    }
}
