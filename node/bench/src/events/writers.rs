//! Single-event appends with expected revisions. Each stream has one writer, which knows the
//! stream's revision as a repository does, so no append conflicts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use kontiki_client::events::{Append, EventStore, Expected, new_event};

use super::{EVENT_TYPE, IN_FLIGHT, STREAMS};
use crate::produce::random_bytes;
use crate::queue::run_tasks;

/// Number of appends per writer that create all of its streams.
pub(super) const WARM_UP: u64 = STREAMS.div_ceil(IN_FLIGHT);

/// The writers of one store. Each has one append in flight.
pub(super) struct Writers {
    store: EventStore,
    data: Bytes,
    /// Number of appends that each writer has made.
    appended: u64,
    /// The highest position that was acknowledged.
    pub(super) head: Arc<AtomicU64>,
}

impl Writers {
    /// Creates the store and its streams.
    pub(super) async fn start(store: &EventStore, data_bytes: usize) -> anyhow::Result<Self> {
        Box::pin(store.create()).await?;
        let data = Bytes::from(random_bytes(data_bytes));
        let mut writers = Self { store: store.clone(), data, appended: 0, head: Arc::default() };
        writers.append(WARM_UP).await?;
        Ok(writers)
    }

    /// Appends `count` events per writer, and returns the events per second.
    pub(super) async fn append(&mut self, count: u64) -> anyhow::Result<f64> {
        let (first, started) = (self.appended, Instant::now());
        self.appended += count;
        run_tasks(IN_FLIGHT as usize, |writer| {
            let (store, data) = (self.store.clone(), self.data.clone());
            let head = Arc::clone(&self.head);
            async move {
                for number in first..first + count {
                    let (stream, revision) = place(writer as u64, number);
                    let stream = format!("stream-{stream}");
                    let expected =
                        revision.checked_sub(1).map_or(Expected::NoStream, Expected::Revision);
                    let event = new_event(stream.clone(), EVENT_TYPE, data.clone());
                    let append = Append::new().event(event).expect(stream, expected);
                    head.fetch_max(store.append(append).await?.position, Ordering::Relaxed);
                }
                anyhow::Ok(())
            }
        })
        .await?;
        Ok((count * IN_FLIGHT) as f64 / started.elapsed().as_secs_f64())
    }
}

/// Returns the stream and the revision of a writer's event with this number.
pub(super) fn place(writer: u64, number: u64) -> (u64, u64) {
    let owned = (STREAMS - writer).div_ceil(IN_FLIGHT);
    (writer + IN_FLIGHT * (number % owned), number / owned)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn every_stream_has_one_writer_and_dense_revisions() {
        let mut streams = BTreeMap::new();
        for writer in 0..IN_FLIGHT {
            for number in 0..3 * WARM_UP {
                let (stream, revision) = place(writer, number);
                let (owner, count) = streams.entry(stream).or_insert((writer, 0));
                assert_eq!((*owner, *count), (writer, revision));
                *count += 1;
            }
        }
        assert!(streams.into_keys().eq(0..STREAMS));
    }
}
