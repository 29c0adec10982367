//! The counts of the final summary.
//!
//! The totals of queues are replicated, so restarts do not affect them. They are sampled, because
//! tests delete their queues. A node's own counters are read before it is stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_client::v1::ErrorKind;
use kontiki_client::{Admin, Error, v1};

/// Pause between two samples of the queues.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Redeliveries, dead letters and discards.
type Counts = [u64; 3];

/// The first and the latest counts of each queue, by its id.
#[derive(Debug, Default)]
pub struct QueueCounts(BTreeMap<u64, (Counts, Counts)>);

impl QueueCounts {
    /// Takes the first sample, so that the counts of earlier runs are excluded.
    pub async fn begin(admin: &Admin) -> Result<Self, Error> {
        let mut queues = Self::default();
        Box::pin(queues.sample(admin)).await?;
        queues.0.values_mut().for_each(|(first, latest)| *first = *latest);
        Ok(queues)
    }

    /// Never returns. Errors are expected during faults.
    pub async fn keep_sampling(&mut self, admin: &Admin) {
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let _ = Box::pin(self.sample(admin)).await;
        }
    }

    async fn sample(&mut self, admin: &Admin) -> Result<(), Error> {
        let mut request = v1::ListQueuesRequest::default();
        loop {
            let page = Box::pin(admin.list_queues(request.clone())).await?;
            for listed in page.queues {
                request.after.clone_from(&listed.queue);
                let describe = v1::DescribeQueueRequest { queue: listed.queue };
                match Box::pin(admin.describe_queue(describe)).await {
                    Ok(queue) => self.0.entry(queue.queue_id).or_default().1 = counts(&queue),
                    Err(error) if error.kind == ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
            if !page.more {
                return Ok(());
            }
        }
    }

    /// Formats the counts and the findings. `nodes` has the counters of all node processes.
    pub async fn report(&mut self, admin: &Admin, nodes: Counters) -> Result<String, Error> {
        Box::pin(self.sample(admin)).await?;
        let found = Box::pin(admin.diagnose(v1::DiagnoseRequest::default())).await?;
        let sum = |index: usize| -> u64 {
            self.0.values().map(|(first, latest)| latest[index].saturating_sub(first[index])).sum()
        };
        let mut text = format!(
            "  redeliveries: {}\n  dead letters: {}\n  discards: {}\n  findings: {}{}\n",
            sum(0),
            sum(1).saturating_sub(nodes.redriven),
            sum(2) + nodes.discards,
            found.findings.len() as u64 + found.omitted,
            if found.complete { "" } else { " (some figures are unknown)" }
        );
        for it in &found.findings {
            text.push_str(&format!("    {} {}: {}: {}\n", it.object, it.name, it.kind, it.text));
        }
        Ok(text)
    }
}

/// A delivery that ends without an acknowledgment leads to another, unless the message leaves.
fn counts(queue: &v1::DescribeQueueResponse) -> Counts {
    let (moved, dropped) = (queue.moved_total + queue.moving, queue.dropped_total);
    let last_deliveries = queue.acknowledged_total + queue.leased + moved + dropped;
    [queue.delivered_total.saturating_sub(last_deliveries), moved, dropped]
}

/// Sums of counters that start at 0 when a node starts.
#[derive(Debug, Default, Clone, Copy)]
pub struct Counters {
    /// Discards other than those of queues.
    discards: u64,
    /// Messages that a queue counts as moved although they are not dead letters.
    redriven: u64,
}

impl Counters {
    /// Adds the counters of a `/metrics` page.
    pub fn add_page(&mut self, page: &str) {
        let sum = |name: &str| -> u64 {
            let series = page.lines().filter(|line| line.starts_with(name));
            series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
        };
        self.discards += sum("kontiki_broker_discards_total");
        self.redriven += sum("kontiki_broker_queue_redriven_total");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counters_of_all_pages_and_reasons_add_up() {
        let page = "# TYPE kontiki_broker_discards counter\n\
                    kontiki_broker_discards_total{reason=\"overtaken\"} 2\n\
                    kontiki_broker_discards_total{reason=\"queue_full\"} 3\n\
                    kontiki_broker_queue_discards_total{queue=\"a\"} 100\n\
                    kontiki_broker_queue_redriven_total 4\n";
        let mut counters = Counters::default();
        counters.add_page(page);
        counters.add_page(page);
        assert_eq!((counters.discards, counters.redriven), (10, 8));
    }
}
