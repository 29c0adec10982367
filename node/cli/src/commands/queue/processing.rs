//! The processing figures in `kontiki queue describe`.

use kontiki_client::v1::DescribeProcessingResponse as Figures;
use serde_json::{Value, json};

use crate::commands::{CommandError, output};

pub(super) fn json(figures: &Figures) -> Value {
    json!({
        "sent": figures.sent,
        "processed": figures.processed,
        "failed": figures.failed,
        "success_rate": figures.success_rate,
        "average_processing_ms": figures.average_processing_ms,
    })
}

pub(super) fn print(figures: &Figures) -> Result<(), CommandError> {
    let rows = [
        ("sent", figures.sent.to_string()),
        ("processed", figures.processed.to_string()),
        ("failed", figures.failed.to_string()),
        ("success_rate", format!("{:.1}%", figures.success_rate * 100.0)),
        ("average_processing_ms", format!("{:.1}", figures.average_processing_ms)),
    ];
    output::line("")?;
    output::table(&["PROCESSING", "VALUE"], &rows.map(|(name, value)| vec![name.to_owned(), value]))
}
