//! The figures that summarize how a queue's messages were processed.

use kontiki_proto::v1::DescribeProcessingResponse;
use kontiki_queues::Totals;

/// Summarizes the processing of a queue's messages since its creation.
pub fn processing(totals: &Totals) -> DescribeProcessingResponse {
    let ratio = |sum: u64, count: u64| sum as f64 / count.max(1) as f64;
    DescribeProcessingResponse {
        sent: totals.sent,
        processed: totals.acknowledged,
        failed: totals.failed,
        success_rate: ratio(totals.acknowledged, totals.sent),
        average_processing_ms: ratio(totals.processing_ms, totals.timed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_covers_only_timed_acknowledgements() {
        assert_eq!(processing(&Totals::default()), DescribeProcessingResponse::default());
        let totals =
            Totals { sent: 8, acknowledged: 6, processing_ms: 30, timed: 2, ..Totals::default() };
        let figures = processing(&totals);
        assert_eq!((figures.success_rate, figures.average_processing_ms), (0.75, 15.0));
    }
}
