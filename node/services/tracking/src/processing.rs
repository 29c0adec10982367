//! The figures that summarize how a queue's messages were processed.

use kontiki_queues::Totals;

/// The processing of a queue's messages since its creation.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Processing {
    /// Messages stored, excluding duplicates.
    pub sent: u64,
    /// Messages acknowledged.
    pub processed: u64,
    /// Deliveries that were rejected or released as failed, or whose lease expired.
    pub failed: u64,
    /// `processed` divided by `sent`; 0 if nothing was sent.
    pub success_rate: f64,
    /// The mean time from a message's last delivery to its acknowledgement.
    pub average_processing_ms: f64,
}

impl From<Totals> for Processing {
    fn from(totals: Totals) -> Self {
        let ratio = |sum: u64, count: u64| sum as f64 / count.max(1) as f64;
        Self {
            sent: totals.sent,
            processed: totals.acknowledged,
            failed: totals.failed,
            success_rate: ratio(totals.acknowledged, totals.sent),
            average_processing_ms: ratio(totals.processing_ms, totals.timed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_covers_only_timed_acknowledgements() {
        assert_eq!(Processing::from(Totals::default()), Processing::default());
        let totals =
            Totals { sent: 8, acknowledged: 6, processing_ms: 30, timed: 2, ..Totals::default() };
        let Processing { success_rate, average_processing_ms, .. } = totals.into();
        assert_eq!((success_rate, average_processing_ms), (0.75, 15.0));
    }
}
