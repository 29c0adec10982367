//! Measures a projector that counts the events of each stream, while they are appended at full
//! speed. The rounds alternate with the same appends to a store without a projector.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use kontiki_client::events::EventStore;
use kontiki_client::v1;
use kontiki_cqrs::{Error, Projection, Projector, ReadModel, View};
use tokio::sync::watch;

use super::writers::Writers;
use super::{IN_FLIGHT, ROUNDS};
use crate::comparison::Row;
use crate::{BenchArgs, progress};

const MODEL: &str = "counts";
/// A projector that keeps up still ends a commit or two after the last append.
const TARGET: f64 = 0.9;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Time without a new checkpoint after which the benchmark fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

struct Counts;

impl Projection for Counts {
    fn project(&self, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error> {
        let count = view.get::<u64>(&event.stream)?.unwrap_or(0);
        view.put(event.stream.as_str(), &(count + 1))
    }
}

pub(super) async fn measure(args: &BenchArgs) -> anyhow::Result<Vec<Row>> {
    progress("measuring a projector");
    let cluster = args.cluster().await?;
    let store = cluster.client()?.events("projected");
    let writers = Writers::start(&store, args.record_bytes).await?;
    let projector = Projector::new(&ReadModel::new(&store, MODEL), Counts);
    // Dropping the sender stops the projector.
    let (_stop_tx, stop_rx) = watch::channel(false);
    let projecting = tokio::spawn(async move { projector.run(stop_rx).await });
    tokio::select! {
        biased;
        ended = projecting => bail!("the projector stopped: {ended:?}"),
        rows = Box::pin(rounds(args, &store, writers)) => rows,
    }
}

async fn rounds(
    args: &BenchArgs,
    store: &EventStore,
    mut writers: Writers,
) -> anyhow::Result<Vec<Row>> {
    let mut alone = Writers::start(&store.client().events("alone"), args.record_bytes).await?;
    let head = Arc::clone(&writers.head);
    let mut end = head.load(Ordering::Relaxed);
    Box::pin(follow(store, &head, end)).await?;
    let count = args.records(None, 20, 200);
    let (mut appends, mut rates) = (Vec::new(), Vec::new());
    let (mut lags, mut delays_ms) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let baseline = alone.append(count).await?;
        end += count * IN_FLIGHT;
        let started = Instant::now();
        let (appended, lag) =
            tokio::try_join!(writers.append(count), Box::pin(follow(store, &head, end)))?;
        let (events, seconds) = ((count * IN_FLIGHT) as f64, started.elapsed().as_secs_f64());
        appends.push([baseline, appended]);
        rates.push([appended, events / seconds]);
        lags.push(lag as f64);
        delays_ms.push((seconds - events / appended) * 1_000.0);
    }
    let model = ReadModel::new(store, MODEL).after(end, STALL_TIMEOUT);
    let counts = Box::pin(model.list("").all::<u64>()).await?;
    let counted: u64 = counts.iter().map(|(_, count)| count).sum();
    ensure!(counted == end, "the projector counted {counted} events, expected {end}");
    Ok(vec![
        Row::measured("appends without and with a projector: events/s", 0, &appends),
        Row::measured("appended and projected: events/s", 0, &rates).with_target_min(TARGET),
        Row::without_baseline("projector: largest lag, events", &lags),
        Row::without_baseline("projector: time to catch up, ms", &delays_ms),
    ])
}

/// Waits until the checkpoint reaches `end`, and returns its largest distance from `head`.
async fn follow(store: &EventStore, head: &AtomicU64, end: u64) -> anyhow::Result<u64> {
    let partition = v1::TopicPartition { topic: store.name().to_owned(), partition: 0 };
    let (mut lag_max, mut previous, mut advanced) = (0, 0, Instant::now());
    loop {
        // `ReadModel::checkpoint` would wait for a moment without a commit in progress.
        let offsets = store.client().fetch_stable_offsets(MODEL, vec![partition.clone()]).await?;
        let checkpoint = offsets.first().and_then(|position| position.offset).unwrap_or(previous);
        lag_max = lag_max.max(head.load(Ordering::Relaxed).saturating_sub(checkpoint));
        if checkpoint >= end {
            return Ok(lag_max);
        }
        if checkpoint > previous {
            (previous, advanced) = (checkpoint, Instant::now());
        }
        ensure!(
            advanced.elapsed() < STALL_TIMEOUT,
            "the projector stayed at position {checkpoint} of {end} for {STALL_TIMEOUT:?}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
